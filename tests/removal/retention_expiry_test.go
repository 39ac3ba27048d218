package removal_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

type tallies = savepoint.Store[tally.State]

var (
	afterAnHour = savepoint.RetentionPolicy{PurgeAfter: time.Hour}
	onRequest   = savepoint.Options{RetainEvery: -1, NoVerify: true}
)

func expiring(p savepoint.RetentionPolicy) savepoint.Kind[tally.State] {
	k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
	k.Retention, k.Final = p, []string{"end"}
	return k
}

func finishGames(t *testing.T, s *tallies, ids ...string) {
	for _, id := range ids {
		dbtest.AppendAll(t, s, id, tally.Added{N: 1}, &tally.Turned{To: "end"})
	}
}

func archiveLog(t *testing.T, s *tallies, id string) {
	dbtest.Must(t)(s.Compact(t.Context(), id, savepoint.AtSeq(dbtest.Load(t, s, id).Seq)))
}

// ageBy makes a pass, lets d go by, and returns the report of another pass.
func ageBy(t *testing.T, db *savepoint.DB, d time.Duration) *report.Retain {
	t.Helper()
	dbtest.Must(t)(db.Retain(t.Context()))
	time.Sleep(d)
	rep, err := db.Retain(t.Context())
	require.NoError(t, err)
	return rep
}

func remaining(t *testing.T, s *tallies) []string {
	return dbtest.ListIDs(t, s, savepoint.ListOptions{Deleted: true})
}

func filesUnder(t *testing.T, dir string) (names []string) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, path)
		}
		return err
	}))
	return names
}

func TestPurgeAfter_OnlyOldFinishedGames(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		synctest.Test(t, func(t *testing.T) {
			clock, o, k := dbtest.NewClock(), onRequest, expiring(savepoint.RetentionPolicy{})
			o.Now, o.Retention, o.Shared, k.Strategy = clock.Now, afterAnHour, true, strategy
			dbtest.UseWith(t, dbtest.OnEngine(faulty.New()), o, k, func(s *tallies) {
				k.Name, k.Retention.PurgeAfter = "exempt", -1
				exempt, err := savepoint.Register(s.DB(), k)
				require.NoError(t, err)
				finishGames(t, exempt, "old")
				finishGames(t, s, "old", "reopened")
				for _, id := range []string{"idle", "deleted", "late"} {
					tally.Add(t, s, id, 1)
				}
				dbtest.Must(t)(s.Delete(t.Context(), "deleted"))
				clock.Turn(1000 * day)
				assert.Zero(t, ageBy(t, s.DB(), 59*time.Minute).Purged, "the clock does not count")

				finishGames(t, s, "late")
				dbtest.AppendAll(t, s, "reopened", &tally.Turned{To: "any"})
				dbtest.Must(t)(s.Fork(t.Context(), "old", savepoint.AtSeq(2), "fork"))
				assert.Equal(t, 2, ageBy(t, s.DB(), time.Minute).Purged)
				assert.Equal(t, []string{"fork", "idle", "late", "reopened"}, remaining(t, s))
				assert.Len(t, remaining(t, exempt), 1)
				dbtest.Verified(t, s, "fork")
			})
		})
	}
}

func TestPurgeAfter_DryRunThenPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		dir, path := t.TempDir(), dbtest.NewPath(t)
		o, k := *dbtest.OutsideIn(dir), expiring(savepoint.RetentionPolicy{})
		o.RetainEvery, o.Encryption, k.Erasable = -1, encryption.File(dbtest.KeyFile(t, 1)), true
		want := []report.Expiring{{Kind: "tally", ID: "g", Purged: true, Segments: 1, Later: true}}
		preview := func(s *tallies) {
			rep, err := s.DB().PreviewExpiry(ctx, time.Hour)
			require.NoError(t, err)
			assert.Equal(t, &report.Expiry{Machines: want}, rep)
		}
		dbtest.WithKind(t, path, o, k, func(s *tallies) {
			finishGames(t, s, "g")
			dbtest.Must(t)(s.Snapshot(ctx, "g"))
			archiveLog(t, s, "g")
			ageBy(t, s.DB(), 2*time.Hour)
			preview(s)
			_, err := s.DB().PreviewExpiry(ctx, 0)
			assert.ErrorContains(t, err, "is not set")
		})
		k.Retention = savepoint.RetentionPolicy{MaxAge: time.Hour, ArchiveAfter: time.Hour}
		dbtest.WithKind(t, path, o, k, func(s *tallies) {
			ageBy(t, s.DB(), time.Hour)
			want[0].Later = false
			preview(s)
		})
		assert.Len(t, filesUnder(t, dir), 3, "the other limits keep the key, the segment and the mirror")

		k.Retention = afterAnHour
		assert.Contains(t, command(t, 0, []string{"expiry", path}, cli.Kind(k), cli.Options(&o)), "tally/g: the machine and 1 archived segment\n")
		untyped := command(t, 3, []string{"expiry", path, "-days", "1"}, cli.Options(&o))
		for _, want := range []string{`Go types of kind "tally"`, `does not count the machines of "tally"`, "cli.KeepKind"} {
			assert.Contains(t, untyped, want)
		}

		laptop := dbtest.NewPath(t)
		content, err := os.ReadFile(path)
		require.NoError(t, errors.Join(err, os.WriteFile(laptop, content, 0o600)))
		dbtest.WithKind(t, laptop, o, k, func(s *tallies) {
			rep, err := s.DB().Retain(ctx)
			require.NoError(t, err)
			assert.ErrorContains(t, errors.Join(rep.Failed...), "this database is a copy")
			assert.Contains(t, retentionHealth(t, s.DB()), "OUTSIDE_ONLY_USER=true", "one pass is enough")
		})
		forgetful := o
		forgetful.Archive = nil
		dbtest.WithKind(t, path, forgetful, k, func(s *tallies) {
			assert.ErrorContains(t, errors.Join(ageBy(t, s.DB(), 0).Failed...), "without an archive")
		})
		assert.Len(t, filesUnder(t, dir), 3)

		dbtest.WithKind(t, path, o, k, func(s *tallies) {
			ageBy(t, s.DB(), 0)
			assert.Empty(t, remaining(t, s))
		})
		assert.Empty(t, filesUnder(t, dir))
	})
}

func command(t *testing.T, status int, args []string, options ...cli.Option) string {
	t.Helper()
	var out bytes.Buffer
	code := cli.Run(t.Context(), args, strings.NewReader(""), &out, &out, options...)
	assert.Equal(t, status, code, out.String())
	return out.String()
}

func TestPurgeAfter_ArchivedRecordsOfAGameInPlay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		dir, path, o, k := t.TempDir(), dbtest.NewPath(t), onRequest, expiring(afterAnHour)
		o.Archive, o.Encryption = archive.Dir(dir), encryption.File(dbtest.KeyFile(t, 1))
		dbtest.WithKind(t, path, o, k, func(s *tallies) {
			tally.Add(t, s, "idle", 2)
			archiveLog(t, s, "idle")
			for _, expired := range []int{0, 2} {
				tally.Add(t, s, "busy", 2)
				archiveLog(t, s, "busy")
				assert.Equal(t, expired, ageBy(t, s.DB(), 40*time.Minute).Expired)
			}
		})
		assert.Len(t, filesUnder(t, dir), 1)
		command(t, 0, []string{"check", path}, cli.Kind(k), cli.Options(&o)) // No segment counts as lost.
		k.Retention.PurgeAfter = time.Minute
		assert.Contains(t, command(t, 0, []string{"expiry", path}, cli.Kind(k), cli.Options(&o)), "busy: 0 snapshots and 1 archived segment")
		dbtest.WithKind(t, path, o, k, func(s *tallies) {
			rep, err := s.Unarchive(ctx, "busy")
			require.NoError(t, err)
			assert.EqualValues(t, 2, rep.Base)
			_, err = s.Unarchive(ctx, "idle")
			assert.ErrorIs(t, err, savepoint.ErrNotFound)
			dbtest.Verified(t, s, "busy")
			dbtest.Verified(t, s, "idle")
		})
	})
}

// No record of the game grows old, and the server restarts all the time.
func TestPurgeAfter_SupersededSnapshots(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			at, k := dbtest.OnEngine(faulty.New(faulty.KeepOpen())), expiring(savepoint.RetentionPolicy{MaxRecords: 1, PurgeAfter: time.Hour})
			k.Strategy = strategy
			dbtest.UseWith(t, at, onRequest, k, func(s *tallies) {
				tally.Add(t, s, "g", 1)
				dbtest.Must(t)(s.Snapshot(ctx, "g", savepoint.Tag("kept")))
				tally.Add(t, s, "g", 1)
				dbtest.Must(t)(s.Snapshot(ctx, "g"))
			})
			k.Version = savepoint.V(1, 1, 0)
			for _, kept := range []bool{true, true, false} {
				dbtest.UseWith(t, at, onRequest, k, func(s *tallies) {
					tally.Add(t, s, "g", 2)
					ageBy(t, s.DB(), 25*time.Minute)
					_, err := s.At(ctx, "g", savepoint.AtSnapshot(2))
					assert.Equal(t, kept, err == nil, "%v: %v", strategy, err)
					dbtest.Must(t)(s.At(ctx, "g", savepoint.AtSnapshot(1)))
					dbtest.Verified(t, s, "g")
				})
			}
		})
	}
}

func TestPurgeAfter_TheCurrentCodeDecides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		at, o, k := dbtest.OnEngine(faulty.New(faulty.KeepOpen())), onRequest, expiring(afterTenDays)
		o.Archive, k.FinalAsStored, k.Legal = archive.Dir(t.TempDir()), true, nil
		dbtest.UseWith(t, at, o, k, func(s *tallies) {
			finishGames(t, s, "reopened")
			dbtest.AppendAll(t, s, "ended", tally.Added{N: 2})
			dbtest.AppendAll(t, s, "migrated", tally.Added{N: 2}, &tally.Turned{To: "end"})
			archiveLog(t, s, "migrated")
			ageBy(t, s.DB(), 10*day-time.Minute)
		})
		k.Version, k.Migrations = savepoint.V(2, 0, 0), dbtest.UnchangedUpTo(2)
		k.Phase = func(s *tally.State) string { return []string{"any", "any", "end"}[s.Sum] }
		dbtest.UseWith(t, at, o, k, func(s *tallies) {
			dbtest.Must(t)(s.Snapshot(ctx, "migrated"))
			ageBy(t, s.DB(), time.Minute)
			assert.Equal(t, []string{"ended", "migrated", "reopened"}, remaining(t, s))
			ageBy(t, s.DB(), day)
			assert.Equal(t, []string{"reopened"}, remaining(t, s), "a migration is no activity")
		})
	})
}

// deletingArchive calls a function before it deletes a segment.
type deletingArchive struct {
	*hookedArchive
	before func() error
}

func (a *deletingArchive) DeleteSegment(ctx context.Context, s *archive.Segment) error {
	if err := a.before(); err != nil {
		return err
	}
	return a.hookedArchive.DeleteSegment(ctx, s)
}

func TestPurgeAfter_AnOutageAndALateMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		a, o := &deletingArchive{newHookedArchive(t), func() error { return errors.New("unreachable") }}, onRequest
		o.Archive = a
		dbtest.UseWith(t, dbtest.OnEngine(faulty.New()), o, expiring(afterAnHour), func(s *tallies) {
			ids := []string{"a", "b", "c", "d", "e"}
			for _, id := range ids {
				finishGames(t, s, id)
				archiveLog(t, s, id)
			}
			assert.Len(t, ageBy(t, s.DB(), time.Hour).Failed, 3, "the pass gives up")
			assert.Equal(t, ids, remaining(t, s))

			a.before = func() error {
				_, err := s.Append(ctx, "a", &tally.Turned{To: "end"})
				return err
			}
			assert.Empty(t, ageBy(t, s.DB(), 0).Failed)
			assert.Equal(t, []string{"a"}, remaining(t, s))
		})
	})
}

// unconfirmedKeys deletes keys but reports a failure.
type unconfirmedKeys struct{ keystore.Store }

func (k unconfirmedKeys) Delete(ctx context.Context, name string) error {
	return errors.Join(k.Store.Delete(ctx, name), errors.New("no response"))
}

func TestPurgeAfter_InterruptedAfterTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, at, o, k := t.TempDir(), dbtest.OnEngine(faulty.New(faulty.KeepOpen())), onRequest, expiring(afterAnHour)
		o.KeyStore, k.Erasable = unconfirmedKeys{keystore.Dir(dir)}, true
		dbtest.UseWith(t, at, o, k, func(s *tallies) {
			finishGames(t, s, "finished")
			tally.Add(t, s, "idle", 1)
			assert.Len(t, ageBy(t, s.DB(), time.Hour).Failed, 1)
		})
		o.KeyStore = keystore.Dir(t.TempDir()) // A missing key alone is no reason for a purge.
		dbtest.UseWith(t, at, o, k, func(s *tallies) { ageBy(t, s.DB(), 0) })
		o.KeyStore = keystore.Dir(dir)
		dbtest.UseWith(t, at, o, k, func(s *tallies) {
			assert.ErrorIs(t, s.Purge(t.Context(), "finished"), savepoint.ErrNotFound)
			assert.Equal(t, []string{"idle"}, remaining(t, s))
		})
	})
}

func TestPurgeAfter_WaitsForAProjection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		o := onRequest
		o.RetainUnread = 3 * time.Hour
		dbtest.WithKind(t, savepoint.Memory, o, expiring(afterAnHour), func(s *tallies) {
			finishGames(t, s, "read")
			running, stop := context.WithTimeout(ctx, time.Minute)
			defer stop()
			_ = project.Run(running, s.DB(), "p", func(context.Context, []savepoint.AnyRecord) error { return nil }, nil)
			finishGames(t, s, "unread")
			assert.Equal(t, 1, ageBy(t, s.DB(), time.Hour).Waiting)
			assert.Equal(t, []string{"unread"}, remaining(t, s))
			assert.Equal(t, 1, ageBy(t, s.DB(), 4*time.Hour).Purged)
		})
	})
}

// slowPurges is an engine whose purges take a millisecond.
type slowPurges struct{ *faulty.Engine }

func (e *slowPurges) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	if steps[0].Writes[0].Purge {
		time.Sleep(time.Millisecond)
	}
	return e.Engine.Commit(ctx, steps, out)
}

func TestPurgeAfter_Batches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		e, o := &slowPurges{Engine: faulty.New(faulty.KeepOpen())}, onRequest
		dbtest.UseWith(t, dbtest.OnEngine(e), o, expiring(afterAnHour), func(s *tallies) {
			for n := range 300 {
				finishGames(t, s, fmt.Sprint(n))
			}
			ageBy(t, s.DB(), 0)
			time.Sleep(time.Hour)
			commits := e.Commits()
			rep, err := s.DB().Retain(ctx)
			assert.NoError(t, err)
			assert.Equal(t, 300, rep.Purged)
			assert.Less(t, e.Commits()-commits, 10)
		})
	})
}

func TestPurgeAfter_KeepGamesInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Retention: afterAnHour})
		rooms, err := keep.Register(db, keep.Kind[room]{Name: "room", Phase: func(r *room) string { return r.Phase }, Final: []string{"over"}})
		require.NoError(t, err)
		for _, phase := range []string{"over", "open"} {
			dbtest.Must(t)(rooms.Save(ctx, phase, &room{phase}))
		}
		time.Sleep(2 * time.Hour)
		assert.EqualValues(t, 1, db.Stats().Retention.Purged)
		head, err := rooms.Save(ctx, "over", &room{"open"})
		require.NoError(t, err)
		assert.EqualValues(t, 1, head.Seq)
	})
}
