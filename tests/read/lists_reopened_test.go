//go:build slow

package read_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// reopeningLate returns version 2.0, which reopens the bouts of the player "late".
func reopeningLate() savepoint.Kind[bout] {
	return boutKind2(func(b *bout) {
		if b.Player == "late" {
			b.Stage = "open"
		}
	}, nil)
}

// With retention, the number of finished machines need not grow while the older version runs.
func TestReopened_AfterARollbackThatPurges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := releases(t, largeBouts, boutKind())
		require.False(t, asksForMigrate(start(reopeningLate()).DB()))

		s := start(boutKind())
		require.False(t, asksForMigrate(s.DB()))
		require.NoError(t, s.Purge(t.Context(), finishedBout(0)))
		dbtest.AppendAll(t, s, "after-rollback", boutBegun{Player: "late"}, boutStaged{"over"})
		assert.Contains(t, lobbyAfterTheCheck(t, start(reopeningLate())), "after-rollback")
	})
}
