package removal_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// retaining opens a database on f with a kind that has the retention policy p and the final phase
// "end".
func retaining(t *testing.T, f *faulty.Engine, o savepoint.Options, p savepoint.RetentionPolicy) (*savepoint.DB, *savepoint.Store[tally.State]) {
	k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
	k.Retention, k.Final = p, []string{"end"}
	return tally.OpenFaulty(t, f, o, k)
}

// TestRetention_OffUnlessSet keeps every record where no policy is set.
func TestRetention_OffUnlessSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db, s := retaining(t, faulty.New(), savepoint.Options{}, savepoint.RetentionPolicy{})
		tally.Add(t, s, "g", 50)
		time.Sleep(1000 * time.Hour)
		rep, err := db.Retain(ctx)
		require.NoError(t, err)
		assert.Zero(t, rep.Machines)
		assert.Equal(t, 50, dbtest.CountRecords(t, s, "g"))
		require.NoError(t, db.Close())
	})
}

// TestRetention_ByCountInTheBackground checks that background retention trims many machines to
// their latest records, in batches and with few commits.
func TestRetention_ByCountInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		f := faulty.New()
		db, s := retaining(t, f, savepoint.Options{Retention: savepoint.RetentionPolicy{MaxRecords: 20}}, savepoint.RetentionPolicy{Batch: 5})
		tally.Add(t, s, "few", 24)
		for m := range 130 {
			tally.Add(t, s, fmt.Sprint("many ", m), 30)
		}
		want, err := s.Load(ctx, "many 7")
		require.NoError(t, err)
		before := db.Stats().Groups
		f.Inject(faulty.SlowCommits(time.Millisecond)) // so that concurrent writes share a commit group
		time.Sleep(10 * time.Minute)
		assert.Equal(t, 24, dbtest.CountRecords(t, s, "few"), "a batch has to gather")
		assert.Equal(t, 20, dbtest.CountRecords(t, s, "many 7"), "the latest 20 records are kept")
		st, err := s.Load(ctx, "many 7")
		require.NoError(t, err)
		assert.Equal(t, want, st)
		stats := db.Stats()
		assert.EqualValues(t, 1, stats.Retention.Passes)
		assert.EqualValues(t, 130, stats.Retention.Machines)
		assert.EqualValues(t, 1300, stats.Retention.Records)
		assert.Zero(t, stats.Retention.Failed, stats.Retention.Error)
		assert.LessOrEqual(t, stats.Groups-before, int64(10), "many machines share a group")
		tally.Add(t, s, "few", 1)
		time.Sleep(time.Hour)
		assert.Equal(t, 20, dbtest.CountRecords(t, s, "few"), "a batch has gathered")
		dbtest.Verified(t, s, "few")
		require.NoError(t, db.Close())
	})
}

// TestRetention_ByBytes checks that a growing log stays within its byte limit.
func TestRetention_ByBytes(t *testing.T) {
	table.OnEachKind(t, savepoint.Options{RetainEvery: -1, Retention: savepoint.RetentionPolicy{MaxBytes: 2000}}, table.Kind(), func(t *testing.T, s *savepoint.Store[table.State]) {
		table.Note(t, s, "g", 100)
		rep, err := s.DB().Retain(t.Context())
		require.NoError(t, err)
		require.Empty(t, rep.Failed)
		n := dbtest.CountRecords(t, s, "g")
		assert.Greater(t, n, 20)
		assert.Less(t, n, 80)
		assert.Equal(t, 100, n+rep.Records)
		again, err := s.DB().Retain(t.Context())
		require.NoError(t, err)
		assert.Zero(t, again.Records)
		table.Note(t, s, "g", 1)
		again, err = s.DB().Retain(t.Context())
		require.NoError(t, err)
		assert.Zero(t, again.Records, "a quarter more has to gather")
		for range 12 {
			table.Note(t, s, "g", 10)
			_, err = s.DB().Retain(t.Context())
			require.NoError(t, err)
			assert.LessOrEqual(t, dbtest.CountRecords(t, s, "g"), 2*n, "the log stays within its bytes")
		}
		dbtest.Verified(t, s, "g")
	})
}

// TestRetention_ByAge_ClocksThatJump moves the clock a year in either direction, while the database
// is open and while it is closed. Records are removed by their age on the monotonic clock, not by
// their timestamps.
func TestRetention_ByAge_ClocksThatJump(t *testing.T) {
	for _, jump := range []time.Duration{365 * 24 * time.Hour, -365 * 24 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			f := faulty.New(faulty.KeepOpen())
			var off time.Duration
			o := savepoint.Options{Now: func() time.Time { return time.Now().Add(off) }}
			p := savepoint.RetentionPolicy{MaxAge: 30 * 24 * time.Hour, ArchiveAfter: -1}
			db, s := retaining(t, f, o, p)
			tally.Add(t, s, "g", 10)
			off = jump // the clock is wrong
			tally.Add(t, s, "g", 10)
			time.Sleep(3 * time.Hour)
			assert.Equal(t, 20, dbtest.CountRecords(t, s, "g"))
			require.NoError(t, db.Close())
			db, s = retaining(t, f, o, p)
			tally.Add(t, s, "g", 10)
			off = 0 // the clock is corrected
			tally.Add(t, s, "g", 10)
			time.Sleep(20 * 24 * time.Hour)
			tally.Add(t, s, "g", 10)
			assert.Equal(t, 50, dbtest.CountRecords(t, s, "g"), "nothing is older than 30 days")
			require.NoError(t, db.Close())
			time.Sleep(1000 * 24 * time.Hour) // the database is closed
			db, s = retaining(t, f, o, p)
			time.Sleep(9 * 24 * time.Hour)
			assert.Equal(t, 50, dbtest.CountRecords(t, s, "g"))
			time.Sleep(2 * 24 * time.Hour)
			assert.Equal(t, 10, dbtest.CountRecords(t, s, "g"), "what was written 31 days ago is removed, regardless of its timestamp")
			dbtest.Verified(t, s, "g")
			st, err := s.Load(context.Background(), "g")
			require.NoError(t, err)
			assert.EqualValues(t, 50, st.Seq)
			time.Sleep(40 * 24 * time.Hour)
			assert.Zero(t, dbtest.CountRecords(t, s, "g"))
			tally.Add(t, s, "g", 1)
			require.NoError(t, db.Close())
		})
	}
}

// TestRetention_ByAge_ShortLives opens the database for forty minutes at a time. Those periods add
// up to the age of the records.
func TestRetention_ByAge_ShortLives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := faulty.New(faulty.KeepOpen())
		for life := range 20 {
			db, s := retaining(t, f, savepoint.Options{}, savepoint.RetentionPolicy{MaxAge: 10 * time.Hour})
			if life == 0 {
				tally.Add(t, s, "g", 5)
			}
			time.Sleep(40 * time.Minute)
			if n := dbtest.CountRecords(t, s, "g"); life < 15 {
				require.Equal(t, 5, n, "life %d", life)
			} else if life > 15 {
				require.Zero(t, n, "life %d", life)
			}
			require.NoError(t, db.Close())
		}
	})
}

// TestRetention_AroundAGap keeps the latest records of a log with a gap. The base must never lie in
// the gap.
func TestRetention_AroundAGap(t *testing.T) {
	f := faulty.New()
	db, s := retaining(t, f, savepoint.Options{RetainEvery: -1}, savepoint.RetentionPolicy{MaxRecords: 14, Batch: 1})
	tally.Add(t, s, "g", 20)
	f.Inject(faulty.ChangeItems(func(_ string, it *engine.Item) bool {
		return it.Part == engine.PartEvent && it.Seq >= 8 && it.Seq <= 20
	}))
	rep, err := s.Recover(t.Context(), "g", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	require.EqualValues(t, 8, rep.LostFrom)
	for _, step := range []struct {
		more int
		base uint64
	}{{5, 7}, {5, 7}, {10, 27}} {
		tally.Add(t, s, "g", step.more)
		_, err = db.Retain(t.Context())
		require.NoError(t, err)
		base := uint64(0)
		for info, err := range s.Snapshots(t.Context(), "g", savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			if info.Base {
				base = info.Seq
			}
		}
		assert.Equal(t, step.base, base, "after %d more", step.more)
		dbtest.Verified(t, s, "g")
	}
	require.NoError(t, db.Close())
}

// TestRetention_UnarchivedBytesCountAgain checks that unarchived records count toward the limit
// again after a day, and are removed again.
func TestRetention_UnarchivedBytesCountAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := dbtest.NewShelf()
		db, s := retaining(t, faulty.New(), savepoint.Options{Archive: a}, savepoint.RetentionPolicy{MaxBytes: 500})
		tally.Add(t, s, "g", 60)
		time.Sleep(time.Hour)
		short := dbtest.CountRecords(t, s, "g")
		assert.Less(t, short, 30)
		_, err := s.Unarchive(t.Context(), "g")
		require.NoError(t, err)
		assert.Equal(t, 60, dbtest.CountRecords(t, s, "g"))
		time.Sleep(26 * time.Hour)
		assert.Equal(t, short, dbtest.CountRecords(t, s, "g"))
		require.NoError(t, db.Close())
	})
}

// TestRetention_FinishedMachinesAreArchivedAndComeBack checks that the records of finished and
// deleted machines are archived after a day. The states remain, and Unarchive restores everything.
func TestRetention_FinishedMachinesAreArchivedAndComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		a := dbtest.NewShelf()
		db, s := retaining(t, faulty.New(), savepoint.Options{Archive: a}, savepoint.RetentionPolicy{ArchiveAfter: 24 * time.Hour})
		for _, id := range []string{"open", "finished", "deleted"} {
			tally.Add(t, s, id, 12)
		}
		_, err := s.Append(ctx, "finished", &tally.Turned{To: "end"})
		require.NoError(t, err)
		full := pastOf(t, s, "finished", 0)
		_, err = s.Delete(ctx, "deleted")
		require.NoError(t, err)
		time.Sleep(23 * time.Hour)
		assert.Equal(t, 13, dbtest.CountRecords(t, s, "finished"))
		time.Sleep(2 * time.Hour)
		assert.Zero(t, dbtest.CountRecords(t, s, "finished"), "the records of a finished machine are archived")
		assert.Zero(t, dbtest.CountRecords(t, s, "deleted"))
		assert.Equal(t, 12, dbtest.CountRecords(t, s, "open"))
		assert.EqualValues(t, 2, db.Stats().Retention.Archived)
		st, err := s.Load(ctx, "finished")
		require.NoError(t, err)
		assert.Equal(t, full.head, st, "the state is the same as before")

		rep, err := s.Unarchive(ctx, "finished")
		require.NoError(t, err)
		assert.Equal(t, 13, rep.Records)
		assert.Zero(t, rep.Base)
		assert.Equal(t, full, pastOf(t, s, "finished", 0), "the history is the same as before")
		dbtest.Verified(t, s, "finished")
		time.Sleep(20 * time.Hour)
		assert.Equal(t, 13, dbtest.CountRecords(t, s, "finished"), "its records are left alone for a day")
		time.Sleep(6 * time.Hour)
		assert.Zero(t, dbtest.CountRecords(t, s, "finished"))
		_, err = s.Append(ctx, "finished", &tally.Turned{To: "any"}) // the machine leaves its final phase
		require.NoError(t, err)
		_, err = s.Unarchive(ctx, "finished")
		require.NoError(t, err)
		assert.Equal(t, 14, dbtest.CountRecords(t, s, "finished"))
		dbtest.Verified(t, s, "finished")
		_, err = s.Unarchive(ctx, "open")
		require.NoError(t, err, "a complete log has nothing to restore")
		_, err = s.Unarchive(ctx, "missing")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		require.NoError(t, db.Close())
	})
}

// TestRetention_FailingArchive makes the archive fail and panic for one machine. Nothing is removed
// from that machine, and the others are not affected.
func TestRetention_FailingArchive(t *testing.T) {
	for what, put := range map[string]func(*archive.Segment) error{
		"error": func(*archive.Segment) error { return faulty.ErrDisk },
		"panic": func(*archive.Segment) error { panic(faulty.ErrDisk) },
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				a := dbtest.NewShelf()
				a.OnPut = func(c *archive.Segment) error {
					if c.ID == "good" {
						return nil
					}
					return put(c)
				}
				db, s := retaining(t, faulty.New(), savepoint.Options{Archive: a}, savepoint.RetentionPolicy{MaxRecords: 5, Batch: 1})
				tally.Add(t, s, "bad", 20)
				tally.Add(t, s, "good", 20)
				rep, err := s.Compact(ctx, "bad", savepoint.Latest())
				require.ErrorIs(t, err, faulty.ErrDisk)
				require.ErrorContains(t, err, "nothing was removed")
				assert.Zero(t, rep.Records)
				all, err := db.Retain(ctx)
				require.NoError(t, err)
				require.Len(t, all.Failed, 1)
				require.ErrorIs(t, all.Failed[0], faulty.ErrDisk)
				assert.Equal(t, 15, all.Records)
				assert.Equal(t, 20, dbtest.CountRecords(t, s, "bad"))
				assert.Equal(t, 5, dbtest.CountRecords(t, s, "good"), "the failure of one machine does not affect another one")
				stats := db.Stats().Retention
				assert.EqualValues(t, 1, stats.Failed)
				assert.Contains(t, stats.Error, "bad")
				a.OnPut = nil
				_, err = db.Retain(ctx)
				require.NoError(t, err)
				assert.Equal(t, 5, dbtest.CountRecords(t, s, "bad"))
				require.NoError(t, db.Close())
			})
		})
	}
}

// TestRetention_BadPolicies checks that invalid policies are rejected, and that negative values
// disable a limit.
func TestRetention_BadPolicies(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	k := table.Kind()
	k.Retention.ArchiveAfter = time.Hour
	_, err := savepoint.Register(db, k)
	require.ErrorContains(t, err, "Options.Archive")
	k = table.KindOf(savepoint.SnapshotOnly)
	k.Retention.ArchiveAfter = time.Hour
	_, err = savepoint.Register(db, k)
	dbtest.AssertError(t, err, nil, "ArchiveAfter", "snapshot_only", "keeps no records")
	k = table.Kind()
	k.Final, k.Phase, k.Legal = []string{"end"}, nil, nil
	_, err = savepoint.Register(db, k)
	require.ErrorContains(t, err, "Final")
	k = table.Kind() // negative values disable a limit
	k.Retention = savepoint.RetentionPolicy{MaxRecords: -1, Batch: -1, MaxBytes: -1, MaxAge: -time.Hour, ArchiveAfter: -1}
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	table.Note(t, s, "g", 30)
	rep, err := db.Retain(t.Context())
	require.NoError(t, err)
	assert.Zero(t, rep.Machines)
	_, err = s.Unarchive(t.Context(), "g")
	require.ErrorIs(t, err, savepoint.ErrUnsupported)
}

// TestRetention_Stops checks that a pass ends when writing stops or its context is done.
func TestRetention_Stops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		f := faulty.New()
		db, s := retaining(t, f, savepoint.Options{RetainEvery: -1}, savepoint.RetentionPolicy{MaxRecords: 5, Batch: 1})
		for m := range 200 {
			tally.Add(t, s, fmt.Sprint(m), 10)
		}
		over, cancel := context.WithCancel(ctx)
		cancel()
		_, err := db.Retain(over)
		require.ErrorIs(t, err, context.Canceled)
		f.Inject(faulty.FailCommits(faulty.ErrDisk))
		rep, err := db.Retain(ctx)
		require.ErrorIs(t, err, savepoint.ErrStopped)
		assert.Zero(t, rep.Records)
		assert.Error(t, errors.Unwrap(err))
		require.NoError(t, db.Close())
	})
}
