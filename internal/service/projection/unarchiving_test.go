package projection

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

// A server learns that an Unarchive of another server has stopped halfway.
func TestCuts_OfAnotherProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := Env{Notes: notes.Store{Engine: memory.New(), Log: slog.New(slog.DiscardHandler)}, Shared: true}
		reader, other := New(env), New(env)
		cuts, err := reader.Cuts(t.Context())
		require.NoError(t, err)
		require.Empty(t, cuts)

		cut := Cut{Number: 1, Base: 4, Pos: 9}
		require.NoError(t, other.AddCut(t.Context(), cut))
		time.Sleep(sharedCutsLife)
		cuts, err = reader.Cuts(t.Context())
		require.NoError(t, err)
		require.Equal(t, []Cut{cut}, cuts)
	})
}
