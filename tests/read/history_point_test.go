package read_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestStore_At_HeadDoesNotDependOnSnapshots reads a point with and without a snapshot at it: state
// and head are equal.
func TestStore_At_HeadDoesNotDependOnSnapshots(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		for range 3 {
			_, err := s.Append(ctx, "g", tally.Added{N: 1})
			require.NoError(t, err)
		}
		_, err := s.Snapshot(ctx, "g")
		require.NoError(t, err)
		_, err = s.Append(ctx, "g", tally.Added{N: 1})
		require.NoError(t, err)
		with, err := s.At(ctx, "g", savepoint.AtSeq(3))
		require.NoError(t, err)
		_, err = s.DeleteSnapshot(ctx, "g", 3)
		require.NoError(t, err)
		without, err := s.At(ctx, "g", savepoint.AtSeq(3))
		require.NoError(t, err)
		assert.Equal(t, without, with)
	})
}
