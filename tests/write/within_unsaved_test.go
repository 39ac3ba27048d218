package write_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// Under SnapshotOnly, the write that makes a snapshot due also stores the earlier ones. Its own delay
// must not extend theirs.
func TestWithin_ASnapshotKeepsEarlierDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := tally.SnapshotOnly(time.Hour)
		k.Snapshot.Events = 2
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, k)
		_, err := s.Append(t.Context(), "a", oneTick)
		require.NoError(t, err)

		began := time.Now()
		first := s.Go(t.Context(), "a", oneTick, savepoint.Within(time.Second))
		s.Go(t.Context(), "a", oneTick, savepoint.Within(time.Minute))
		<-first.Done()
		assert.LessOrEqual(t, time.Since(began), time.Second)
	})
}

func TestWithin_WaitHurriesAnUnsavedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, tally.SnapshotOnly(time.Hour))
		_, err := s.Append(t.Context(), "a", oneTick)
		require.NoError(t, err)

		began := time.Now()
		require.NoError(t, s.Go(t.Context(), "a", oneTick, savepoint.Within(time.Minute)).Err())
		assert.Less(t, time.Since(began), time.Second)
	})
}
