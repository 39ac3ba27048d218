package heads

import (
	"fmt"
	"iter"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

func keysOf(ids ...string) (keys []string) {
	for _, id := range ids {
		keys = append(keys, record.MachineKey("game", id))
	}
	return keys
}

// threeGames returns an engine with the machines b, d and f. The head of d cannot be parsed.
func threeGames(t *testing.T) *faulty.Memory {
	e := faulty.NewMemory()
	for i, key := range keysOf("b", "d", "f") {
		w := engine.Write{Machine: key, Kind: 1, Seq: 1, Phase: fmt.Sprint("round", i), Token: [16]byte{1}}
		if w.Head = (&record.Head{Phase: w.Phase}).Append(nil, key); i == 1 {
			w.Head = []byte("garbage")
		}
		out := make([]engine.Result, 1)
		require.NoError(t, e.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out))
		require.NoError(t, out[0].Err)
	}
	return e
}

// describe returns a line for each of the first n elements of a sequence.
func describe(all iter.Seq2[*Stored, error], n int) (lines []string) {
	for m, err := range all {
		switch {
		case err != nil:
			lines = append(lines, err.Error())
		case m.Missing():
			lines = append(lines, m.ID+" missing"+m.Head.Phase)
		case m.Err != nil:
			lines = append(lines, m.ID+" unreadable"+m.Head.Phase)
		default:
			lines = append(lines, m.ID+" "+m.Head.Phase)
		}
		if len(lines) == n {
			break
		}
	}
	return lines
}

func TestScan(t *testing.T) {
	e, want := threeGames(t), []string{"b round0", "d unreadable", "f round2"}
	all := Scan(t.Context(), e, keysOf("")[0], "", 0)
	for n := 1; n <= len(want); n++ {
		assert.Equal(t, want[:n], describe(all, n))
	}
	assert.Equal(t, want[1:2], describe(Scan(t.Context(), e, "", keysOf("b")[0], 1), 9))

	e.Inject(faulty.Fault{Scan: func(c faulty.Scan) error {
		require.NoError(t, c.Run())
		return faulty.ErrDisk
	}})
	assert.Equal(t, append(want, faulty.ErrDisk.Error()), describe(all, 9))
	assert.Equal(t, want[:1], describe(all, 1), "an error after the end of the loop is dropped")
}

func TestLookup(t *testing.T) {
	e, keys := threeGames(t), keysOf("a", "b", "c", "cc", "d", "f", "g", "h")
	want := []string{"a missing", "b round0", "c missing", "cc missing", "d unreadable", "f round2", "g missing", "h missing"}
	for _, e := range []engine.Engine{e, e.Engine} { // together, and with a Load each
		for n := 1; n <= len(want); n++ {
			assert.Equal(t, want[:n], describe(Lookup(t.Context(), e, keys), n))
		}
	}

	e.Inject(faulty.CorruptHeads(func(string) error { return faulty.ErrDisk }))
	assert.Equal(t, []string{"b unreadable", "f unreadable"}, describe(Lookup(t.Context(), e.Engine, keysOf("b", "f")), 9))

	e.Inject(faulty.Fault{Before: func(faulty.Call) error { return faulty.ErrDisk }})
	for _, e := range []engine.Engine{e, e.Engine} {
		assert.Equal(t, []string{faulty.ErrDisk.Error()}, describe(Lookup(t.Context(), e, keys), 9), "no machine counts as missing")
	}
}
