package write_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// idleKind ends a game an hour after its last activity.
func idleKind(major uint16, strategy savepoint.Strategy) savepoint.Kind[blitz] {
	k := blitzKind(major)
	k.Strategy = strategy
	k.Timer = func(s *savepoint.State[blitz]) (time.Time, savepoint.Event[blitz]) {
		return s.Updated.Add(time.Hour), blitzLost{}
	}
	return k
}

// doubleChat is blitzChat after a correction.
type doubleChat struct{}

func (doubleChat) Apply(g *blitz, _ savepoint.Meta) error { g.Chats += 2; return nil }

func TestMaintenance_IsNotActivity(t *testing.T) {
	type store = *savepoint.Store[blitz]
	migrate := func(o savepoint.MigrateOptions) func(*testing.T, store) {
		return func(t *testing.T, s store) {
			rep, err := s.Migrate(t.Context(), o)
			require.NoError(t, err)
			require.Empty(t, rep.Failed)
		}
	}
	mark := func(t *testing.T, s store) {
		head, err := s.Mark(t.Context(), "g", 1, nil, savepoint.Key("k"))
		require.NoError(t, err)
		assert.Equal(t, head.Created, head.Updated)
	}
	up, v1 := migrate(savepoint.MigrateOptions{}), savepoint.V(1, 0, 0)
	for name, c := range map[string]struct {
		steps       []func(*testing.T, store)
		then        uint16 // the version that runs afterwards
		needsEvents bool
	}{
		"migrate":        {[]func(*testing.T, store){up}, 2, false},
		"lazy migration": {[]func(*testing.T, store){mark, mark}, 2, false},
		"roll back":      {[]func(*testing.T, store){up, migrate(savepoint.MigrateOptions{To: v1})}, 1, false},
		"restore":        {[]func(*testing.T, store){up, migrate(savepoint.MigrateOptions{To: v1, Restore: true})}, 1, false},
		"rebuild": {[]func(*testing.T, store){func(t *testing.T, s store) {
			rep, err := s.Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
			require.NoError(t, err)
			require.NotZero(t, rep.Rebuilt)
		}}, 2, true},
		"compact": {[]func(*testing.T, store){mark, func(t *testing.T, s store) {
			_, err := s.Compact(t.Context(), "g", savepoint.Latest())
			require.NoError(t, err)
		}}, 2, true},
	} {
		for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly} {
			if c.needsEvents && strategy == savepoint.SnapshotOnly {
				continue
			}
			t.Run(name+"/"+strategy.String(), func(t *testing.T) {
				long.OneIn(t, 4)
				path, clock := filepath.Join(t.TempDir(), "games.db"), dbtest.NewClock()
				o, began := savepoint.Options{Now: clock.Now, NoVerify: true}, clock.Now()
				idle := func(s store) {
					t.Helper()
					assert.Equal(t, began, dbtest.Load(t, s, "g").Updated)
					latest, err := s.At(t.Context(), "g", savepoint.AtTime(clock.Now()))
					require.NoError(t, err)
					assert.Equal(t, began, latest.Updated)
					var ids []string
					for h, err := range s.List(t.Context(), savepoint.ListOptions{Until: began, Deleted: true}) {
						require.NoError(t, err)
						ids = append(ids, h.ID)
					}
					assert.Equal(t, []string{"deleted", "g"}, ids)
				}
				dbtest.UseWith(t, dbtest.FileAt(path), o, idleKind(1, strategy), func(s store) {
					dbtest.AppendAll(t, s, "g", blitzMove{}, blitzChat{})
					_, err := s.Snapshot(t.Context(), "g")
					require.NoError(t, err)
					dbtest.AppendAll(t, s, "deleted", blitzMove{})
					_, err = s.Delete(t.Context(), "deleted")
					require.NoError(t, err)
				})
				next := idleKind(2, strategy)
				if name == "rebuild" {
					next.Events["chat"] = doubleChat{}
				}
				dbtest.UseWith(t, dbtest.FileAt(path), o, next, func(s store) {
					idle(s) // From now on the index of List follows the writes.
					for _, step := range c.steps {
						clock.Turn(25 * time.Minute)
						step(t, s)
						idle(s)
					}
					require.Greater(t, dbtest.Load(t, s, "g").Seq, uint64(2))
				})
				if c.then == 1 {
					next = idleKind(1, strategy)
				}
				dbtest.UseWith(t, dbtest.FileAt(dbtest.Reimport(t, path, next)), o, next, idle)
				synctest.Test(t, func(t *testing.T) {
					dbtest.UseWith(t, dbtest.FileAt(path), o, next, func(s store) {
						idle(s)
						clock.Turn(began.Add(time.Hour).Sub(clock.Now()))
						dbtest.RunTimersFor(t, s, time.Second)
						assert.Equal(t, "over", dbtest.Load(t, s, "g").Phase)
					})
				})
			})
		}
	}
}

func TestMaintenance_DoesNotDelayTheArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := blitzKind(1)
		k.Retention.ArchiveAfter = 3 * time.Hour
		o := savepoint.Options{Archive: archive.Dir(t.TempDir()), RetainEvery: -1, NoVerify: true}
		dbtest.UseWith(t, dbtest.Somewhere(t), o, k, func(s *savepoint.Store[blitz]) {
			archivedAfter := func(d time.Duration) int {
				time.Sleep(d)
				rep, err := s.DB().Retain(t.Context())
				require.NoError(t, err)
				require.Empty(t, rep.Failed)
				return rep.Archived
			}
			dbtest.AppendAll(t, s, "old", blitzMove{}, blitzLost{})
			assert.Zero(t, archivedAfter(0))
			time.Sleep(2 * time.Hour)
			dbtest.AppendAll(t, s, "young", blitzMove{}, blitzLost{})
			assert.Zero(t, archivedAfter(30*time.Minute))
			for _, id := range []string{"old", "young"} {
				_, err := s.Mark(t.Context(), id, 1, nil)
				require.NoError(t, err)
			}
			assert.Equal(t, 1, archivedAfter(time.Hour))
			assert.Len(t, dbtest.Records(t, s, "young"), 3)
		})
	})
}
