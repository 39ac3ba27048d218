//go:build slow

package kinds_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestMigrate_RestoreAfterACrash plays with an old release that crashes or closes. The new release
// migrates, lazily or in bulk, continues to play, optionally compacts, and rolls back without a
// Down. The old release must then see exactly the state that it had when it ended, whatever
// snapshots existed. Moves made in the new version are only discarded if that is allowed.
func TestMigrate_RestoreAfterACrash(t *testing.T) {
	t.Parallel()
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	for _, st := range dbtest.Strategies {
		for _, way := range []string{"crash", "close"} {
			for _, lazy := range []bool{true, false} {
				t.Run(fmt.Sprint(st, " ", way, " lazy ", lazy), func(t *testing.T) {
					long.Sample(t, lazy == (way == "crash") && st == savepoint.Hybrid)
					restoreAfter(t, rng, st, way == "crash", lazy)
				})
			}
		}
	}
}

// restoreAfter runs one variant of TestMigrate_RestoreAfterACrash.
func restoreAfter(t *testing.T, rng *rand.Rand, st savepoint.Strategy, crash, lazy bool) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	file := func(o savepoint.Options) (string, *savepoint.Options) { return path, &o }
	var before savepoint.State[raceV1]
	dbtest.Use(t, file, raceKindV1(st), func(s *savepoint.Store[raceV1]) {
		for i := range 1 + rng.IntN(130) {
			_, err := s.Append(ctx, "r", lapV1{i * i}, savepoint.By("ann"))
			require.NoError(t, err)
			if rng.IntN(40) == 0 {
				_, err := s.Save(ctx, "r", raceV1{Laps: []int{7}})
				require.NoError(t, err)
			}
		}
		var err error
		before, err = s.Load(ctx, "r")
		require.NoError(t, err)
		if crash {
			path = dbfile.Copied(t, path) // as a kill leaves it
		}
	})
	moves := rng.IntN(4)
	if lazy {
		moves++
	}
	dbtest.Use(t, file, raceKind(st), func(s *savepoint.Store[race]) {
		if !lazy {
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{})
			require.NoError(t, err)
			require.Equal(t, 1, rep.Migrated)
		}
		for i := range moves {
			_, err := s.Append(ctx, "r", lap{i})
			require.NoError(t, err)
		}
		if st != savepoint.SnapshotOnly && rng.IntN(2) == 0 {
			_, err := s.Compact(ctx, "r", savepoint.Latest())
			require.NoError(t, err)
		}
		back := savepoint.MigrateOptions{To: v1, Restore: true}
		if moves > 0 {
			rep, err := s.Migrate(ctx, back)
			require.Error(t, err, "the machine is still of the newer version")
			var loss *savepoint.LossError
			require.ErrorAs(t, errors.Join(rep.Failed...), &loss)
			assert.Equal(t, []any{"r", before.Seq + 1}, []any{loss.ID, loss.From})
			back.TakeBack = true
		}
		rep, err := s.Migrate(ctx, back)
		require.NoError(t, err)
		require.Len(t, rep.Changes, 1, "%v", rep.Failed)
		assert.Equal(t, before.Seq, rep.Changes[0].Restored)
		assert.Equal(t, moves > 0, rep.Changes[0].TakenBack > 0)
	})
	for range 2 {
		dbtest.Use(t, file, raceKindV1(st), func(s *savepoint.Store[raceV1]) {
			now, err := s.Load(ctx, "r")
			require.NoError(t, err)
			require.Equal(t, before.Value, now.Value)
			before.Value.Laps = append(before.Value.Laps, 1)
			h, err := s.Append(ctx, "r", lapV1{1}, savepoint.By("bob"))
			require.NoError(t, err)
			before.Value.Last = fmt.Sprint("bob", h.Seq, h.Updated.UnixMicro())
			v, err := s.Verify(ctx, "r")
			require.NoError(t, err)
			assert.True(t, v.OK(), "%v", v.Divergences)
		})
	}
}

// TestMigrate_RestoreWithNewMachines rolls back to a version that some machines never had. Restore
// skips and reports them, or deletes them if TakeBack is set. Machines that are already deleted do
// not count. The old release can register, sees them as deleted and can recreate them. The new one
// can restore them with all their records.
func TestMigrate_RestoreWithNewMachines(t *testing.T) {
	t.Parallel()
	for _, st := range dbtest.Strategies {
		t.Run(st.String(), func(t *testing.T) {
			long.Sample(t, st == savepoint.Hybrid)
			dbtest.OnEachPlace(t, func(t *testing.T, at dbtest.Place) { restoreWithNew(t, at, st) })
		})
	}
}

// restoreWithNew is TestMigrate_RestoreWithNewMachines for one place and strategy.
func restoreWithNew(t *testing.T, at dbtest.Place, st savepoint.Strategy) {
	ctx, created := t.Context(), []string{"again", "back", "compacted"}
	dbtest.Use(t, at, raceKindV1(st), func(s *savepoint.Store[raceV1]) {
		_, err := s.Append(ctx, "old", lapV1{1})
		require.NoError(t, err)
	})
	dbtest.Use(t, at, raceKind(st), func(s *savepoint.Store[race]) {
		for _, id := range append(created, "gone") {
			for i := range 3 {
				_, err := s.Append(ctx, id, lap{i})
				require.NoError(t, err)
			}
		}
		_, err := s.Delete(ctx, "gone")
		require.NoError(t, err)
		if st != savepoint.SnapshotOnly {
			_, err = s.Compact(ctx, "compacted", savepoint.Latest())
			require.NoError(t, err)
		}
		back := savepoint.MigrateOptions{To: v1, Restore: true}
		rep, err := s.Migrate(ctx, back)
		dbtest.AssertError(t, err, nil, "3 machines still have a version newer than")
		require.Len(t, rep.Failed, 3)
		for _, err := range rep.Failed {
			var loss *savepoint.LossError
			require.ErrorAs(t, err, &loss)
			assert.Equal(t, []any{uint64(1), uint64(3), 3}, []any{loss.From, loss.To, loss.Records})
			dbtest.AssertError(t, err, nil, "no state of version 1.0.0", "deleted", "TakeBack")
		}
		back.TakeBack = true
		for _, back.DryRun = range []bool{true, false} {
			rep, err = s.Migrate(ctx, back)
			require.NoError(t, err)
			assert.Equal(t, 3, rep.Migrated, "%v", rep.Failed)
			require.Len(t, rep.Changes, 3)
			for i, c := range rep.Changes {
				assert.Equal(t, savepoint.MachineChange{ID: created[i], Seq: 3, From: v2, To: v1, TakenBack: 3, Deleted: true}, c)
			}
		}
		rep, err = s.Migrate(ctx, back)
		require.NoError(t, err)
		assert.Zero(t, rep.Machines)
	})
	for life := range 2 {
		dbtest.Use(t, at, raceKindV1(st), func(s *savepoint.Store[raceV1]) {
			for _, id := range append(created, "gone") {
				if id == "again" && life > 0 {
					continue
				}
				_, err := s.Load(ctx, id)
				require.ErrorIs(t, err, savepoint.ErrDeleted)
			}
			status, err := s.MigrationStatus(ctx)
			require.NoError(t, err)
			assert.True(t, status.Done())
			all, err := s.DB().RecoverAll(ctx, savepoint.RecoverAllOptions{})
			require.NoError(t, err)
			assert.Empty(t, all.Failed)
			require.NoError(t, bridge.Of(s.DB()).VerifyAll(ctx))
			h, err := s.Append(ctx, "again", lapV1{9})
			require.NoError(t, err)
			now, err := s.Load(ctx, "again")
			require.NoError(t, err)
			assert.Equal(t, life+1, len(now.Value.Laps))
			assert.Equal(t, h.Seq, now.Seq)
			if st != savepoint.SnapshotOnly {
				v, err := s.Verify(ctx, "again")
				require.NoError(t, err)
				assert.Empty(t, v.Divergences)
			}
		})
	}
	dbtest.Use(t, at, raceKind(st), func(s *savepoint.Store[race]) {
		for _, id := range []string{"back", "compacted", "gone"} {
			if id == "gone" && st == savepoint.SnapshotOnly { // a Delete keeps only its own snapshot
				continue
			}
			_, err := s.Recover(ctx, id, savepoint.RecoverOptions{To: savepoint.AtSeq(3)})
			require.NoError(t, err)
			now, err := s.Load(ctx, id)
			require.NoError(t, err)
			assert.Equal(t, race{Sum: 3, Count: 3}, now.Value)
		}
		now, err := s.Load(ctx, "again")
		require.NoError(t, err)
		assert.Equal(t, race{Sum: 18, Count: 2}, now.Value)
	})
}

// TestMigrate_RestoreASecondLife rolls back a machine that the old version deleted and the new one
// recreated. It is deleted, and its state from before the first deletion does not return.
func TestMigrate_RestoreASecondLife(t *testing.T) {
	for _, st := range dbtest.Strategies {
		t.Run(st.String(), func(t *testing.T) {
			at, ctx := dbtest.Somewhere(t), t.Context()
			dbtest.Use(t, at, raceKindV1(st), func(s *savepoint.Store[raceV1]) {
				_, err := s.Append(ctx, "a", lapV1{1})
				require.NoError(t, err)
				_, err = s.Delete(ctx, "a")
				require.NoError(t, err)
			})
			dbtest.Use(t, at, raceKind(st), func(s *savepoint.Store[race]) {
				_, err := s.Append(ctx, "a", lap{2})
				require.NoError(t, err)
				back := savepoint.MigrateOptions{To: v1, Restore: true}
				rep, err := s.Migrate(ctx, back)
				require.Error(t, err)
				var loss *savepoint.LossError
				require.ErrorAs(t, errors.Join(rep.Failed...), &loss)
				back.TakeBack = true
				rep, err = s.Migrate(ctx, back)
				require.NoError(t, err)
				require.Len(t, rep.Changes, 1)
				assert.Equal(t, []any{uint64(2), true}, []any{rep.Changes[0].Restored, rep.Changes[0].Deleted})
			})
			dbtest.Use(t, at, raceKindV1(st), func(s *savepoint.Store[raceV1]) {
				_, err := s.Load(ctx, "a")
				require.ErrorIs(t, err, savepoint.ErrDeleted)
			})
		})
	}
}

// A write by Go may stay in memory under SnapshotOnly, but must not lose the snapshot that keeps a
// deletion for Restore.
func TestMigrate_RestoreASecondLifeBegunByGo(t *testing.T) {
	at, ctx := dbtest.Somewhere(t), t.Context()
	dbtest.Use(t, at, raceKindV1(savepoint.EventSourced), func(s *savepoint.Store[raceV1]) {
		dbtest.AppendAll(t, s, "a", lapV1{1})
		dbtest.Must(t)(s.Snapshot(ctx, "a"))
		dbtest.Must(t)(s.Delete(ctx, "a"))
	})
	k := raceKind(savepoint.SnapshotOnly)
	k.Snapshot.Events = 0
	dbtest.Use(t, at, k, func(s *savepoint.Store[race]) {
		s.Go(ctx, "a", lap{2})
		require.EqualValues(t, 2, dbtest.Load(t, s, "a").Value.Sum)
		dbtest.Must(t)(s.Migrate(ctx, savepoint.MigrateOptions{To: v1, Restore: true, TakeBack: true}))
	})
	dbtest.Use(t, at, raceKindV1(savepoint.SnapshotOnly), func(s *savepoint.Store[raceV1]) {
		st, err := s.Load(ctx, "a")
		require.ErrorIs(t, err, savepoint.ErrDeleted, "%+v", st.Value)
	})
}

// TestMigrate_RestoreDamaged corrupts the only state that a machine had in the old version. Restore
// must not mistake it for a new machine.
func TestMigrate_RestoreDamaged(t *testing.T) {
	path, ctx := filepath.Join(t.TempDir(), "game.db"), t.Context()
	file := func(o savepoint.Options) (string, *savepoint.Options) { return path, &o }
	old, k := raceKindV1(savepoint.SnapshotOnly), raceKind(savepoint.SnapshotOnly)
	old.Name, k.Name = "ledger", "ledger" // spoil expects this name
	dbtest.Use(t, file, old, func(s *savepoint.Store[raceV1]) {
		_, err := s.Append(ctx, "a", lapV1{1})
		require.NoError(t, err)
	})
	dbtest.Use(t, file, k, func(s *savepoint.Store[race]) {
		_, err := s.Append(ctx, "a", lap{2})
		require.NoError(t, err)
	})
	dbfile.CorruptValues(t, path, "snapshots", "a", 1)
	dbtest.Use(t, file, k, func(s *savepoint.Store[race]) {
		rep, err := s.Migrate(ctx, savepoint.MigrateOptions{To: v1, Restore: true, TakeBack: true})
		require.Error(t, err)
		require.Len(t, rep.Failed, 1)
		require.ErrorIs(t, rep.Failed[0], savepoint.ErrCorrupt)
		now, err := s.Load(ctx, "a")
		require.NoError(t, err)
		assert.Equal(t, race{Sum: 3, Count: 2}, now.Value)
	})
}

// TestMigrate_RestorePastAVersion migrates a machine across two versions at once, and restores it
// for the release in between. It gets the oldest version's state, which that release can read.
func TestMigrate_RestorePastAVersion(t *testing.T) {
	type first struct{ A int }
	type second struct{ B int }
	type third struct{ C int }
	rename := func(from, to savepoint.Version, before, after string) []savepoint.Migration {
		move := func(d savepoint.Doc) (savepoint.Doc, error) { return savepoint.Doc{after: d[before]}, nil }
		return []savepoint.Migration{{From: from, To: to, Up: move}, {From: from, To: to, Event: "given", Up: func(d savepoint.Doc) (savepoint.Doc, error) {
			for _, side := range []string{"To", "Was"} {
				d[side] = map[string]any{after: d[side].(map[string]any)[before]}
			}
			return d, nil
		}}}
	}
	for _, st := range dbtest.Strategies {
		t.Run(st.String(), func(t *testing.T) {
			at, ctx, v3 := dbtest.Somewhere(t), t.Context(), savepoint.V(3, 0, 0)
			k1, k2, k3 := givenKind[first](v1), givenKind[second](v2), givenKind[third](v3)
			k1.Strategy, k2.Strategy, k3.Strategy = st, st, st
			k2.Migrations = rename(v1, v2, "A", "B")
			k3.Migrations = append(rename(v2, v3, "B", "C"), k2.Migrations...)
			dbtest.Use(t, at, k1, func(s *savepoint.Store[first]) {
				for i := range 3 {
					_, err := s.Append(ctx, "a", given[first]{To: first{i}})
					require.NoError(t, err)
				}
			})
			dbtest.Use(t, at, k3, func(s *savepoint.Store[third]) {
				_, err := s.Migrate(ctx, savepoint.MigrateOptions{})
				require.NoError(t, err)
				rep, err := s.Migrate(ctx, savepoint.MigrateOptions{To: v2, Restore: true})
				require.NoError(t, err)
				assert.Equal(t, 1, rep.Migrated, "%v", rep.Failed)
				now, err := s.Load(ctx, "a")
				require.NoError(t, err)
				assert.Equal(t, third{2}, now.Value)
			})
			dbtest.Use(t, at, k2, func(s *savepoint.Store[second]) {
				now, err := s.Load(ctx, "a")
				require.NoError(t, err)
				assert.Equal(t, second{2}, now.Value)
				_, err = s.Append(ctx, "a", given[second]{To: second{7}})
				require.NoError(t, err)
			})
		})
	}
}
