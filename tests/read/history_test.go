package read_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestHistory_RestoredBackup restores a backup, so that the file reassigns positions to different
// records. A reader that was past the backup gets an error that says where to resume. Other readers
// continue normally.
func TestHistory_RestoredBackup(t *testing.T) {
	ctx := t.Context()
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, ledger.Kind(-1), nil)
	ledger.Write(t, s, "a", 1, 10)
	early := db.PositionText(7)
	require.NoError(t, db.Close())
	backup, err := os.ReadFile(path)
	require.NoError(t, err)
	db, s = ledger.Reopen(t, path, ledger.Kind(-1), nil)
	ledger.Write(t, s, "a", 11, 20)
	head, err := s.Load(ctx, "a")
	require.NoError(t, err)
	late := db.PositionText(head.Pos)
	page, err := s.Query(ctx, savepoint.Query{Limit: 15})
	require.NoError(t, err)
	got, err := db.ParsePosition(ctx, late)
	require.NoError(t, err)
	require.Equal(t, head.Pos, got)
	require.NoError(t, db.Close())

	require.NoError(t, os.WriteFile(path, backup, 0o600))
	db, s = ledger.Reopen(t, path, ledger.Kind(-1), nil)
	told := func(err error, common uint64) {
		t.Helper()
		var he *savepoint.HistoryError
		require.True(t, errors.As(err, &he), "%v", err)
		require.Equal(t, common, he.Common)
	}
	feed := func(from uint64) error {
		for _, err := range db.Feed(ctx, from) {
			return err
		}
		return nil
	}
	told(feed(head.Pos), 0)        // a bare number does not identify where to resume
	ledger.Write(t, s, "b", 1, 15) // now the file is ahead of the reader
	_, err = db.ParsePosition(ctx, late)
	told(err, 10)
	require.ErrorContains(t, err, "the last common position")
	_, err = s.Query(ctx, savepoint.Query{Limit: 15, Cursor: page.Next})
	told(err, 10)
	require.ErrorIs(t, err, savepoint.ErrBadCursor)
	got, err = db.ParsePosition(ctx, early)
	require.NoError(t, err)
	require.EqualValues(t, 7, got)
	rest, _ := inOrder(t, db, 10, 15)
	require.Len(t, rest, 15, "from the last common position on, nothing is missed")
}

// TestHistory_SavedPosition checks that a position saved in the file stays valid across restarts.
func TestHistory_SavedPosition(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	for i := range 10 {
		db, s := ledger.Reopen(t, path, ledger.Kind(-1), nil)
		pos, err := db.FeedPos(context.Background(), "mail")
		require.NoError(t, err)
		require.EqualValues(t, i, pos)
		ledger.Write(t, s, "a", i+1, i+1)
		require.NoError(t, db.SaveFeedPos(t.Context(), "mail", pos+1))
		require.NoError(t, db.Close())
	}
}
