package format

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWriteEvents_AgreesWithParse(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	var have WriteEvents
	for round := range 3000 {
		w := someStepWrite(r)
		b := w.Append(nil)[4:]
		for range round % 3 {
			b[r.IntN(len(b))] = byte(r.Uint32())
		}
		var got, want []Entry
		for have.Begin(b); have.Next(); {
			got = append(got, have.Entry)
		}
		if w.Parse(b) != nil { // The damage may be in the parts after the events.
			continue
		}
		for i, e := range w.Events {
			back := uint64(len(w.Events) - 1 - i)
			want = append(want, Entry{Seq: w.Seq - back, Pos: w.Pos - back, Time: e.Time, Bytes: e.Bytes})
		}
		require.NoError(t, have.Err())
		require.Equal(t, []any{w.Kind, w.Schema, w.Number, want}, []any{have.Kind, have.Schema, have.Number, got})
	}
}

func TestWriteEvents_Malformed(t *testing.T) {
	w := StepWrite{Token: make([]byte, 16), Drop: []uint64{300}, Events: []StepEvent{{1, []byte("move")}}}
	b := w.Append(nil)[4:]
	malformed := [][]byte{
		append(binary.AppendUvarint(nil, 1<<32), b[1:]...),
		append(bytes.Repeat([]byte{0x80}, 10), b...),
		append(append(bytes.Repeat([]byte{0x80}, 9), 2), b[1:]...),
	}
	for n := range len(b) - 2 { // Two empty lists follow the events.
		malformed = append(malformed, b[:n])
	}
	for _, b := range malformed {
		require.Error(t, w.Parse(b))
		var have WriteEvents
		have.Begin(b)
		require.False(t, have.Next(), "%x", b)
		require.Error(t, have.Err(), "%x", b)
	}
}
