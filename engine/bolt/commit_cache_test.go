//go:build slow

package bolt

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestMemo_OutOfDate: what the engine has left in a memo is not used once another write may have
// changed the machine without it: after the cache has dropped the machine, and after a write that
// bypasses the journal.
func TestMemo_OutOfDate(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	e := openAt(t, t.TempDir()+"/test.db", config{journalBytes: 32 << 20})
	seq := uint64(0)
	write := func(memo *engine.Memo, n int) {
		t.Helper()
		w := writeOf("a", seq, n)
		w.Memo = memo
		out := make([]engine.Result, 2)
		stale := w
		stale.Expect, stale.Seq = seq+5, seq+5+uint64(n) // with the same memo, in the same group
		require.NoError(t, e.Commit(t.Context(), []engine.Step{stepOf(stale), stepOf(w)}, out))
		require.Error(t, out[0].Err)
		require.NoError(t, out[1].Err)
		seq += uint64(n)
	}
	fill := func(round int) {
		t.Helper()
		steps := make([]engine.Step, 2*thresholdOf("headsKept")+1)
		for i := range steps {
			steps[i] = stepOf(writeOf(fmt.Sprint("other", round, "-", i), 0, 1))
		}
		for len(steps) > 0 {
			n := min(len(steps), 4096)
			require.NoError(t, e.Commit(t.Context(), steps[:n], make([]engine.Result, n)))
			steps = steps[n:]
		}
	}
	var one, two engine.Memo
	for round := range 2 {
		write(&one, 1)
		write(&one, 2)
		fill(round)
		write(&two, 1) // it is found under its key
		write(nil, 1)
		write(&one, 1)
		write(&two, 1)
		trim := writeOf("a", seq, 0)
		trim.TrimTo = 1
		require.NoError(t, e.Commit(t.Context(), []engine.Step{stepOf(trim)}, make([]engine.Result, 1)))
		write(&one, 1)
		write(&two, 1)
	}
	purge := engine.Write{Machine: "a", Expect: seq, Purge: true, Memo: &one}
	require.NoError(t, e.Commit(t.Context(), []engine.Step{stepOf(purge)}, make([]engine.Result, 1)))
	seq = 0
	write(&two, 1)
	write(&one, 1)

	other := openAt(t, t.TempDir()+"/other.db", config{journalBytes: 1 << 20})
	seq = 0
	e = other
	write(&one, 1) // the memo of another engine
}
