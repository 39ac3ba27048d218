//go:build slow

package removal_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// stores reports whether a record or a snapshot of a tally contains a text.
func stores(t *testing.T, e engine.Engine, id, text string) (found bool) {
	t.Helper()
	all := engine.LoadRange{Events: true, To: engine.All, Snapshot: engine.EverySnapshot, SnapshotTo: engine.All}
	_, err := e.Load(t.Context(), record.MachineKey("tally", id), all, func(it engine.Item) error {
		found = found || bytes.Contains(it.Bytes, []byte(text))
		return nil
	})
	require.NoError(t, err)
	return found
}

// Version 1 has stored no snapshot of the games' last states, and nobody plays them in version 2.
func TestRetention_GamesOfAnOlderVersion(t *testing.T) {
	const limit = 10 * day
	for name, p := range map[string]savepoint.RetentionPolicy{"MaxAge": {MaxAge: limit}, "ArchiveAfter": {ArchiveAfter: limit}} {
		for _, migrated := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",migrated=", migrated), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f, o, ids := faulty.New(faulty.KeepOpen()), savepoint.Options{NoVerify: true}, []string{"finished", "deleted"}
					if p.ArchiveAfter > 0 {
						o.Archive = dbtest.NewShelf()
					}
					k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
					k.Retention, k.Final = p, []string{"end"}
					dbtest.UseWith(t, dbtest.OnEngine(f), o, k, func(s *savepoint.Store[tally.State]) {
						for _, id := range ids {
							dbtest.Must(t)(s.Append(t.Context(), id, tally.Added{N: 7}, savepoint.Because("a secret")))
						}
						dbtest.AppendAll(t, s, "finished", &tally.Turned{To: "end"})
						dbtest.Must(t)(s.Delete(t.Context(), "deleted"))
						time.Sleep(limit - day)
					})

					k.Version, k.Migrations = savepoint.V(2, 0, 0), dbtest.UnchangedUpTo(2)
					dbtest.UseWith(t, dbtest.OnEngine(f), o, k, func(s *savepoint.Store[tally.State]) {
						if migrated {
							dbtest.Must(t)(s.Migrate(t.Context(), savepoint.MigrateOptions{}))
						}
						time.Sleep(2*day - time.Hour)
						assert.Equal(t, !migrated, dbtest.Load(t, s, "finished").Upcast, "the release can still be rolled back")
						assert.True(t, stores(t, f, "finished", "a secret"))
						time.Sleep(4 * time.Hour)
						for _, id := range ids {
							assert.Zero(t, dbtest.CountRecords(t, s, id), id)
							if archivedInTime := migrated && p.ArchiveAfter > 0; !archivedInTime {
								assert.False(t, stores(t, f, id, "a secret"), id)
							}
							dbtest.Verified(t, s, id)
						}
						assert.Zero(t, s.DB().Stats().Retention.Failed)
						assert.EqualValues(t, 7, dbtest.Load(t, s, "finished").Value.Sum)
						if o.Archive != nil {
							dbtest.Must(t)(s.Unarchive(t.Context(), "finished"))
							assert.Equal(t, "a secret", dbtest.Records(t, s, "finished")[0].Because)
							dbtest.Verified(t, s, "finished")
						}
					})
				})
			})
		}
	}
}

// In its first day, a release leaves every game so that the previous release can have it back,
// however long the game's records have been due.
func TestRetention_ARollbackWithinADay(t *testing.T) {
	type release struct {
		major  uint16
		maxAge time.Duration
		runs   time.Duration
	}
	for name, c := range map[string]struct {
		before   []release
		last     release
		migrated bool // by the operator, at the start of the last release
	}{
		"it lowers MaxAge":        {before: []release{{1, 30 * day, 10 * day}}, last: release{major: 2, maxAge: day}},
		"it follows another":      {before: []release{{1, 3 * day, day}, {2, 3 * day, 2*day + 12*time.Hour}}, last: release{major: 3, maxAge: 3 * day}},
		"MaxAge is under a day":   {before: []release{{1, time.Hour, 10 * time.Minute}}, last: release{major: 2, maxAge: time.Hour}, migrated: true},
		"it was rolled back once": {before: []release{{1, 30 * day, day}, {2, day, time.Hour}, {1, 30 * day, 5 * day}}, last: release{major: 2, maxAge: day}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := faulty.New(faulty.KeepOpen())
				run := func(r release, fn func(*savepoint.Store[tally.State])) {
					k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
					k.Version, k.Migrations, k.Retention.MaxAge = savepoint.V(r.major, 0, 0), dbtest.UnchangedUpTo(r.major), r.maxAge
					dbtest.UseWith(t, dbtest.OnEngine(f), savepoint.Options{NoVerify: true}, k, fn)
				}
				for i, r := range c.before {
					run(r, func(s *savepoint.Store[tally.State]) {
						if i == 0 {
							dbtest.Must(t)(s.Append(t.Context(), "g", tally.Added{N: 7}, savepoint.Because("a secret")))
						}
						time.Sleep(r.runs)
					})
				}
				previous := c.before[len(c.before)-1]
				run(c.last, func(s *savepoint.Store[tally.State]) {
					if c.migrated {
						dbtest.Must(t)(s.Migrate(t.Context(), savepoint.MigrateOptions{}))
					}
					time.Sleep(day - time.Minute)
					assert.Equal(t, !c.migrated, dbtest.Load(t, s, "g").Upcast)
					rep, err := s.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(previous.major, 0, 0), Restore: true, DryRun: true})
					require.NoError(t, err)
					assert.Empty(t, rep.Failed)
				})
				for range 6 { // The day adds up over restarts.
					run(c.last, func(*savepoint.Store[tally.State]) { time.Sleep(time.Hour) })
				}
				assert.False(t, stores(t, f, "g", "a secret"))
			})
		})
	}
}

// Another limit removes the records of the migration before MaxAge does.
func TestRetention_KeepsTheStateForARollback(t *testing.T) {
	for name, c := range map[string]struct {
		policy savepoint.RetentionPolicy
		runs   time.Duration
	}{
		"in the first day": {savepoint.RetentionPolicy{MaxRecords: 1, MaxAge: 3 * time.Hour}, day - time.Hour},
		"without MaxAge":   {savepoint.RetentionPolicy{MaxBytes: 1, ArchiveAfter: 100 * day}, 3 * day},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, o := faulty.New(faulty.KeepOpen()), savepoint.Options{NoVerify: true, Archive: dbtest.NewShelf()}
				k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
				dbtest.UseWith(t, dbtest.OnEngine(f), o, k, func(s *savepoint.Store[tally.State]) {
					dbtest.Must(t)(s.Append(t.Context(), "g", tally.Added{N: 7}, savepoint.Because("a secret")))
				})
				k.Version, k.Migrations, k.Retention = savepoint.V(2, 0, 0), dbtest.UnchangedUpTo(2), c.policy
				dbtest.UseWith(t, dbtest.OnEngine(f), o, k, func(s *savepoint.Store[tally.State]) {
					tally.Add(t, s, "g", 3)
					time.Sleep(c.runs / 2)
					tally.Add(t, s, "g", 3)
					time.Sleep(c.runs / 2)
					assert.Zero(t, dbtest.CountRecords(t, s, "g"))
					assert.True(t, stores(t, f, "g", "a secret"))
				})
			})
		})
	}
}
