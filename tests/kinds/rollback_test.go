//go:build slow

package kinds_test

import (
	"compress/gzip"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
)

var (
	rollBack = savepoint.MigrateOptions{To: hoard.V1}
	takeBack = savepoint.MigrateOptions{To: hoard.V1, Restore: true, TakeBack: true}
)

// underStrategies runs fn under each strategy, or under each that keeps events.
func underStrategies(t *testing.T, snapshotOnly bool, fn func(t *testing.T, path string, o savepoint.Options)) {
	all := []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned}
	if snapshotOnly {
		all = append(all, savepoint.SnapshotOnly)
	}
	for _, strategy := range all {
		t.Run(strategy.String(), func(t *testing.T) { fn(t, dbtest.NewPath(t), savepoint.Options{Strategy: strategy}) })
	}
}

func migrateHoards(t *testing.T, s hoard.With2, o savepoint.MigrateOptions) {
	t.Helper()
	rep, err := s.Migrate(t.Context(), o)
	require.NoError(t, err)
	require.Empty(t, rep.Failed)
}

func idsInPhase[S any](t *testing.T, s *savepoint.Store[S], phase string) (ids []string) {
	t.Helper()
	for h, err := range s.List(t.Context(), savepoint.ListOptions{Phase: phase}) {
		require.NoError(t, err)
		ids = append(ids, h.ID)
	}
	return ids
}

func revertHoard[S any](t *testing.T, s *savepoint.Store[S], p savepoint.Point) error {
	_, err := s.Update(t.Context(), "a", func(m *savepoint.Machine[S]) error { return m.RevertTo(p) })
	return err
}

// A deleted machine stays deleted through migrations and rollbacks. It keeps its idempotency keys
// for a recovery, and its ID can be reused.
func TestMigrate_DeletedMachine(t *testing.T) {
	ctx := t.Context()
	underStrategies(t, true, func(t *testing.T, path string, o savepoint.Options) {
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
			for _, id := range []string{"a", "b", "c", "d"} {
				dbtest.Must(t)(s.Append(ctx, id, hoard.Dug{N: 5}, savepoint.Key("payment")))
				dbtest.Must(t)(s.Delete(ctx, id))
			}
		})
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) { migrateHoards(t, s, savepoint.MigrateOptions{}) })
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
			_, err := s.Load(ctx, "a")
			require.ErrorIs(t, err, savepoint.ErrDeleted)
			dbtest.Must(t)(s.Recover(ctx, "a", savepoint.RecoverOptions{To: savepoint.AtSeq(1)}))
			dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug2{N: 5}, savepoint.Key("payment")))
			assert.Equal(t, 5, dbtest.Load(t, s, "a").Value.Coins, "the key is remembered")
			dbtest.Must(t)(s.Append(ctx, "b", hoard.Dug2{N: 7}, savepoint.Key("payment")))
			assert.Equal(t, 7, dbtest.Load(t, s, "b").Value.Coins, "a new life has new keys")
			migrateHoards(t, s, rollBack)
		})
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
			_, err := s.Load(ctx, "c")
			require.ErrorIs(t, err, savepoint.ErrDeleted)
			dbtest.Must(t)(s.Recover(ctx, "c", savepoint.RecoverOptions{To: savepoint.AtSeq(1)}))
			dbtest.Must(t)(s.Append(ctx, "c", hoard.Dug{N: 5}, savepoint.Key("payment")))
			assert.Equal(t, 5, dbtest.Load(t, s, "c").Value.Gold)
			dbtest.Must(t)(s.Append(ctx, "d", hoard.Dug{N: 7}))
			assert.Equal(t, 7, dbtest.Load(t, s, "d").Value.Gold)
		})
	})
}

// Maintenance that adds no record must leave a machine readable by the version that wrote it.
func TestRollback_AfterMaintenance(t *testing.T) {
	ctx := t.Context()
	underStrategies(t, false, func(t *testing.T, path string, o savepoint.Options) {
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) { hoard.WriteSecret(t, s, 3) })
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
			dbtest.Must(t)(s.Rebuild(ctx, "a", savepoint.RebuildOptions{}))
			dbtest.Must(t)(s.Compact(ctx, "a", savepoint.AtSeq(2)))
			for info, err := range s.Snapshots(ctx, "a", savepoint.SnapshotRange{}) {
				require.NoError(t, err)
				assert.Equal(t, hoard.V1, info.Version)
			}
			migrateHoards(t, s, rollBack)
		})
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) { assert.Equal(t, 3, dbtest.Load(t, s, "a").Value.Gold) })
	})
}

func TestRollback_UndoSkipsWhatWasTakenBack(t *testing.T) {
	ctx := t.Context()
	underStrategies(t, false, func(t *testing.T, path string, o savepoint.Options) {
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
			for _, n := range []int{1, 2, 4} {
				dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug{N: n}))
			}
			require.NoError(t, revertHoard(t, s, savepoint.BeforeLast()))
		})
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
			dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug2{N: 100}))
			dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug2{N: 200}))
			require.NoError(t, revertHoard(t, s, savepoint.BeforeLast()))
			migrateHoards(t, s, takeBack)
		})
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
			at := dbtest.Succeeds[savepoint.State[hoard.State]](t)
			assert.Equal(t, 1, at(s.At(ctx, "a", savepoint.BeforeLast())).Value.Gold)
			assert.Equal(t, 7, at(s.At(ctx, "a", savepoint.BeforeUndo())).Value.Gold, "the older version's undo can be redone")
		})
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
			for _, want := range []int{1, 0} {
				require.NoError(t, revertHoard(t, s, savepoint.BeforeLast()))
				assert.Equal(t, want, dbtest.Load(t, s, "a").Value.Coins)
			}
		})
	})
}

func TestRollback_RenamedPhases(t *testing.T) {
	ctx := t.Context()
	underStrategies(t, true, func(t *testing.T, path string, o savepoint.Options) {
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
			dbtest.Must(t)(s.Append(ctx, "same", hoard.Dug{N: 1}))
			dbtest.Must(t)(s.Append(ctx, "moved", hoard.Dug{N: 1}))
		})
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
			dbtest.Must(t)(s.Fork(ctx, "same", savepoint.Latest(), "fork"))
			for info, err := range s.Snapshots(ctx, "fork", savepoint.SnapshotRange{}) {
				require.NoError(t, err)
				assert.Equal(t, "lobby", info.Phase)
			}
			dbtest.Must(t)(s.Append(ctx, "same", hoard.Dug2{N: 1}))
			dbtest.Must(t)(s.Append(ctx, "moved", hoard.Dug2{N: hoard.Full}))
			dbtest.Must(t)(s.Append(ctx, "new", hoard.Dug2{N: 1}))
			migrateHoards(t, s, rollBack)
			stored := dbtest.Succeeds[[]savepoint.KindInfo](t)(s.DB().Kinds(ctx))[0].Phases
			assert.EqualValues(t, 1, stored["open"], "the name that the older version stored is used again")
		})
		readOnly := o
		readOnly.ReadOnly = true
		dbtest.WithKind(t, path, readOnly, hoard.Kind(), func(s hoard.With) {
			assert.Equal(t, "over", dbtest.Load(t, s, "moved").Phase)
			assert.Equal(t, "over", dbtest.Succeeds[savepoint.State[hoard.State]](t)(s.At(ctx, "moved", savepoint.Latest())).Phase)
		})
		for range 2 {
			dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
				assert.Equal(t, []string{"fork", "new", "same"}, idsInPhase(t, s, "open"))
				assert.Equal(t, []string{"moved"}, idsInPhase(t, s, "over"))
				kinds := dbtest.Succeeds[[]savepoint.KindInfo](t)(s.DB().Kinds(ctx))
				assert.Equal(t, map[string]int64{"open": 3, "over": 1}, kinds[0].Phases)
			})
		}
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
			if o.Strategy != savepoint.SnapshotOnly {
				dbtest.Load(t, s, "new")
				dbtest.Must(t)(s.Compact(ctx, "new", savepoint.Latest()))
			}
			dbtest.Must(t)(s.Append(ctx, "new", hoard.Dug{N: 1}))
		})
	})
}

// The older version cannot read the records of the newer one, but its retention must still work.
func TestRollback_Retention(t *testing.T) {
	ctx := t.Context()
	underStrategies(t, false, func(t *testing.T, path string, o savepoint.Options) {
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) { hoard.WriteSecret(t, s, 2) })
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
			for range 3 {
				dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug2{N: 1}))
				dbtest.Must(t)(s.Snapshot(ctx, "a"))
			}
			migrateHoards(t, s, rollBack)
		})
		o.Retention.MaxRecords = 3
		for gold := 5; gold < 10; gold++ {
			dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
				rep, err := s.DB().Retain(ctx)
				require.NoError(t, err)
				assert.Empty(t, rep.Failed)
			})
			dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
				assert.Equal(t, gold, dbtest.Load(t, s, "a").Value.Gold)
				dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug{N: 1}))
			})
		}
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) { assert.Equal(t, 4, dbtest.CountRecords(t, s, "a")) })
	})
}

// Release 0.2.0 wrote these files with the hoard game, and could not use them properly itself.
func TestRollback_FilesOfRelease020(t *testing.T) {
	ctx := t.Context()
	unpacked := func(t *testing.T, name string) string {
		f, err := os.Open("../../testdata/compat/v0.2.0-" + name + ".db.gz")
		require.NoError(t, err)
		defer f.Close()
		path := dbtest.NewPath(t)
		b := dbtest.Succeeds[[]byte](t)(io.ReadAll(dbtest.Succeeds[*gzip.Reader](t)(gzip.NewReader(f))))
		require.NoError(t, os.WriteFile(path, b, 0o600))
		return path
	}
	// Under SnapshotOnly, version 1 appended 5 gold to "a" and deleted it. Version 2 ran Migrate.
	t.Run("deleted", func(t *testing.T) {
		dbtest.WithKind(t, unpacked(t, "deleted"), savepoint.Options{Strategy: savepoint.SnapshotOnly}, hoard.Kind2(), func(s hoard.With2) {
			_, err := s.Load(ctx, "a")
			require.ErrorIs(t, err, savepoint.ErrDeleted)
			dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug2{N: 1}))
			assert.Equal(t, 1, dbtest.Load(t, s, "a").Value.Coins)
		})
	})
	// Version 1 appended 1 and 2 gold to "a" and to "rebuilt". Version 2 ran Rebuild on "rebuilt",
	// appended 100 to "a", and rolled back with Restore and TakeBack.
	t.Run("rollback", func(t *testing.T) {
		path, o := unpacked(t, "rollback"), savepoint.Options{}
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
			assert.Equal(t, []string{"a", "rebuilt"}, idsInPhase(t, s, "open"))
			assert.Equal(t, 3, dbtest.Load(t, s, "rebuilt").Value.Gold)
			assert.Equal(t, 1, dbtest.Succeeds[savepoint.State[hoard.State]](t)(s.At(ctx, "a", savepoint.BeforeLast())).Value.Gold)
		})
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
			dbtest.Must(t)(s.Append(ctx, "rebuilt", hoard.Dug2{N: 100}))
			migrateHoards(t, s, takeBack)
		})
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) { assert.Equal(t, 3, dbtest.Load(t, s, "rebuilt").Value.Gold) })
	})
}

func TestRollback_KeepsTagsOfADeletedMachine(t *testing.T) {
	ctx := t.Context()
	s := dbtest.OpenKind(t, dbtest.NewPath(t), savepoint.Options{Strategy: savepoint.SnapshotOnly}, hoard.Kind2())
	dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug2{N: 1}))
	dbtest.Must(t)(s.Snapshot(ctx, "a", savepoint.Tag("kept")))
	migrateHoards(t, s, takeBack)
	var tags []string
	for info, err := range s.Snapshots(ctx, "a", savepoint.SnapshotRange{}) {
		require.NoError(t, err)
		tags = append(tags, info.Tags...)
	}
	assert.Equal(t, []string{"kept", "rollback"}, tags)
}

func TestRollback_ToADeletionThatWasCompacted(t *testing.T) {
	ctx := t.Context()
	underStrategies(t, false, func(t *testing.T, path string, o savepoint.Options) {
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
			hoard.WriteSecret(t, s, 1)
			dbtest.Must(t)(s.Delete(ctx, "a"))
		})
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
			dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug2{N: 1}))
			dbtest.Must(t)(s.Compact(ctx, "a", savepoint.Latest()))
			migrateHoards(t, s, takeBack)
		})
		dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
			_, err := s.Load(ctx, "a")
			require.ErrorIs(t, err, savepoint.ErrDeleted)
		})
	})
}

// The older version cannot read a machine that the newer one created and the rollback deleted, so
// its compaction must not make up a state for it.
func TestRollback_CompactionOfADeletedMachine(t *testing.T) {
	ctx, path, o := t.Context(), dbtest.NewPath(t), savepoint.Options{}
	dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
		dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug2{N: 5}))
		migrateHoards(t, s, takeBack)
	})
	dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) { dbtest.Must(t)(s.Compact(ctx, "a", savepoint.Latest())) })
	dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
		dbtest.Must(t)(s.Recover(ctx, "a", savepoint.RecoverOptions{To: savepoint.AtSeq(1)}))
		assert.Equal(t, 5, dbtest.Load(t, s, "a").Value.Coins)
	})
}

// A client retries a Delete after the rollback, when another game has taken the ID.
func TestRollback_RemembersTheKeyOfADelete(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		ctx, path, o := t.Context(), dbtest.NewPath(t), savepoint.Options{}
		dbtest.WithKind(t, path, o, hoard.Kind2(), func(s hoard.With2) {
			dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug2{N: 5}, savepoint.Key("move")))
			if snapshot {
				dbtest.Must(t)(s.Snapshot(ctx, "a"))
			}
			dbtest.Must(t)(s.Delete(ctx, "a", savepoint.Key("delete")))
			migrateHoards(t, s, takeBack)
		})
		for range 2 { // The second time, the new game has been loaded from the file.
			dbtest.WithKind(t, path, o, hoard.Kind(), func(s hoard.With) {
				dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug{N: 1}, savepoint.Key("move")))
				head, err := s.Delete(ctx, "a", savepoint.Key("delete"))
				require.NoError(t, err)
				assert.True(t, head.Repeated)
				assert.EqualValues(t, 2, head.Seq)
				assert.False(t, dbtest.Load(t, s, "a").Deleted)
			})
		}
	}
}
