//go:build slow

package rollback_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// Nobody plays, so whatever the upkeep, canceling returns the game's values or names the game.
func TestUpkeep_Random(t *testing.T) {
	for seed := range long.Seeds(t, long.N(t, 30, 20_000)) {
		synctest.Test(t, func(t *testing.T) { randomUpkeep(t, seed) })
	}
}

func randomUpkeep(t *testing.T, seed uint64) {
	ctx, rng, store := t.Context(), rand.New(rand.NewPCG(seed, 1)), memory.New()
	strategy := dbtest.Strategies[rng.IntN(len(dbtest.Strategies))]
	var log strings.Builder
	o := sp.Options{Shared: rng.IntN(2) == 0, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	if rng.IntN(2) == 0 {
		o.Archive = archive.Dir(t.TempDir())
	}
	steps := []string{fmt.Sprint(strategy, " shared=", o.Shared, " archive=", o.Archive != nil)}
	server := func() *sp.DB {
		o := o
		o.Engine = store.Share()
		db := must(sp.Open("shared", &o))
		t.Cleanup(func() { db.Close() })
		return db
	}
	k, want := thirdKind(strategy), richest
	if rng.IntN(2) == 0 {
		k.Snapshot = sp.SnapshotPolicy{Events: 1, Keep: 1}
		steps = append(steps, "keep1")
	}
	from := rng.IntN(4)
	steps = append(steps, fmt.Sprint("from", from))
	if from <= 1 {
		s := must(sp.Register(server(), firstKind(strategy)))
		must(s.Save(ctx, "g", goldPurse{1}))
		require.NoError(t, s.DB().Close())
	}
	if from == 1 || from == 2 {
		s := must(sp.Register(server(), lossyKind(strategy)))
		must(s.Save(ctx, "g", rich))
		must(s.Append(ctx, "g", idleMove[widerPurse]{}))
		require.NoError(t, s.DB().Close())
		want.Gems = 0
	}
	games := must(sp.Register(server(), k))
	if from == 0 || from == 3 || rng.IntN(2) == 0 {
		must(games.Save(ctx, "g", richest))
		want = richest
		steps = append(steps, "save")
	}
	for range 3 {
		for range 1 + rng.IntN(7) {
			time.Sleep(time.Second)
			var name string
			var err error
			switch rng.IntN(10) {
			case 0, 1:
				name = "back1"
				_, err = games.Migrate(ctx, back)
			case 2:
				name = "back2"
				_, err = games.Migrate(ctx, sp.MigrateOptions{To: v2})
			case 3:
				to := []sp.Version{v1, v2}[rng.IntN(2)]
				name = fmt.Sprint("takeBack", to.Major)
				_, err = games.Migrate(ctx, sp.MigrateOptions{To: to, Restore: true, TakeBack: true})
			case 4:
				name = "rebuild"
				_, err = games.Rebuild(ctx, "g", sp.RebuildOptions{})
			case 5:
				name = "compact"
				_, err = games.Compact(ctx, "g", sp.Latest())
			case 6:
				got, _ := games.Load(ctx, "g")
				seq := got.Seq - min(got.Seq, rng.Uint64N(4))
				name = fmt.Sprint("compact", seq, "of", got.Seq)
				_, err = games.Compact(ctx, "g", sp.AtSeq(seq))
			case 7:
				name = "snapshot"
				_, err = games.Snapshot(ctx, "g")
			case 8:
				name = "unarchive"
				_, err = games.Unarchive(ctx, "g")
			case 9:
				name = "restart"
				require.NoError(t, games.DB().Close())
				games = must(sp.Register(server(), k))
			}
			if err == nil {
				steps = append(steps, name)
			} else if name[0] == 'b' || name[0] == 't' {
				steps = append(steps, name+"(failed)")
			}
		}
		steps = append(steps, "cancel")
		rep := must(games.Migrate(ctx, sp.MigrateOptions{}))
		got, err := games.Load(ctx, "g")
		if got.Value != want {
			synctest.Wait() // If Register has canceled the rollback, only the log names the game.
			if len(rep.Played)+len(rep.Failed) == 0 && !strings.Contains(log.String(), "were played during a rollback") {
				t.Fatalf("%v: got %v, want %v, played %v, failed %v: %v", steps, got.Value, want, rep.Played, rep.Failed, err)
			}
			return // Without its records, a machine can seem to have been played.
		}
		if strategy != sp.SnapshotOnly {
			v, err := games.Verify(ctx, "g")
			require.NoError(t, err, steps)
			require.Empty(t, v.Divergences, steps)
		}
	}
}

// Each script starts with a game that version 3 has created, and ends by canceling.
func TestUpkeep_Scripts(t *testing.T) {
	for _, script := range []string{
		"takeBack2 back1",
		"takeBack2 back1 compact",
		"back1 cancel compact restore1 compact",
		"back1 cancel snapshot restore1",
		"back1 snapshot compact",
		"back1 snapshot snapshot snapshot",
		"back2 snapshot back1 compact",
	} {
		for _, strategy := range dbtest.Strategies {
			t.Run(fmt.Sprint(script, " ", strategy), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { runScript(t, strategy, strings.Fields(script)) })
			})
		}
	}
}

func runScript(t *testing.T, strategy sp.Strategy, steps []string) {
	ctx, k := t.Context(), thirdKind(strategy)
	k.Snapshot.Keep = 1
	db := must(sp.Open(sp.Memory, &sp.Options{Logger: slog.New(slog.DiscardHandler)}))
	defer db.Close()
	games := must(sp.Register(db, k))
	must(games.Save(ctx, "g", richest))
	for _, step := range steps {
		time.Sleep(time.Second)
		switch step {
		case "back1":
			must(games.Migrate(ctx, back))
		case "back2":
			must(games.Migrate(ctx, sp.MigrateOptions{To: v2}))
		case "takeBack2":
			must(games.Migrate(ctx, sp.MigrateOptions{To: v2, Restore: true, TakeBack: true}))
		case "restore1":
			_, err := games.Migrate(ctx, sp.MigrateOptions{To: v1, Restore: true})
			assert.Error(t, err, "the values need TakeBack")
		case "cancel":
			must(games.Migrate(ctx, sp.MigrateOptions{}))
		case "compact":
			if strategy != sp.SnapshotOnly {
				must(games.Compact(ctx, "g", sp.Latest()))
			}
		case "snapshot":
			must(games.Snapshot(ctx, "g"))
		}
	}
	assertReinstated(t, games, richest)
}

// The older release registers the kind, its retention runs, and it stops without serving.
func TestUpkeep_RetentionOfAFailedStart(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	for _, policy := range []sp.RetentionPolicy{{MaxRecords: 1}, {MaxAge: time.Hour}, {PurgeAfter: 24 * time.Hour}, {MaxAge: time.Hour, PurgeAfter: 24 * time.Hour}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
			games := must(sp.Register(must(sp.Open(path, nil)), lossyKind(sp.Hybrid)))
			must(games.Save(ctx, "g", rich))
			time.Sleep(72 * time.Hour)
			must(games.Migrate(ctx, back))
			require.NoError(t, games.DB().Close())
			old := must(sp.Register(must(sp.Open(path, &sp.Options{Retention: policy})), firstKind(sp.Hybrid)))
			time.Sleep(50 * time.Minute)
			require.NoError(t, old.DB().Close())
			games = must(sp.Register(must(sp.Open(path, nil)), lossyKind(sp.Hybrid)))
			defer games.DB().Close()
			assert.Equal(t, rich, must(games.Load(ctx, "g")).Value, "%+v", policy)
		})
	}
}

func TestUpkeep_KeepRebuild(t *testing.T) {
	ctx, tables := t.Context(), openTables(t)
	must(tables.Save(ctx, "t", &table{&player{score: 1, ready: true}}))
	must(tables.Machines().Migrate(ctx, back))
	_, err := tables.Machines().Rebuild(ctx, "t", sp.RebuildOptions{})
	require.NoError(t, err)
	must(tables.Machines().Compact(ctx, "t", sp.Latest()))
	assert.Equal(t, 1, must(tables.Machines().Migrate(ctx, sp.MigrateOptions{})).Reinstated)
	got := new(table)
	must(tables.Reload(ctx, "t", got))
	assert.True(t, got.host.ready)
}

func eachStrategy(t *testing.T, test func(t *testing.T, strategy sp.Strategy)) {
	for _, strategy := range dbtest.Strategies {
		t.Run(fmt.Sprint(strategy), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, strategy) }) })
	}
}

// openLater opens a database a second after the previous step.
func openLater(t *testing.T, path string) *sp.DB {
	time.Sleep(time.Second)
	db := must(sp.Open(path, &sp.Options{Logger: slog.New(slog.DiscardHandler)}))
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

// The rollback's process is killed, and the older release runs for ten quiet minutes.
func TestUpkeep_ToolAfterCrash(t *testing.T) {
	eachStrategy(t, func(t *testing.T, strategy sp.Strategy) {
		ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
		games := must(sp.Register(openLater(t, path), lossyKind(strategy)))
		must(games.Save(ctx, "g", rich))
		must(games.Migrate(ctx, back))
		path = dbfile.Copied(t, path)
		old := must(sp.Register(openLater(t, path), firstKind(strategy)))
		must(old.Load(ctx, "g"))
		time.Sleep(10 * time.Minute)
		require.NoError(t, old.DB().Close())
		require.NoError(t, must(sp.Register(openLater(t, path), lossyKind(strategy))).DB().Close())
		_, err := sp.Register(openLater(t, path), firstKind(strategy))
		assert.NoError(t, err)
	})
}

func TestUpkeep_DeletedDuringRollbackStaysDeleted(t *testing.T) {
	for name, o := range map[string][]sp.WriteOption{"plain": nil, "system": {sp.OriginSystem}} {
		for _, further := range []bool{false, true} {
			t.Run(fmt.Sprint(name, further), func(t *testing.T) {
				eachStrategy(t, func(t *testing.T, strategy sp.Strategy) {
					ctx := t.Context()
					games := must(sp.Register(openLater(t, sp.Memory), thirdKind(strategy)))
					must(games.Save(ctx, "g", richest))
					time.Sleep(time.Second)
					must(games.Migrate(ctx, sp.MigrateOptions{To: v2}))
					time.Sleep(time.Second)
					must(games.Delete(ctx, "g", o...))
					time.Sleep(time.Second)
					if further {
						must(games.Migrate(ctx, back))
					}
					must(games.Migrate(ctx, sp.MigrateOptions{}))
					_, err := games.Load(ctx, "g")
					assert.ErrorIs(t, err, sp.ErrDeleted)
				})
			})
		}
	}
}

// Nobody has played since the upgrade, so Restore takes nothing back.
func TestUpkeep_RestoreOfAnUnplayedGame(t *testing.T) {
	for _, up := range []string{"same", "fixed", "clock"} {
		t.Run(up, func(t *testing.T) {
			long.Sample(t, up == "fixed")
			eachStrategy(t, func(t *testing.T, strategy sp.Strategy) {
				ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
				release := func(bonus int) *sp.Store[widerPurse] {
					k := purseKind[widerPurse](v2, sp.Migration{From: v1, To: v2, Up: sp.StructMigration(func(p goldPurse) (widerPurse, error) {
						switch up {
						case "fixed":
							return widerPurse{p.Gold, bonus}, nil
						case "clock":
							return widerPurse{p.Gold, int(time.Now().Unix())}, nil
						}
						return widerPurse{p.Gold, 5}, nil
					})})
					k.Strategy = strategy
					return must(sp.Register(openLater(t, path), k))
				}
				old := must(sp.Register(openLater(t, path), firstKind(strategy)))
				must(old.Save(ctx, "g", goldPurse{1}))
				must(old.Append(ctx, "g", idleMove[goldPurse]{}))
				path = dbfile.Copied(t, path) // Close would store a snapshot.
				games := release(1000)
				require.Equal(t, 1, must(games.Migrate(ctx, sp.MigrateOptions{})).Migrated)
				if strategy != sp.SnapshotOnly {
					must(games.Compact(ctx, "g", sp.Latest()))
				}
				require.NoError(t, games.DB().Close())
				_, err := release(10).Migrate(ctx, sp.MigrateOptions{To: v1, Restore: true})
				assert.NoError(t, err)
			})
		})
	}
}

// A recovery upgrades a game without a migration record, so its own record is the only new one.
func TestUpkeep_RestoreOfARecoveredGame(t *testing.T) {
	eachStrategy(t, func(t *testing.T, strategy sp.Strategy) {
		ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
		old := must(sp.Register(openLater(t, path), firstKind(strategy)))
		must(old.Save(ctx, "g", goldPurse{1}))
		must(old.Save(ctx, "g", goldPurse{2}))
		require.NoError(t, old.DB().Close())
		k := lossyKind(strategy)
		k.Snapshot = sp.SnapshotPolicy{}
		games := must(sp.Register(openLater(t, path), k))
		must(games.Recover(ctx, "g", sp.RecoverOptions{To: sp.AtSeq(1), TakeBack: true}))
		if strategy != sp.SnapshotOnly {
			must(games.Compact(ctx, "g", sp.Latest()))
		}
		rep, _ := games.Migrate(ctx, sp.MigrateOptions{To: v1, Restore: true})
		assert.Len(t, rep.Failed, 1, "undoing the recovery needs TakeBack")
	})
}
