package transfer

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// stopping returns a target that ends a copy after some commits.
func stopping(to *memory.Engine, commits int) Target {
	return faulty.WrapMemory(to, faulty.Fault{Commit: func(c faulty.Commit) error {
		if c.N >= commits {
			return engine.ErrUnavailable
		}
		return c.Run()
	}})
}

// TestCopy_Stopped stops a copy after its first commit, the next one after its second commit, and
// so on until one succeeds. The source is written to in between, and machines are created again and
// purged.
func TestCopy_Stopped(t *testing.T) {
	defer func(n int) { groupSteps = n }(groupSteps)
	groupSteps = 1
	from, to := memory.New(), memory.New()
	seqs := map[string]uint64{}
	write := func(w engine.Write) {
		w.Expect = seqs[w.Machine]
		w.Seq = w.Expect + uint64(len(w.Events))
		w.Token = [16]byte{byte(w.Seq), byte(w.Seq >> 8), byte(len(w.Events)), 1}
		w.Kind, w.Schema, w.Head = 7, w.Seq, fmt.Append(nil, "head ", w.Seq)
		out := make([]engine.Result, 1)
		require.NoError(t, from.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out))
		require.NoError(t, out[0].Err)
		if seqs[w.Machine] = w.Seq; w.Purge {
			delete(seqs, w.Machine)
		}
	}
	play := func(round int) {
		for m := range 6 {
			machine := fmt.Sprint("m", m)
			if m == round%7 && seqs[machine] > 0 {
				write(engine.Write{Machine: machine, Purge: true})
				continue
			}
			write(engine.Write{Machine: machine, Events: []engine.Event{{Bytes: fmt.Append(nil, machine, round)}, {Bytes: []byte("e")}}})
			write(engine.Write{Machine: machine, Snapshots: []engine.Snapshot{{Seq: seqs[machine], Bytes: fmt.Append(nil, "state ", round)}}, TrimTo: seqs[machine] - 2})
		}
	}
	play(0)
	stops := 0
	for ; ; stops++ {
		rep, err := Copy(t.Context(), from, stopping(to, stops), nil)
		if err == nil {
			require.Less(t, rep.Copied, rep.Machines, "machines that were complete are not copied again")
			break
		}
		require.ErrorIs(t, err, engine.ErrUnavailable)
		if stops < 12 {
			play(stops + 1)
		}
	}
	require.Greater(t, stops, 12)
	want, err := Digest(t.Context(), from)
	require.NoError(t, err)
	have, err := Digest(t.Context(), to)
	require.NoError(t, err)
	require.Equal(t, want, have)
}
