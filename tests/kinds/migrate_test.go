package kinds_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestMigration_OnLoad loads a version 1 state with a version 2 kind. The state is upcast with its
// numbers, times and int-keyed maps unchanged, and reading stores nothing.
func TestMigration_OnLoad(t *testing.T) {
	dbtest.OnEachPlace(t, func(t *testing.T, place dbtest.Place) {
		var before savepoint.State[duelV1]
		dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) {
			playV1(t, s, "d", 3)
			var err error
			before, err = s.Load(t.Context(), "d")
			require.NoError(t, err)
		})
		for _, readOnly := range []bool{false, true, false} { // reading stores nothing
			dbtest.UseWith(t, place, savepoint.Options{ReadOnly: readOnly}, duelKind(0), func(s *savepoint.Store[duel]) {
				st, err := s.Load(t.Context(), "d")
				require.NoError(t, err)
				want, err := duelUp(before.Value)
				require.NoError(t, err)
				assert.Equal(t, want, st.Value, "numbers, times and maps with int keys are as they were")
				assert.True(t, st.Upcast)
				assert.Equal(t, savepoint.V(1, 0, 0), st.Version)
				assert.Equal(t, "playing", st.Phase)
				assert.EqualValues(t, 4, st.Seq)
				require.NoError(t, s.View(t.Context(), "d", func(v *savepoint.State[duel]) error {
					assert.Equal(t, st, *v)
					return nil
				}))
			})
		}
	})
}

// TestMigration_EachPromise checks the guarantees of migrations on each place and strategy. IfSeq
// is compared before the migration record is added. A rejected write does not store that record,
// but the first successful one does. A replay to a later point never crosses it, and earlier points
// are upcast from old snapshots and events.
func TestMigration_EachPromise(t *testing.T) {
	t.Parallel()
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned} {
		t.Run(strategy.String(), func(t *testing.T) {
			long.Sample(t, strategy == savepoint.Hybrid)
			dbtest.OnEachPlace(t, func(t *testing.T, place dbtest.Place) { eachPromise(t, place, strategy) })
		})
	}
}

// eachPromise is TestMigration_EachPromise for one place and strategy.
func eachPromise(t *testing.T, place dbtest.Place, strategy savepoint.Strategy) {
	ctx := t.Context()
	k1, k2 := duelKindV1(strategy), duelKind(strategy)
	k1.Snapshot.Events, k1.Snapshot.Keep, k2.Snapshot.Keep = 2, 1, 1
	dbtest.Use(t, place, k1, func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
	var upcast, last savepoint.State[duel]
	dbtest.Use(t, place, k2, func(s *savepoint.Store[duel]) {
		upcast = at(t, s, 4)

		// IfSeq is compared before the record of the migration is added.
		_, err := s.Append(ctx, "d", laid{1, "8", "S"}, savepoint.IfSeq(5))
		var c *savepoint.ConflictError
		require.ErrorAs(t, err, &c)
		assert.EqualValues(t, 4, c.Have)

		// A rejected write stores nothing, not even the migration.
		_, err = s.Append(ctx, "d", laid{0, "9", "H"})
		require.ErrorIs(t, err, table.ErrNotYourTurn)
		_, err = s.Append(ctx, "d", laid{1, "A", "S"})
		require.ErrorContains(t, err, "has no AS")
		assert.Len(t, dbtest.Records(t, s, "d"), 4)

		// The first write stores the migration.
		h, err := s.Append(ctx, "d", laid{1, "8", "S"}, savepoint.IfSeq(4), savepoint.Key("k"), savepoint.By("bob"))
		require.NoError(t, err)
		assert.EqualValues(t, 6, h.Seq)
		assert.False(t, h.Upcast)
		again, err := s.Append(ctx, "d", laid{1, "8", "S"}, savepoint.IfSeq(4), savepoint.Key("k"))
		require.NoError(t, err)
		assert.Equal(t, h.Seq, again.Seq)
		_, err = s.Append(ctx, "d", laid{0, "9", "H"})
		require.NoError(t, err)

		all := dbtest.Records(t, s, "d")
		require.Len(t, all, 7)
		m := all[4]
		assert.Equal(t, "migrated", m.Reason)
		assert.Equal(t, "turn", m.From)
		assert.Equal(t, "playing", m.To)
		assert.Equal(t, savepoint.V(2, 0, 0), m.Version)
		assert.Equal(t, savepoint.OriginSystem, m.Origin)
		assert.Empty(t, m.Key)
		assert.Equal(t, upcast.Value, m.Event.(*savepoint.Replaced[duel]).State)

		// Old events are returned in their current form.
		assert.Equal(t, laid{0, "7", "H"}, all[0].Event)
		assert.Equal(t, "laid", all[0].Name)
		assert.True(t, all[0].Upcast)
		assert.IsType(t, &savepoint.Unchanged[duel]{}, all[2].Event)
		assert.Equal(t, "noted", all[2].Name, "dropped, under the name it had")
		assert.False(t, all[5].Upcast)
		last, err = s.Load(ctx, "d")
		require.NoError(t, err)
	})

	// Replay to later points never crosses the migration: the old states and events may be
	// unreadable.
	broken := k2
	broken.Migrations = duelMigrations()
	for i := range broken.Migrations {
		if broken.Migrations[i].Up != nil {
			broken.Migrations[i].Up = func(savepoint.Doc) (savepoint.Doc, error) { panic("no replay gets here") }
		}
	}
	dbtest.Use(t, place, broken, func(s *savepoint.Store[duel]) {
		for i := range 2 {
			st, err := s.Load(ctx, "d")
			require.NoError(t, err)
			assert.Equal(t, last.Value, st.Value)
			at(t, s, 5)
			assert.Equal(t, last.Value, at(t, s, 7).Value)
			_, err = s.At(ctx, "d", savepoint.AtSeq(4))
			var me *savepoint.MigrationError
			require.ErrorAs(t, err, &me)
			assert.Equal(t, "d", me.ID)
			assert.Empty(t, s.DB().Quarantined())
			if i == 0 { // in the second round the snapshots are gone, too
				var drop []uint64
				for info, err := range s.Snapshots(ctx, "d", savepoint.SnapshotRange{}) {
					require.NoError(t, err)
					if !info.Base {
						drop = append(drop, info.Seq)
					}
				}
				for _, seq := range drop {
					_, err = s.DeleteSnapshot(ctx, "d", seq)
					require.NoError(t, err)
				}
			}
		}
	})

	// Earlier points are upcast from old snapshots and events, and marked.
	dbtest.Use(t, place, k2, func(s *savepoint.Store[duel]) {
		st := at(t, s, 4)
		assert.True(t, st.Upcast)
		assert.Equal(t, upcast.Value, st.Value)
		assert.Equal(t, upcast.Phase, st.Phase)
		assert.Equal(t, 7, at(t, s, 1).Value.Left)
		zero := at(t, s, 0)
		assert.True(t, zero.Upcast)
		assert.False(t, at(t, s, 5).Upcast)
		rep, err := s.Verify(ctx, "d")
		require.NoError(t, err)
		assert.True(t, rep.OK(), "%v", rep.Divergences)
		assert.Equal(t, 4, rep.Upcast)
		assert.Equal(t, 7, rep.Events)
	})
}

// TestMigration_InItsOwnStep checks that each machine's migration reaches the engine as a separate
// step before the write, even for an Update of several machines.
func TestMigration_InItsOwnStep(t *testing.T) {
	var steps []engine.Step
	e := faulty.New(faulty.KeepOpen(), recordSteps(&steps))
	place := dbtest.OnEngine(e)
	dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3); playV1(t, s, "e", 3) })
	dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
		ctx := t.Context()
		steps = nil
		_, err := s.Update(ctx, "d", func(m *savepoint.Machine[duel]) error {
			assert.True(t, m.Head().Upcast)
			assert.Equal(t, "playing", m.Head().Phase)
			return m.Append(laid{1, "8", "S"}, laid{0, "9", "H"})
		})
		require.NoError(t, err)
		require.Len(t, steps, 2)
		first, rest := steps[0].Writes[0], steps[1].Writes[0]
		assert.Equal(t, []int{4, 5, 1, 2}, []int{int(first.Expect), int(first.Seq), len(first.Events), len(first.Snapshots)})
		assert.Equal(t, []int{5, 7, 2, 0}, []int{int(rest.Expect), int(rest.Seq), len(rest.Events), len(rest.Snapshots)})

		steps = nil
		require.NoError(t, s.DB().Update(ctx, func(tx *savepoint.Tx) error {
			for _, id := range []string{"d", "e", "f"} {
				m, err := s.In(tx, id)
				if err != nil {
					return err
				}
				card := map[string]laid{"d": {1, "9", "S"}, "e": {1, "8", "S"}, "f": {0, "7", "H"}}[id]
				if err := m.Append(card); err != nil {
					return err
				}
			}
			return nil
		}))
		require.Len(t, steps, 2)
		assert.Len(t, steps[0].Writes, 1)
		assert.Len(t, steps[1].Writes, 3)
		st, err := s.Load(ctx, "e")
		require.NoError(t, err)
		assert.EqualValues(t, 6, st.Seq)
	})
}

// TestMigration_EveryWriteStoresItFirst makes each type of write the first one in a new version.
// The migrated state must be stored before the write, and the old state must be kept.
func TestMigration_EveryWriteStoresItFirst(t *testing.T) {
	writes := map[string]func(ctx context.Context, s *savepoint.Store[duel]) error{
		"append": func(ctx context.Context, s *savepoint.Store[duel]) error {
			_, err := s.Append(ctx, "d", laid{1, "8", "S"})
			return err
		},
		"go": func(ctx context.Context, s *savepoint.Store[duel]) error {
			return s.Go(ctx, "d", laid{1, "8", "S"}).Err()
		},
		"save": func(ctx context.Context, s *savepoint.Store[duel]) error {
			_, err := s.Save(ctx, "d", duel{Phase: "over"})
			return err
		},
		"delete":   func(ctx context.Context, s *savepoint.Store[duel]) error { _, err := s.Delete(ctx, "d"); return err },
		"snapshot": func(ctx context.Context, s *savepoint.Store[duel]) error { _, err := s.Snapshot(ctx, "d"); return err },
		"mark": func(ctx context.Context, s *savepoint.Store[duel]) error {
			_, err := s.Mark(ctx, "d", 2, errors.New("no"))
			return err
		},
	}
	for _, strategy := range dbtest.Strategies {
		for name, write := range writes {
			t.Run(strategy.String()+" "+name, func(t *testing.T) {
				place := dbtest.Somewhere(t)
				ctx := t.Context()
				dbtest.Use(t, place, duelKindV1(strategy), func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
				dbtest.Use(t, place, duelKind(strategy), func(s *savepoint.Store[duel]) {
					require.NoError(t, write(ctx, s))
					st, err := s.At(ctx, "d", savepoint.AtSeq(5))
					require.NoError(t, err)
					assert.False(t, st.Upcast)
					assert.Equal(t, 4, st.Value.Pot)
					assert.True(t, at(t, s, 4).Upcast, "the snapshot from before, or the records, are kept")
				})
				dbtest.Use(t, place, duelKind(strategy), func(s *savepoint.Store[duel]) {
					for info, err := range s.Snapshots(ctx, "d", savepoint.SnapshotRange{}) {
						require.NoError(t, err)
						assert.Equal(t, info.Seq >= 5, info.Version == savepoint.V(2, 0, 0), "snapshot %d", info.Seq)
					}
					_, err := s.Load(ctx, "d")
					if name == "delete" {
						require.ErrorIs(t, err, savepoint.ErrDeleted)
						return
					}
					require.NoError(t, err)
				})
			})
		}
	}
}

// TestMigration_SnapshotFromBeforeIsKept checks that the snapshot from before the migration
// survives the most aggressive pruning.
func TestMigration_SnapshotFromBeforeIsKept(t *testing.T) {
	place := dbtest.Somewhere(t)
	ctx := t.Context()
	k1, k2 := duelKindV1(savepoint.SnapshotOnly), duelKind(savepoint.SnapshotOnly)
	k1.Snapshot.Keep, k2.Snapshot.Keep, k2.Snapshot.MaxAge = 2, 2, time.Nanosecond
	dbtest.Use(t, place, k1, func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
	dbtest.Use(t, place, k2, func(s *savepoint.Store[duel]) {
		for i := range 6 {
			_, err := s.Save(ctx, "d", duel{Phase: "playing", Pot: i})
			require.NoError(t, err)
		}
		var seqs []uint64
		for info, err := range s.Snapshots(ctx, "d", savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			seqs = append(seqs, info.Seq)
		}
		assert.Equal(t, []uint64{4, 11}, seqs)
		assert.True(t, at(t, s, 4).Upcast)
	})
}

// TestMigration_FailedWrite fails the step that stores a migration. The machine stays at the old
// version, and the following writes store the migration once.
func TestMigration_FailedWrite(t *testing.T) {
	e := faulty.New(faulty.KeepOpen())
	place := dbtest.OnEngine(e)
	ctx := t.Context()
	dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
	dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
		e.Inject(faulty.NextCommit(func(faulty.Commit) error { return fmt.Errorf("%w: no space", engine.ErrNothingStored) }))
		_, err := s.Append(ctx, "d", laid{1, "8", "S"})
		require.ErrorContains(t, err, "no space")
		st, err := s.Load(ctx, "d")
		require.NoError(t, err)
		assert.True(t, st.Upcast)
		assert.EqualValues(t, 4, st.Seq)
		var acks []*savepoint.Ack
		for _, card := range []laid{{1, "8", "S"}, {0, "9", "H"}, {1, "9", "S"}} {
			acks = append(acks, s.Go(ctx, "d", card))
		}
		for i, a := range acks {
			h, err := a.Wait(ctx)
			require.NoError(t, err)
			assert.EqualValues(t, 6+i, h.Seq, "the migration is stored once")
		}
	})
}

// TestMigration_RecoverBeforeAnyWrite recovers a machine that has not been migrated yet. The
// restored state has the new version, so no separate migration is stored.
func TestMigration_RecoverBeforeAnyWrite(t *testing.T) {
	dbtest.OnEachPlace(t, func(t *testing.T, place dbtest.Place) {
		ctx := t.Context()
		dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
		dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
			rep, err := s.Recover(ctx, "d", savepoint.RecoverOptions{To: savepoint.AtSeq(2)})
			require.NoError(t, err)
			assert.EqualValues(t, 6, rep.Restored, "after the record of the migration")
			_, err = s.Append(ctx, "d", laid{0, "8", "H"})
			require.NoError(t, err)
		})
		dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
			st, err := s.Load(ctx, "d")
			require.NoError(t, err)
			assert.False(t, st.Upcast)
			assert.EqualValues(t, 7, st.Seq)
			assert.Equal(t, 5, st.Value.Left)
			rep, err := s.Verify(ctx, "d")
			require.NoError(t, err)
			assert.True(t, rep.OK(), "%v", rep.Divergences)
		})
	})
}

// TestMigration_ReadingAndClosingStoreNothing registers a newer version of a kind, reads and
// closes. Nothing is written, and no records are scanned for renamed or dropped events.
func TestMigration_ReadingAndClosingStoreNothing(t *testing.T) {
	var steps []engine.Step
	var logReads atomic.Int64
	e := faulty.New(faulty.KeepOpen(), recordSteps(&steps), faulty.AfterLoad(func(_ string, want engine.LoadRange) {
		if want.Events {
			logReads.Add(1)
		}
	}))
	place := dbtest.OnEngine(e)
	dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
	steps = nil
	logReads.Store(0)
	k := duelKind(0)
	k.Snapshot.OnClose = savepoint.On // Close snapshots each machine that has records after its latest snapshot
	dbtest.Use(t, place, k, func(s *savepoint.Store[duel]) {
		assert.Zero(t, logReads.Load(), "no records are read in search of renamed or dropped events")
		_, err := s.Load(t.Context(), "d")
		require.NoError(t, err)
	})
	assert.Empty(t, steps)
}

// TestMigration_DeletedMachineStartsFromNew appends to a machine that was deleted in version 1: it
// starts from New in version 2.
func TestMigration_DeletedMachineStartsFromNew(t *testing.T) {
	place := dbtest.Somewhere(t)
	ctx := t.Context()
	dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) {
		playV1(t, s, "d", 3)
		_, err := s.Delete(ctx, "d")
		require.NoError(t, err)
	})
	dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
		_, err := s.Append(ctx, "d", laid{0, "7", "H"})
		require.NoError(t, err)
		all := dbtest.Records(t, s, "d")
		assert.Equal(t, "created", all[5].Reason)
		assert.Len(t, all, 7)
	})
}

// TestMigration_FailsOrPanics makes each function of a migration fail and panic. The error is a
// MigrationError that names the machine and the versions. Nothing is quarantined or changed, and a
// fixed release can load the machine.
func TestMigration_FailsOrPanics(t *testing.T) {
	bad := map[string]func(k *savepoint.Kind[duel]){
		"fails": func(k *savepoint.Kind[duel]) {
			k.Migrations[0].Up = func(savepoint.Doc) (savepoint.Doc, error) { return nil, errors.New("no pot") }
		},
		"panics": func(k *savepoint.Kind[duel]) {
			k.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) { delete(d, "Hands"); panic("no pot") }
		},
		"nil": func(k *savepoint.Kind[duel]) {
			k.Migrations[0].Up = func(savepoint.Doc) (savepoint.Doc, error) { return nil, nil }
		},
		"event": func(k *savepoint.Kind[duel]) {
			k.Migrations[1].Up = func(savepoint.Doc) (savepoint.Doc, error) { return nil, errors.New("no pot") }
		},
		"apply": func(k *savepoint.Kind[duel]) {
			k.Migrations[1].Up = func(savepoint.Doc) (savepoint.Doc, error) { return savepoint.Doc{"Rank": "A"}, nil }
		},
		"invalid": func(k *savepoint.Kind[duel]) {
			k.Validate = func(*duel) error { return errors.New("no pot") }
		},
		"narrow": func(k *savepoint.Kind[duel]) {
			k.Migrations[0].Up = savepoint.StructMigration(func(o struct{ Phase string }) (duel, error) { return duel{}, nil })
		},
	}
	for name, change := range bad {
		t.Run(name, func(t *testing.T) {
			place := dbtest.Somewhere(t)
			ctx := t.Context()
			dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
			k := duelKind(0)
			change(&k)
			dbtest.Use(t, place, k, func(s *savepoint.Store[duel]) {
				for range 2 {
					for _, try := range []func() error{
						func() error { _, err := s.Load(ctx, "d"); return err },
						func() error { _, err := s.Append(ctx, "d", laid{1, "8", "S"}); return err },
						func() error { _, err := s.Recover(ctx, "d", savepoint.RecoverOptions{Partial: true}); return err },
					} {
						err := try()
						var me *savepoint.MigrationError
						require.ErrorAs(t, err, &me)
						assert.Equal(t, []any{"duel", "d", savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)}, []any{me.Kind, me.ID, me.From, me.To})
						assert.ErrorContains(t, err, `migrate duel "d"`)
						assert.ErrorContains(t, err, "from version 1.0.0 to 2.0.0")
						assert.NotErrorIs(t, err, savepoint.ErrCorrupt)
					}
				}
				assert.Empty(t, s.DB().Quarantined())
				for h, err := range s.List(ctx, savepoint.ListOptions{}) {
					require.NoError(t, err)
					assert.EqualValues(t, 4, h.Seq, "nothing changed")
				}
			})
			dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
				st, err := s.Load(ctx, "d")
				require.NoError(t, err)
				assert.Equal(t, 4, st.Value.Pot)
			})
		})
	}
}

// TestMigration_ClockJumpsBack sets the clock back a year around a migration. The latest state,
// AtTime and the state before the migration must be correct.
func TestMigration_ClockJumpsBack(t *testing.T) {
	place := dbtest.Somewhere(t)
	ctx := t.Context()
	c := dbtest.NewClock()
	o := savepoint.Options{Now: c.Now}
	dbtest.UseWith(t, place, o, duelKindV1(0), func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
	c.Turn(-365 * 24 * time.Hour)
	dbtest.UseWith(t, place, o, duelKind(0), func(s *savepoint.Store[duel]) {
		_, err := s.Append(ctx, "d", laid{1, "8", "S"})
		require.NoError(t, err)
		c.Turn(-time.Hour)
		_, err = s.Append(ctx, "d", laid{0, "9", "H"})
		require.NoError(t, err)
	})
	dbtest.UseWith(t, place, o, duelKind(0), func(s *savepoint.Store[duel]) {
		st, err := s.Load(ctx, "d")
		require.NoError(t, err)
		assert.Equal(t, 3, st.Value.Left)
		back, err := s.At(ctx, "d", savepoint.AtTime(c.Now().Add(time.Minute)))
		require.NoError(t, err)
		assert.EqualValues(t, 7, back.Seq)
		assert.True(t, at(t, s, 4).Upcast)
	})
}

// TestMigration_SameMajorNeedsNone raises the minor version: states are read as they are, and a
// migration may start at the new version.
func TestMigration_SameMajorNeedsNone(t *testing.T) {
	place := dbtest.Somewhere(t)
	ctx := t.Context()
	dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
	k := duelKindV1(0)
	k.Version = savepoint.V(1, 3, 0)
	dbtest.Use(t, place, k, func(s *savepoint.Store[duelV1]) {
		st, err := s.Load(ctx, "d")
		require.NoError(t, err)
		assert.False(t, st.Upcast, "within a major version nothing is newly required")
		h, err := s.Append(ctx, "d", playedV1{1, "8S"})
		require.NoError(t, err)
		assert.EqualValues(t, 5, h.Seq)
	})
	k2 := duelKind(0) // a state of 1.0.0 is readable as 1.3.0, so the path may start there
	for i := range k2.Migrations {
		k2.Migrations[i].From = savepoint.V(1, 3, 0)
	}
	dbtest.Use(t, place, k2, func(s *savepoint.Store[duel]) {
		st, err := s.Load(ctx, "d")
		require.NoError(t, err)
		assert.Equal(t, 4, st.Value.Left)
		assert.Equal(t, 4, st.Value.Pot)
	})
}

// TestMigration_NoPath checks that Register rejects a kind that is older than the stored data, or
// that has no migration path from it. Once the machines are migrated, only the history without a
// path is unreadable.
func TestMigration_NoPath(t *testing.T) {
	place := dbtest.Somewhere(t)
	ctx := t.Context()
	dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) { playV1(t, s, "d", 3) })
	register := func(change func(*savepoint.Kind[duel])) error {
		k := duelKind(0)
		change(&k)
		path, o := place(savepoint.Options{})
		db, err := savepoint.Open(path, o)
		require.NoError(t, err)
		defer db.Close()
		_, err = savepoint.Register(db, k)
		return err
	}
	err := register(func(k *savepoint.Kind[duel]) { k.Migrations = nil })
	var ke *savepoint.KindError
	require.ErrorAs(t, err, &ke)
	assert.ErrorContains(t, err, "version 1.0.0")
	err = register(func(k *savepoint.Kind[duel]) { k.Migrations = k.Migrations[:2] })
	require.ErrorAs(t, err, &ke, "the event noted would be lost")
	assert.ErrorContains(t, err, `1 record of event "noted"`)
	require.NoError(t, register(func(*savepoint.Kind[duel]) {}))
	dbtest.Use(t, place, duelKindV1(0), func(*savepoint.Store[duelV1]) {}) // a version that has written nothing does not lock out an older one

	dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
		_, err := s.Append(ctx, "d", laid{1, "8", "S"})
		require.NoError(t, err)
	})
	err = register(func(k *savepoint.Kind[duel]) { k.Version, k.Migrations = savepoint.V(1, 9, 0), nil })
	require.ErrorIs(t, err, savepoint.ErrNewer, "the database has a machine of version 2.0.0")
	k3 := duelKind(0) // without the old migrations the latest states are readable, but the history is not
	k3.Version, k3.Migrations = savepoint.V(2, 1, 0), nil
	k3.Events["played"], k3.Events["noted"] = moved2{}, &moved3{}
	dbtest.Use(t, place, k3, func(s *savepoint.Store[duel]) {
		_, err := s.Load(ctx, "d")
		require.NoError(t, err)
		_, err = s.At(ctx, "d", savepoint.AtSeq(3))
		require.ErrorIs(t, err, savepoint.ErrNoMigration)
		assert.NotErrorIs(t, err, savepoint.ErrCorrupt)
	})
}

// moved2 and moved3 replace events that the new kind would otherwise lose.
type moved2 struct{}

func (moved2) Apply(*duel, savepoint.Meta) error { return nil }

type moved3 struct{}

func (*moved3) Apply(*duel, savepoint.Meta) error { return nil }

// TestMigration_Check runs CheckMigration on correct migrations, and on ones that lose data, panic,
// are nondeterministic or lead nowhere.
func TestMigration_Check(t *testing.T) {
	full := savepoint.Doc{"Phase": "turn", "Turn": 1, "Hands": map[int64]any{0: []any{"7H"}, 1: []any{}}, "Opened": time.Unix(1e9, 5000).UTC(), "Stake": 1.5, "Big": uint64(1 << 63), "Mark": []byte{1}}
	list := duelMigrations()
	require.NoError(t, savepoint.CheckMigration(list[0], full))
	require.NoError(t, savepoint.CheckMigration(list[2], nil))
	require.NoError(t, savepoint.CheckMigration(list[1], savepoint.Doc{"Seat": 1, "Card": "7H"}))
	assert.Equal(t, 1, full["Turn"], "the document stays as it is")

	m := list[0]
	m.Down = func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	require.ErrorContains(t, savepoint.CheckMigration(m, full), "Up followed by Down does not restore the document: Left")
	m.Down = func(savepoint.Doc) (savepoint.Doc, error) { panic("down") }
	require.ErrorContains(t, savepoint.CheckMigration(m, full), "panic in Down")
	n := 0
	m.Up = func(d savepoint.Doc) (savepoint.Doc, error) { n++; d["n"] = n; return d, nil }
	require.ErrorContains(t, savepoint.CheckMigration(m, full), "not deterministic: n: 1 != 2")
	m.To = m.From
	require.ErrorContains(t, savepoint.CheckMigration(m, full), "From and To are equal")
}

// TestVersion_Compare checks that equal versions compare equal, whenever they were created.
func TestVersion_Compare(t *testing.T) {
	a, b := savepoint.V(1, 2, 3), savepoint.V(1, 10, 0)
	assert.Equal(t, a, savepoint.V(1, 2, 3), "equal versions are equal, whenever they were made")
	assert.Negative(t, a.Compare(b))
	assert.Positive(t, savepoint.V(2, 0, 0).Compare(b))
	assert.Zero(t, a.Compare(savepoint.V(1, 2, 3)))
	assert.Equal(t, "1.10.0", b.String())
	assert.Len(t, map[savepoint.Version]int{a: 1, savepoint.V(1, 2, 3): 2, b: 3}, 2)
}

// TestMigration_RegisterReportsAll registers kinds with invalid migration lists. A KindError must
// list every problem, both in single migrations and in the chain.
func TestMigration_RegisterReportsAll(t *testing.T) {
	v, up := savepoint.V, func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	cases := map[string]struct {
		list []savepoint.Migration
		want []string
	}{
		"twice":      {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0), Up: up}, {From: v(1, 0, 0), To: v(2, 0, 0), Up: up}}, []string{"migration 1.0.0 to 2.0.0 is listed twice"}},
		"event":      {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0), Event: "played", Drop: true}, {From: v(1, 0, 0), To: v(2, 0, 0), Event: "played", Up: up}}, []string{`of event "played" is listed twice`}},
		"gap":        {[]savepoint.Migration{{From: v(0, 1, 0), To: v(1, 0, 0), Up: up}}, []string{"migration 0.1.0 to 1.0.0 ends at 1.0.0, and no migration continues from there to 2.0.0"}},
		"circle":     {[]savepoint.Migration{{From: v(1, 0, 0), To: v(1, 1, 0), Up: up}, {From: v(1, 1, 0), To: v(2, 0, 0), Up: up}, {From: v(2, 0, 0), To: v(1, 0, 0), Up: up}}, []string{"migrations form a cycle: 1.0.0 to 1.1.0 to 2.0.0, and back through migration 2.0.0 to 1.0.0"}},
		"back":       {[]savepoint.Migration{{From: v(2, 0, 0), To: v(1, 0, 0), Up: up}}, []string{"goes to an older version: use Down for the reverse direction"}},
		"beyond":     {[]savepoint.Migration{{From: v(2, 0, 0), To: v(3, 0, 0), Up: up}}, []string{"goes beyond the kind's version 2.0.0"}},
		"nowhere":    {[]savepoint.Migration{{From: v(2, 0, 0), To: v(2, 0, 0), Up: up}, {To: v(2, 0, 0), Up: up}}, []string{"From and To are equal", "From or To is missing"}},
		"no up":      {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0)}}, []string{"it has no Up"}},
		"state":      {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0), Up: up, Rename: "x"}}, []string{"Rename and Drop apply only to events"}},
		"library":    {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0), Event: "_x", Up: up}, {From: v(1, 0, 0), To: v(2, 0, 0), Event: "x", Rename: "_x"}}, []string{"names that begin with _ are reserved"}},
		"down":       {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0), Event: "x", Down: up}}, []string{"an event migration cannot have a Down"}},
		"drop":       {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0), Event: "x", Drop: true, Rename: "y"}}, []string{"cannot have Up or Rename"}},
		"itself":     {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0), Event: "x", Rename: "x"}}, []string{"renamed to itself"}},
		"nothing":    {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0), Event: "x"}}, []string{"it changes nothing"}},
		"not listed": {[]savepoint.Migration{{From: v(1, 0, 0), To: v(2, 0, 0), Event: "played", Rename: "lain"}}, []string{`in version 2.0.0 the event is named "lain", which the kind does not list`}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			k := duelKind(0)
			k.Migrations = c.list
			_, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), k)
			var ke *savepoint.KindError
			require.ErrorAs(t, err, &ke)
			for _, want := range c.want {
				assert.Contains(t, strings.Join(ke.Problems, "\n"), want)
			}
			assert.Len(t, ke.Problems, max(len(c.want), map[string]int{"library": 2}[name]))
		})
	}
}

// TestMigration_ShortestPath takes the shortest path of migrations, and always the same one among
// equally short paths.
func TestMigration_ShortestPath(t *testing.T) {
	v := savepoint.V
	step := func(name string) func(savepoint.Doc) (savepoint.Doc, error) {
		return func(d savepoint.Doc) (savepoint.Doc, error) {
			way, _ := d["way"].(string)
			d["way"] = way + name
			return d, nil
		}
	}
	list := []savepoint.Migration{
		{From: v(1, 0, 0), To: v(2, 0, 0), Up: step("a")},
		{From: v(2, 0, 0), To: v(3, 0, 0), Up: step("b")},
		{From: v(3, 0, 0), To: v(4, 0, 0), Up: step("c")},
		{From: v(1, 0, 0), To: v(3, 0, 0), Up: step("d")},
		{From: v(2, 0, 0), To: v(4, 0, 0), Up: step("e")},
		{From: v(3, 2, 0), To: v(4, 0, 0), Up: step("f")},
	}
	kind := func(version savepoint.Version) savepoint.Kind[savepoint.Doc] {
		k := document.Kind("doc")
		k.Version = version
		return k
	}
	for from, want := range map[savepoint.Version]string{
		v(1, 0, 0): "ae", // it is as short as dc, and 2.0.0 is older than 3.0.0
		v(1, 5, 0): "",   // no migration starts there or later in major version 1
		v(2, 0, 0): "e",
		v(3, 0, 0): "c",
		v(3, 1, 0): "f",
		v(4, 0, 0): "",
	} {
		for range 3 {
			place := dbtest.Somewhere(t)
			dbtest.Use(t, place, kind(from), func(s *savepoint.Store[savepoint.Doc]) {
				_, err := s.Save(t.Context(), "x", savepoint.Doc{"way": ""})
				require.NoError(t, err)
			})
			k := kind(v(4, 1, 0))
			k.Migrations = list
			slices.Reverse(list)
			if from == v(1, 5, 0) {
				path, o := place(savepoint.Options{})
				_, err := savepoint.Register(dbtest.Open(t, path, o), k)
				require.ErrorContains(t, err, "1.5.0")
				continue
			}
			dbtest.Use(t, place, k, func(s *savepoint.Store[savepoint.Doc]) {
				st, err := s.Load(t.Context(), "x")
				require.NoError(t, err)
				assert.Equal(t, want, st.Value["way"], "from %s", from)
			})
		}
	}
}

// TestRevisions_MajorIsTheKinds checks that the major number in a revision's name comes from the
// kind's version.
func TestRevisions_MajorIsTheKinds(t *testing.T) {
	ctx := t.Context()
	place := dbtest.Somewhere(t)
	k := duelKindV1(savepoint.Versioned)
	k.Revisions = savepoint.SemanticRevisions
	dbtest.Use(t, place, k, func(s *savepoint.Store[duelV1]) {
		for range 2 {
			_, err := s.Save(ctx, "d", duelV1{Phase: "turn"})
			require.NoError(t, err)
		}
	})
	k2 := duelKind(savepoint.Versioned)
	k2.Revisions = savepoint.SemanticRevisions
	dbtest.Use(t, place, k2, func(s *savepoint.Store[duel]) {
		h, err := s.Save(ctx, "d", duel{Phase: "playing"})
		require.NoError(t, err)
		assert.Equal(t, "2.0.0", h.RevisionName)
		st, err := s.At(ctx, "d", savepoint.AtRevisionName("1.0.1"))
		require.NoError(t, err)
		assert.True(t, st.Upcast)
		assert.Equal(t, "playing", st.Phase)
	})
}

// recordSteps appends the steps of each commit to *steps.
func recordSteps(steps *[]engine.Step) faulty.Fault {
	return faulty.Fault{Commit: func(c faulty.Commit) error {
		for _, s := range c.Steps {
			*steps = append(*steps, engine.Step{Writes: slices.Clone(s.Writes)})
		}
		return c.Run()
	}}
}
