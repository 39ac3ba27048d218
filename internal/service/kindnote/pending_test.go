package kindnote

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

// A commit calls Store while it holds the lock that StoreKind waits for.
func TestPending_StoreKind_DoesNotBlockTheCommitThatItWaitsFor(t *testing.T) {
	var u Pending
	e := memory.New()
	require.NoError(t, u.Add("cards", &Note{Number: 1}))
	between := notes.BetweenCommits{Engine: e, Commits: new(sync.Mutex), Checkpoint: func() func() { return nil }, MayWait: func() error {
		if assert.True(t, u.mu.TryLock(), "Store would wait for StoreKind") {
			u.mu.Unlock()
		}
		return nil
	}}
	require.NoError(t, u.StoreKind(t.Context(), between, 1))
	_, there, err := Read(t.Context(), e, "cards")
	require.NoError(t, err)
	assert.True(t, there)
	assert.Empty(t, u.notes)
}
