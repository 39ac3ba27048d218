package transfer

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/engine/memory"
)

// TestCopy copies a store to a file, and again after more writes: only what has changed is copied
// then.
func TestCopy(t *testing.T) {
	ctx, from := t.Context(), memory.New()
	to, err := bolt.Open(filepath.Join(t.TempDir(), "copy.db"), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, to.Close()) }()
	token := byte(0)
	write := func(w engine.Write) {
		token++
		w.Token, w.Kind, w.Schema, w.Head = [16]byte{token}, 3, 5, []byte{token}
		for seq := w.Expect + 1; seq <= w.Seq; seq++ {
			w.Events = append(w.Events, engine.Event{Bytes: fmt.Append(nil, w.Machine, seq)})
		}
		out := make([]engine.Result, 1)
		require.NoError(t, from.Commit(ctx, []engine.Step{{Writes: []engine.Write{w}}}, out))
		require.NoError(t, out[0].Err)
	}
	copied := func(want Report) {
		t.Helper()
		rep, err := Copy(ctx, from, to, nil)
		require.NoError(t, err)
		require.Equal(t, want, rep)
		have, err := Digest(ctx, to)
		require.NoError(t, err)
		source, err := Digest(ctx, from)
		require.NoError(t, err)
		require.Equal(t, source, have)
	}
	write(engine.Write{Machine: "a", Seq: 3, Snapshots: []engine.Snapshot{{Seq: 2, Bytes: []byte("state")}}})
	write(engine.Write{Machine: "b", Seq: 2})
	write(engine.Write{Machine: "a", Expect: 3, Seq: 5})
	write(engine.Write{Machine: "c", Seq: 1})
	require.NoError(t, from.SetNote(ctx, "n", []byte("note")))
	copied(Report{Machines: 3, Copied: 3, Records: 8, Snapshots: 1, Notes: 1})
	copied(Report{Machines: 3, Same: 3, Notes: 1})

	write(engine.Write{Machine: "b", Expect: 2, Seq: 3})
	write(engine.Write{Machine: "c", Expect: 1, Purge: true})
	require.NoError(t, from.SetNote(ctx, "n", nil))
	copied(Report{Machines: 2, Copied: 1, Same: 1, Records: 3, Removed: 1})
}
