package memory

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

func TestSweep(t *testing.T) {
	e := New()
	commit := func(w engine.Write) {
		out := make([]engine.Result, 1)
		require.NoError(t, e.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out))
		require.NoError(t, out[0].Err)
	}
	n := uint64(sweepAfter)
	events := make([]engine.Event, n+2)
	for i := range events {
		events[i].Bytes = []byte("event")
	}
	require.NoError(t, e.SetNote(t.Context(), record.NoteFeed+"slow", []byte{2, 5, 0}))
	commit(engine.Write{Machine: "a", Seq: n + 2, Events: events, TrimTo: n})
	require.Len(t, e.index, len(events), "a named reader has yet to pass them")

	require.NoError(t, e.SetNote(t.Context(), record.NoteFeed+"slow", nil))
	commit(engine.Write{Machine: "b", Seq: n + 2, Events: events})
	commit(engine.Write{Machine: "b", Expect: n + 2, Purge: true})
	var seqs []uint64
	for _, p := range e.index {
		seqs = append(seqs, p.seq)
	}
	require.Equal(t, []uint64{1, n, n + 1, n + 2}, seqs)
}
