package removal_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// The tests in this file count the calls of Apply, so they must not run in parallel.

var throwsApplied atomic.Int64

type (
	countedThrow throw
	longLegThrow throw // counts the throw of Bert twice, but only until the next leg
)

func (e countedThrow) Apply(g *darts, m savepoint.Meta) error {
	throwsApplied.Add(1)
	return throw(e).Apply(g, m)
}

func (e longLegThrow) Apply(g *darts, m savepoint.Meta) error {
	if e.Who == "Bert" {
		g.Leg++
	}
	return countedThrow(e).Apply(g, m)
}

// appliedBy returns how many throws fn applies.
func appliedBy(fn func()) int {
	before := throwsApplied.Load()
	fn()
	return int(throwsApplied.Load() - before)
}

// A dartsClub keeps an engine, an archive and a clock from one release to the next.
type dartsClub struct {
	engine  *faulty.Memory
	archive archive.Archive
	clock   *dbtest.Clock
}

func newDartsClub(t *testing.T) dartsClub {
	return dartsClub{faulty.NewMemory(faulty.KeepOpen()), archive.Dir(t.TempDir()), dbtest.NewClock()}
}

// serve runs a release while fn runs.
func (c dartsClub) serve(t *testing.T, k savepoint.Kind[darts], fn func(*savepoint.Store[darts])) {
	t.Helper()
	o := savepoint.Options{Logger: slog.New(slog.DiscardHandler), RetainEvery: -1, NoVerify: true, Archive: c.archive, Now: c.clock.Now}
	dbtest.UseWith(t, dbtest.OnEngine(c.engine), o, k, fn)
}

// play makes n throws in the game "g", one a second. The last one is given.
func (c dartsClub) play(t *testing.T, s *savepoint.Store[darts], n int, last countedThrow) {
	t.Helper()
	for range n - 1 {
		c.clock.Turn(time.Second)
		s.Go(t.Context(), "g", countedThrow{Who: "Annabel"})
	}
	dbtest.AppendAll(t, s, "g", last)
}

// countedDarts returns a kind that has a snapshot every 300 records.
func countedDarts(minor uint16, rule savepoint.Event[darts]) savepoint.Kind[darts] {
	k := dartsKind(minor, rule)
	k.Snapshot = savepoint.SnapshotPolicy{Events: 300, Every: -1}
	return k
}

func TestRules_RemovingAnEndedGameAppliesNothing(t *testing.T) {
	policies := map[string]savepoint.RetentionPolicy{
		"Compact":      {},
		"ArchiveAfter": {ArchiveAfter: time.Minute},
		"MaxAge":       {MaxAge: time.Minute, Batch: 1},
	}
	for name, policy := range policies {
		for _, deleted := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/deleted=", deleted), func(t *testing.T) {
				dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
					club, k := newDartsClub(t), countedDarts(0, countedThrow{})
					k.Retention = policy
					club.serve(t, k, func(s *savepoint.Store[darts]) {
						club.play(t, s, 700, countedThrow{Last: !deleted})
						if deleted {
							dbtest.Must(t)(s.Delete(ctx, "g"))
						}
						assert.Zero(t, appliedBy(func() {
							if name == "Compact" {
								dbtest.Must(t)(s.Compact(ctx, "g", savepoint.Latest()))
							}
							dbtest.Must(t)(s.DB().Retain(ctx))
							club.clock.Turn(2 * time.Minute)
							time.Sleep(2 * time.Minute)
							dbtest.Must(t)(s.DB().Retain(ctx))
						}))
						_, err := s.At(ctx, "g", savepoint.AtSeq(650))
						assert.ErrorIs(t, err, savepoint.ErrCompacted)
					})
				})
			})
		}
	}
}

// TestRules_AnEndedGameKeepsAlteredRecords alters a record so that only the digest of the records
// shows it.
func TestRules_AnEndedGameKeepsAlteredRecords(t *testing.T) {
	club := newDartsClub(t)
	club.serve(t, countedDarts(0, countedThrow{}), func(s *savepoint.Store[darts]) {
		club.play(t, s, 10, countedThrow{Last: true})
		club.engine.Inject(faulty.ChangeItems(func(_ string, it *engine.Item) bool {
			var e record.Envelope
			if it.Part == engine.PartEvent && it.Seq == 5 && e.Parse(it.Bytes, nil) == nil {
				e.Time++
				it.Bytes = e.Append(nil)
			}
			return false
		}))
		_, err := s.Compact(t.Context(), "g", savepoint.AtSeq(10))
		assert.ErrorIs(t, err, savepoint.ErrCorrupt)
		assert.Equal(t, 10, dbtest.CountRecords(t, s, "g"))
	})
}

// TestRules_ASeekAppliesEachMoveOnce reads a state of an earlier run, shortly before a snapshot.
func TestRules_ASeekAppliesEachMoveOnce(t *testing.T) {
	const seq = 590
	ctx, point := t.Context(), savepoint.AtSeq(seq)
	type store = *savepoint.Store[darts]
	seeks := map[string]func(*testing.T, store) (score any){
		"At": func(t *testing.T, s store) any { return dartsAt(t, s, seq).Score },
		"States": func(t *testing.T, s store) any {
			for st, err := range s.DB().States(ctx, "darts", "g", savepoint.AtSeq(seq-1)) {
				require.NoError(t, err)
				if st.Seq == seq {
					return st.Value["Score"]
				}
			}
			return nil
		},
		"Fork": func(t *testing.T, s store) any {
			dbtest.Must(t)(s.Fork(ctx, "g", point, "fork"))
			return dbtest.Load(t, s, "fork").Value.Score
		},
		"RevertTo": func(t *testing.T, s store) any {
			require.NoError(t, dbtest.Revert(t, s, "g", point))
			return dbtest.Load(t, s, "g").Value.Score
		},
		"Recover": func(t *testing.T, s store) any {
			dbtest.Must(t)(s.Recover(ctx, "g", savepoint.RecoverOptions{To: point}))
			return dbtest.Load(t, s, "g").Value.Score
		},
		"Compact": func(t *testing.T, s store) any { return dartsAt(t, s, uint64(compactDarts(t, s, "g", seq))).Score },
	}
	for name, seek := range seeks {
		for _, version := range []savepoint.Version{savepoint.V(1, 0, 0), savepoint.V(1, 1, 0), savepoint.V(2, 0, 0)} {
			if name == "Compact" && version.Major == 2 { // It would stop at the snapshot.
				continue
			}
			t.Run(fmt.Sprint(name, "/", version), func(t *testing.T) {
				long.OneIn(t, 3)
				club, k := newDartsClub(t), countedDarts(0, countedThrow{})
				club.serve(t, k, func(s store) { club.play(t, s, 620, countedThrow{Last: true}) })
				k.Version, k.Migrations = version, dbtest.UnchangedUpTo(version.Major)
				club.serve(t, k, func(s store) {
					applied := appliedBy(func() { assert.EqualValues(t, seq, seek(t, s)) })
					assert.InDelta(t, 300, applied, 20)
				})
			})
		}
	}
}

func dartsAt(t *testing.T, s *savepoint.Store[darts], seq uint64) darts {
	t.Helper()
	st, err := s.At(t.Context(), "g", savepoint.AtSeq(seq))
	require.NoError(t, err)
	return st.Value
}

// TestRules_ASeekSeesADifferenceOnItsWay changes a rule whose effect has vanished at the point, so
// that only what is stored before the point shows it.
func TestRules_ASeekSeesADifferenceOnItsWay(t *testing.T) {
	type store = *savepoint.Store[darts]
	games := map[string]func(*testing.T, dartsClub, store) (seq uint64){
		"a digest": func(t *testing.T, club dartsClub, s store) uint64 {
			club.play(t, s, 1, countedThrow{Who: "Bert"})
			club.play(t, s, 200, countedThrow{NewLeg: true})
			club.play(t, s, 150, countedThrow{})
			return 210
		},
		"the copy in an undo": func(t *testing.T, club dartsClub, s store) uint64 {
			club.play(t, s, 2, countedThrow{Who: "Bert"})
			club.play(t, s, 2, countedThrow{NewLeg: true})
			club.play(t, s, 2, countedThrow{})
			require.NoError(t, dbtest.Revert(t, s, "g", savepoint.AtSeq(2)))
			return 5
		},
	}
	for name, play := range games {
		t.Run(name, func(t *testing.T) {
			club := newDartsClub(t)
			var seq uint64
			club.serve(t, countedDarts(0, countedThrow{}), func(s store) { seq = play(t, club, s) })
			club.serve(t, countedDarts(0, countedThrow{}), func(s store) { dartsAt(t, s, seq) })
			club.serve(t, countedDarts(1, longLegThrow{}), func(s store) {
				_, err := s.At(t.Context(), "g", savepoint.AtSeq(seq))
				assert.ErrorIs(t, err, errs.ErrOtherRules)
			})
		})
	}
}

// archivedDarts returns a club whose game "g" has 3,300 archived throws. Bert made throw 1,500.
func archivedDarts(t *testing.T) dartsClub {
	club := newDartsClub(t)
	club.serve(t, countedDarts(0, countedThrow{}), func(s *savepoint.Store[darts]) {
		club.play(t, s, 1500, countedThrow{Who: "Bert"})
		club.play(t, s, 1800, countedThrow{Last: true})
		compactDarts(t, s, "g", 3300)
	})
	return club
}

// recomputed returns the snapshots that Unarchive has stored for the game "g".
func recomputed(t *testing.T, s *savepoint.Store[darts]) (all []savepoint.SnapshotInfo) {
	t.Helper()
	for info, err := range s.Snapshots(t.Context(), "g", savepoint.SnapshotRange{}) {
		require.NoError(t, err)
		if info.Reason == record.SnapshotUnarchived {
			all = append(all, info)
		}
	}
	return all
}

func TestUnarchive_RestoresSnapshots(t *testing.T) {
	for minor := range uint16(2) {
		club := archivedDarts(t)
		club.serve(t, countedDarts(minor, countedThrow{}), func(s *savepoint.Store[darts]) {
			assert.LessOrEqual(t, appliedBy(func() { dbtest.Must(t)(s.Unarchive(t.Context(), "g")) }), 3300)
			made := recomputed(t, s)
			require.Len(t, made, 3)
			for _, info := range made {
				assert.Equal(t, savepoint.V(1, 0, 0), info.Version)
			}
			for _, seq := range []uint64{1100, 2048, 3000, 3299} {
				assert.LessOrEqual(t, appliedBy(func() { assert.EqualValues(t, seq, dartsAt(t, s, seq).Score) }), 1024)
			}
			dbtest.Verified(t, s, "g")

			compactDarts(t, s, "g", 3300)
			assert.LessOrEqual(t, len(recomputed(t, s)), int(minor), "only the last one of a version may stay")
		})
	}
}

func TestUnarchive_StoresOnlyConfirmedStates(t *testing.T) {
	for minor := range uint16(2) {
		club := archivedDarts(t)
		club.serve(t, countedDarts(minor, longLegThrow{}), func(s *savepoint.Store[darts]) {
			applied := appliedBy(func() { dbtest.Must(t)(s.Unarchive(t.Context(), "g")) })
			assert.Less(t, applied, 2048, "the replay ends at the first difference")
			made := recomputed(t, s)
			require.Len(t, made, 1)
			assert.Less(t, made[0].Seq, uint64(1500))
			_, err := s.At(t.Context(), "g", savepoint.AtSeq(2048))
			assert.ErrorIs(t, err, errs.ErrOtherRules)
		})
	}
}

// TestUnarchive_NeedsATrustedDigest has digests that confirm nothing at the very record that would
// get the first snapshot.
func TestUnarchive_NeedsATrustedDigest(t *testing.T) {
	t.Run("it differs", func(t *testing.T) {
		club := newDartsClub(t)
		club.serve(t, countedDarts(0, countedThrow{}), func(s *savepoint.Store[darts]) {
			club.play(t, s, 1024, countedThrow{Who: "Bert"})
			club.play(t, s, 100, countedThrow{Last: true})
			compactDarts(t, s, "g", 1124)
		})
		club.serve(t, countedDarts(1, longLegThrow{}), func(s *savepoint.Store[darts]) {
			dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
			assert.Empty(t, recomputed(t, s))
		})
	})
	t.Run("it is doubtful", func(t *testing.T) {
		club := archivedDarts(t)
		club.serve(t, countedDarts(0, countedThrow{}), func(s *savepoint.Store[darts]) {
			club.engine.Inject(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
				head, err := c.Run()
				var h record.Head
				if key := record.MachineKey("darts", "g"); h.Parse(head.Bytes, key) == nil {
					h.DoubtfulSums = true
					head.Bytes = h.Append(nil, key)
				}
				return head, err
			}})
			assert.Zero(t, appliedBy(func() { dbtest.Must(t)(s.Unarchive(t.Context(), "g")) }))
			assert.Empty(t, recomputed(t, s))
		})
	})
}

func TestUnarchive_AppliesNothingWithoutNeed(t *testing.T) {
	games := map[string]struct {
		throws int
		change func(*savepoint.Kind[darts])
	}{
		"short":        {1000, func(*savepoint.Kind[darts]) {}},
		"recorded":     {1100, func(k *savepoint.Kind[darts]) { k.Recorded, k.Unrecorded = true, false }},
		"no snapshots": {1100, func(k *savepoint.Kind[darts]) { k.Strategy = savepoint.EventSourced }},
	}
	for name, game := range games {
		club, k := newDartsClub(t), dartsKind(0, countedThrow{})
		game.change(&k)
		club.serve(t, k, func(s *savepoint.Store[darts]) {
			club.play(t, s, game.throws, countedThrow{Last: true})
			compactDarts(t, s, "g", uint64(game.throws))
			assert.Zero(t, appliedBy(func() { dbtest.Must(t)(s.Unarchive(t.Context(), "g")) }), name)
		})
	}
}

func TestUnarchive_RedactReachesItsSnapshots(t *testing.T) {
	long.Sweep(t)
	club := archivedDarts(t)
	club.serve(t, countedDarts(0, countedThrow{}), func(s *savepoint.Store[darts]) {
		dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
		made := recomputed(t, s)
		require.NotEmpty(t, made)
		require.NoError(t, forgetThrower(t, s, "g"))
		for _, info := range made {
			assert.Equal(t, fmt.Sprint("erased has ", info.Seq), dartsAt(t, s, info.Seq).Status)
		}
		dbtest.Verified(t, s, "g")
	})
}

// TestUnarchive_ARepeatedCallAddsTheSnapshots loses the write with the snapshots, as a crash would.
func TestUnarchive_ARepeatedCallAddsTheSnapshots(t *testing.T) {
	club, k := archivedDarts(t), countedDarts(0, countedThrow{})
	club.serve(t, k, func(s *savepoint.Store[darts]) {
		defer club.engine.Inject(faulty.RejectSteps(func(_, _ int, step engine.Step) error {
			if w := step.Writes[0]; len(w.Snapshots) > 0 && len(w.Restore) == 0 {
				return engine.ErrDiskFull
			}
			return nil
		}))()
		dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
		require.Empty(t, recomputed(t, s))
	})
	club.serve(t, k, func(s *savepoint.Store[darts]) {
		dbtest.Must(t)(s.Unarchive(t.Context(), "g"))
		assert.Len(t, recomputed(t, s), 3)
		assert.Zero(t, appliedBy(func() { dbtest.Must(t)(s.Unarchive(t.Context(), "g")) }))
	})
}

func TestUnarchive_LeavesOtherGamesAlone(t *testing.T) {
	club, k := newDartsClub(t), countedDarts(0, countedThrow{})
	sparse := k
	sparse.Snapshot.Events = 2000
	club.serve(t, sparse, func(s *savepoint.Store[darts]) { club.play(t, s, 1100, countedThrow{Last: true}) })
	club.serve(t, k, func(s *savepoint.Store[darts]) {
		assert.Zero(t, appliedBy(func() { dbtest.Must(t)(s.Unarchive(t.Context(), "g")) }))
	})
}

// TestRules_AnEngineWithoutAFeed changes a rule without declaring it. Such an engine does not report
// the last position of the earlier runs.
func TestRules_AnEngineWithoutAFeed(t *testing.T) {
	type store = *savepoint.Store[darts]
	ctx, at := t.Context(), dbtest.OnEngine(faulty.New(faulty.KeepOpen()))
	o := savepoint.Options{Logger: slog.New(slog.DiscardHandler), NoVerify: true}
	dbtest.UseWith(t, at, o, countedDarts(0, countedThrow{}), func(s store) {
		dbtest.AppendAll(t, s, "g", countedThrow{Who: "Bert"}, countedThrow{}, countedThrow{})
	})
	dbtest.UseWith(t, at, o, countedDarts(0, longLegThrow{}), func(s store) {
		_, err := s.At(ctx, "g", savepoint.AtSeq(1))
		assert.ErrorIs(t, err, errs.ErrOtherRules, "before the first write")
		dbtest.AppendAll(t, s, "own", longLegThrow{Who: "Bert"}, longLegThrow{}, longLegThrow{})
		_, err = s.At(ctx, "g", savepoint.AtSeq(1))
		assert.ErrorIs(t, err, errs.ErrOtherRules, "after it")
		applied := appliedBy(func() { dbtest.Must(t)(s.At(ctx, "own", savepoint.AtSeq(1))) })
		assert.Equal(t, 1, applied, "the moves of this run need no check")
		require.True(t, dbtest.Succeeds[bool](t)(s.DeleteSnapshot(ctx, "g", 3)))
	})
	dbtest.UseWith(t, at, o, countedDarts(0, countedThrow{}), func(s store) {
		assert.Equal(t, 3, dbtest.Load(t, s, "g").Value.Leg, "Close has stored a state that nobody played")
	})
}

// TestRules_ACrashOnAnEngineWithoutAFeed stops a run without the snapshot of its last moves. The
// next run has to store it, although it does not touch the game.
func TestRules_ACrashOnAnEngineWithoutAFeed(t *testing.T) {
	type store = *savepoint.Store[darts]
	disk := faulty.New(faulty.KeepOpen())
	o := savepoint.Options{Engine: disk, Logger: slog.New(slog.DiscardHandler), NoVerify: true}
	db := dbtest.Succeeds[*savepoint.DB](t)(savepoint.Open(savepoint.Memory, &o))
	s := dbtest.Succeeds[store](t)(savepoint.Register(db, countedDarts(0, countedThrow{})))
	dbtest.AppendAll(t, s, "g", countedThrow{Who: "Bert"}, countedThrow{}, countedThrow{})
	heal := disk.Inject(faulty.Fault{Commit: func(faulty.Commit) error { return engine.ErrNothingStored }})
	_ = db.Close() // It stores nothing, like a crash.
	heal()

	dbtest.UseWith(t, dbtest.OnEngine(disk), o, countedDarts(0, countedThrow{}), func(store) {})
	dbtest.UseWith(t, dbtest.OnEngine(disk), o, countedDarts(1, longLegThrow{}), func(s store) {
		assert.Equal(t, 3, dbtest.Load(t, s, "g").Value.Leg)
	})
}
