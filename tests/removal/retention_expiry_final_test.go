package removal_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// releases runs an application whose game "paused" has been inactive for longer than PurgeAfter.
type releases struct {
	t       *testing.T
	engine  *faulty.Engine
	options savepoint.Options
	kind    savepoint.Kind[tally.State]
}

func withPausedGame(t *testing.T, fn func(*testing.T, *releases)) {
	synctest.Test(t, func(t *testing.T) {
		r := &releases{t, faulty.New(faulty.KeepOpen()), onRequest, expiring(afterTenDays)}
		r.options.Archive, r.kind.Legal, r.kind.Retention.ArchiveAfter = archive.Dir(t.TempDir()), nil, time.Hour
		r.run(false, func(s *tallies) {
			dbtest.AppendAll(t, s, "paused", tally.Added{N: 1}, &tally.Turned{To: "pause"})
			ageBy(t, s.DB(), 11*day)
		})
		fn(t, r)
	})
}

// run runs a release, in which the phase "pause" is final or not.
func (r *releases) run(final bool, fn func(*tallies)) {
	k := r.kind
	if final {
		k.Final = []string{"end", "pause"}
	}
	dbtest.UseWith(r.t, dbtest.OnEngine(r.engine), r.options, k, fn)
}

// purges runs a release for d, with a pass at each end, and reports whether the game is gone.
func (r *releases) purges(final bool, d time.Duration) (gone bool) {
	r.run(final, func(s *tallies) {
		rep := ageBy(r.t, s.DB(), d)
		assert.Empty(r.t, rep.Failed)
		if gone = len(remaining(r.t, s)) == 0; !gone {
			assert.Zero(r.t, s.DB().Stats().Retention.Expired, "it keeps its history too")
		}
	})
	return gone
}

// withoutNote calls fn, and then puts the note of final phases back, as a release of the library
// that does not know the note leaves it.
func (r *releases) withoutNote(fn func()) {
	note, err := r.engine.Note(r.t.Context(), "final/tally")
	require.NoError(r.t, err)
	require.NotNil(r.t, note)
	fn()
	require.NoError(r.t, r.engine.SetNote(r.t.Context(), "final/tally", note))
}

func TestPurgeAfter_ANewFinalPhase(t *testing.T) {
	for name, fn := range map[string]func(*testing.T, *releases){
		"gets a day": func(*testing.T, *releases) {},
		"after a rollback": func(t *testing.T, r *releases) {
			assert.False(t, r.purges(true, 23*time.Hour))
			assert.False(t, r.purges(false, 0))
		},
		"after a rollback to an earlier library": func(t *testing.T, r *releases) {
			assert.False(t, r.purges(true, 0))
			r.withoutNote(func() { assert.False(t, r.purges(false, 2*day)) })
		},
		"in the file of an earlier library": func(t *testing.T, r *releases) {
			require.NoError(t, r.engine.SetNote(t.Context(), "final/tally", nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPausedGame(t, func(t *testing.T, r *releases) {
				fn(t, r)
				assert.False(t, r.purges(true, day-time.Minute))
				assert.True(t, r.purges(true, time.Minute))
			})
		})
	}
}

func TestPurgeAfter_ANewFinalPhaseOutlastsRestarts(t *testing.T) {
	withPausedGame(t, func(t *testing.T, r *releases) {
		for range 4 {
			r.run(true, func(s *tallies) {
				assert.Zero(t, ageBy(t, s.DB(), 0).Purged)
				time.Sleep(6 * time.Hour) // No pass sees this time.
			})
			r.run(false, func(*tallies) { time.Sleep(time.Second) }) // like a command of an older binary
		}
		assert.True(t, r.purges(true, 0))
	})
}

func TestPurgeAfter_ANewFinalPhaseInARollingDeploy(t *testing.T) {
	long.Sweep(t)
	withPausedGame(t, func(t *testing.T, r *releases) {
		r.options.Shared = true
		r.run(true, func(first *tallies) {
			r.run(false, func(old *tallies) {
				ageBy(t, first.DB(), 23*time.Hour)
				ageBy(t, old.DB(), 2*time.Hour)
			})
			r.run(true, func(second *tallies) {
				for range 23 { // The hours of the two servers do not add up.
					ageBy(t, first.DB(), time.Hour)
					ageBy(t, second.DB(), 0)
				}
				assert.Len(t, remaining(t, first), 1)
				assert.Equal(t, 1, ageBy(t, second.DB(), time.Hour).Purged)
			})
		})
	})
}

func TestPurgeAfter_TheCurrentCodeNamesANewFinalPhase(t *testing.T) {
	withPausedGame(t, func(t *testing.T, r *releases) {
		changed, phase := false, r.kind.Phase
		r.kind.Phase = func(s *tally.State) string { // Register would reject a change that it notices.
			if changed {
				return "pause"
			}
			return phase(s)
		}
		r.run(false, func(s *tallies) {
			finishGames(t, s, "ended")
			ageBy(t, s.DB(), 10*day-time.Minute)
		})
		r.kind.FinalAsStored, changed = true, true
		r.run(true, func(s *tallies) {
			assert.Zero(t, ageBy(t, s.DB(), 23*time.Hour).Purged)
			assert.Equal(t, 2, ageBy(t, s.DB(), time.Hour).Purged)
		})
	})
}

type room struct{ Phase string }

func TestPurgeAfter_TheCurrentCodeDecidesForKeepGames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, path, o := t.Context(), dbtest.NewPath(t), onRequest
		o.Retention = afterAnHour
		changed := false
		phase := func(r *room) string { // Register would reject a change that it notices.
			if changed {
				return r.Phase
			}
			return "over"
		}
		k := keep.Kind[room]{Name: "room", Phase: phase, Final: []string{"over"}, FinalAsStored: true}
		db := dbtest.Open(t, path, &o)
		rooms, err := keep.Register(db, k)
		require.NoError(t, err)
		for _, phase := range []string{"over", "adjourned"} {
			dbtest.Must(t)(rooms.Save(ctx, phase, &room{phase}))
		}
		require.NoError(t, db.Close())

		changed = true
		db = dbtest.Open(t, path, &o)
		rooms, err = keep.Register(db, k)
		require.NoError(t, err)
		assert.Equal(t, 1, ageBy(t, db, time.Hour).Purged)
		dbtest.Must(t)(rooms.Load(ctx, "adjourned"))
	})
}

// retentionHealth returns the text of the reason "retention", or "".
func retentionHealth(t *testing.T, db *savepoint.DB) string {
	for _, r := range db.Health().Reasons {
		if r.What == "retention" {
			assert.Equal(t, report.Degraded, r.Status)
			return r.Text
		}
	}
	return ""
}

func TestPurgeAfter_ALongOutageShowsInHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, o := &deletingArchive{newHookedArchive(t), func() error { return errors.New("unreachable") }}, onRequest
		o.Archive = a
		dbtest.UseWith(t, dbtest.OnEngine(faulty.New()), o, expiring(afterAnHour), func(s *tallies) {
			finishGames(t, s, "g")
			archiveLog(t, s, "g")
			assert.Len(t, ageBy(t, s.DB(), time.Hour).Failed, 1)
			assert.Empty(t, retentionHealth(t, s.DB()))
			dbtest.Must(t)(s.DB().Retain(t.Context()))
			assert.Contains(t, retentionHealth(t, s.DB()), "unreachable")
			a.before = func() error { return nil }
			dbtest.Must(t)(s.DB().Retain(t.Context()))
			assert.Empty(t, retentionHealth(t, s.DB()))
		})
	})
}
