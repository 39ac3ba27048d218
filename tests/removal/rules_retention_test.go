package removal_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// compactDarts compacts a game up to a record, and returns the new base.
func compactDarts(t *testing.T, s *savepoint.Store[darts], id string, to uint64) int {
	t.Helper()
	rep, err := s.Compact(t.Context(), id, savepoint.AtSeq(to))
	require.NoError(t, err)
	return int(rep.Base)
}

// TestRules_RetentionArchivesEndedGames archives finished and deleted games after a change, whether
// a minor version declares it or not, and brings their records back.
func TestRules_RetentionArchivesEndedGames(t *testing.T) {
	for _, rule := range []savepoint.Event[darts]{tenfoldThrow{}, strictThrow{}, earlyThrow{}} {
		for minor := range uint16(2) {
			t.Run(fmt.Sprintf("%T/%d", rule, minor), func(t *testing.T) {
				dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
					path, next := dartsPath(t), dartsKind(minor, rule)
					ids := []string{"over", "over, deleted", "abandoned"}
					serveDarts(t, path, firstDarts, dbtest.NewShelf(), func(s *savepoint.Store[darts]) {
						throwDarts(t, s, ids[0], 5, throw{Last: true})
						throwDarts(t, s, ids[1], 5, throw{Last: true})
						throwDarts(t, s, ids[2], 2, throw{})
						dbtest.Must(t)(s.Delete(ctx, ids[1]))
						dbtest.Must(t)(s.Delete(ctx, ids[2]))
					})
					next.Retention.ArchiveAfter = time.Minute
					serveDarts(t, path, next, dbtest.NewShelf(), func(s *savepoint.Store[darts]) {
						dbtest.Must(t)(s.DB().Retain(ctx))
						time.Sleep(2 * time.Minute)
						rep, err := s.DB().Retain(ctx)
						require.NoError(t, err)
						assert.Empty(t, rep.Failed)
						assert.Equal(t, len(ids), rep.Archived)
						assert.Equal(t, 5, dbtest.Load(t, s, "over").Value.Score)
						for _, id := range ids {
							dbtest.Must(t)(s.Unarchive(ctx, id))
							assertPast(t, s, id, 2)
						}
						assert.Equal(t, 5, dbtest.Load(t, s, "over").Value.Score)
					})
				})
			})
		}
	}
}

// TestRules_PartialCompaction compacts long games step by step. No base may follow the new rule.
func TestRules_PartialCompaction(t *testing.T) {
	t.Parallel()
	first := firstDarts
	first.Snapshot.Events = 10
	for minor := range uint16(2) {
		path := playedDarts(t, first, 25)
		serveDarts(t, path, dartsKind(minor, tenfoldThrow{}), dbtest.NewShelf(), func(s *savepoint.Store[darts]) {
			ids := []string{"over", "idle"}
			if minor == 0 { // An undeclared change is a fault in a game in play.
				ids = ids[:1]
				_, err := s.Compact(t.Context(), "idle", savepoint.AtSeq(5))
				assert.ErrorContains(t, err, "nothing was removed")
			} else {
				dbtest.AppendAll(t, s, "idle", tenfoldThrow{}, tenfoldThrow{}, tenfoldThrow{})
			}
			for _, id := range ids {
				want := dbtest.Load(t, s, id).Value
				for _, step := range [][2]int{{5, 0}, {15, 10}, {24, 20}, {25, 25}} {
					assert.Equal(t, step[1], compactDarts(t, s, id, uint64(step[0])))
					assertPast(t, s, id, 25)
				}
				if id == "idle" { // The new rule's own moves need no snapshot.
					assert.Equal(t, 27, compactDarts(t, s, id, 27))
				}
				dbtest.Must(t)(s.Unarchive(t.Context(), id))
				assertPast(t, s, id, 25)
				assert.Equal(t, want, dbtest.Load(t, s, id).Value)
			}
		})
	}
}

// TestRules_AHarmlessVersionDoesNotDelayRetention has a game whose snapshots are pruned before they
// are due for removal.
func TestRules_AHarmlessVersionDoesNotDelayRetention(t *testing.T) {
	t.Parallel()
	path, first := dartsPath(t), firstDarts
	first.Snapshot = savepoint.SnapshotPolicy{Events: 10, Keep: 2, OnClose: savepoint.Off}
	serveDarts(t, path, first, nil, func(s *savepoint.Store[darts]) { throwDarts(t, s, "g", 15, throw{}) })
	next := first
	next.Version, next.Retention.MaxRecords = savepoint.V(1, 1, 0), 50
	serveDarts(t, path, next, dbtest.NewShelf(), func(s *savepoint.Store[darts]) {
		throwDarts(t, s, "g", 100, throw{})
		rep, err := s.DB().Retain(t.Context())
		require.NoError(t, err)
		assert.GreaterOrEqual(t, rep.Records, 65)
	})
}

// TestRules_ReplaysOfArchivedGamesKeepHealthGood reads first and unarchives afterwards, as the
// WebSocket example does.
func TestRules_ReplaysOfArchivedGamesKeepHealthGood(t *testing.T) {
	t.Parallel()
	serveDarts(t, playedDarts(t, firstDarts, 3), firstDarts, dbtest.NewShelf(), func(s *savepoint.Store[darts]) {
		compactDarts(t, s, "over", 3)
		for range 100 {
			_, err := s.At(t.Context(), "over", savepoint.AtSeq(1))
			require.ErrorIs(t, err, savepoint.ErrCompacted)
		}
		for _, r := range s.DB().Health().Reasons {
			assert.NotEqual(t, "failed_reads", r.What)
		}
	})
}

// With no server running, the command migrate is itself a start of the newer release.
func TestRules_ARollbackThatIsAbandonedOfflineDeclaresNothing(t *testing.T) {
	t.Parallel()
	path := playedDarts(t, firstDarts, 3)
	for _, command := range []string{"rollback", "migrate"} {
		status, _, notes := dartsCommand(t, "", []string{command, path, "-yes"}, firstDarts)
		require.Zero(t, status, notes)
	}
	status, out, _ := dartsCommand(t, "", []string{"rehearse", path}, dartsKind(0, tenfoldThrow{}))
	assert.Equal(t, 1, status, out)
}

// TestRules_CompactionWithoutANearSnapshot checks that a minor version does not stop compaction if
// there is no snapshot, or the engine cannot reach the next one in a step.
func TestRules_CompactionWithoutANearSnapshot(t *testing.T) {
	t.Parallel()
	for strategy, to := range map[savepoint.Strategy]int{savepoint.EventSourced: 3, savepoint.Hybrid: 40} {
		first, next := firstDarts, dartsKind(1, throw{})
		first.Strategy, next.Strategy = strategy, strategy
		at := dbtest.OnEngine(limitedItems{faulty.New(faulty.KeepOpen())})
		dbtest.Use(t, at, first, func(s *savepoint.Store[darts]) { throwDarts(t, s, "g", 40, throw{Last: true}) })
		dbtest.Use(t, at, next, func(s *savepoint.Store[darts]) {
			assert.Equal(t, to, compactDarts(t, s, "g", uint64(to)))
			assert.Equal(t, 40, dbtest.Load(t, s, "g").Value.Score)
		})
	}
}

// limitedItems is an engine with small steps.
type limitedItems struct{ engine.Engine }

func (e limitedItems) Limits() engine.Limits {
	limits := e.Engine.Limits()
	limits.MaxItems = 16
	return limits
}
