package kinds_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// duelsV1 plays n duels in version 1. Their ids are d-0, d-1 and so on.
func duelsV1(t *testing.T, at dbtest.Place, k savepoint.Kind[duelV1], n int) {
	t.Helper()
	dbtest.Use(t, at, k, func(s *savepoint.Store[duelV1]) {
		for i := range n {
			playV1(t, s, fmt.Sprint("d-", i), 3)
		}
	})
}

// counts returns how many machines each version has.
func counts[S any](t *testing.T, s *savepoint.Store[S]) map[savepoint.Version]int64 {
	t.Helper()
	st, err := s.MigrationStatus(t.Context())
	require.NoError(t, err)
	out := map[savepoint.Version]int64{}
	for _, v := range st.Versions {
		out[v.Version] = v.Machines
	}
	return out
}

var v1, v2 = savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)

// TestMigrate_All migrates all machines of a kind, for each strategy and place. The status counts
// the machines per version before and after, and a second run finds nothing to do.
func TestMigrate_All(t *testing.T) {
	t.Parallel()
	for _, strategy := range dbtest.Strategies {
		t.Run(strategy.String(), func(t *testing.T) {
			long.Sample(t, strategy == savepoint.Hybrid)
			dbtest.OnEachPlace(t, func(t *testing.T, place dbtest.Place) {
				ctx := t.Context()
				duelsV1(t, place, duelKindV1(strategy), 12)
				dbtest.Use(t, place, duelKind(strategy), func(s *savepoint.Store[duel]) {
					_, err := s.Delete(ctx, "d-0") // Delete is a write, so it stores the migration
					require.NoError(t, err)
					_, err = s.Append(ctx, "new", laid{0, "7", "H"})
					require.NoError(t, err)
					assert.Equal(t, map[savepoint.Version]int64{v1: 11, v2: 2}, counts(t, s))
					st, err := s.MigrationStatus(ctx)
					require.NoError(t, err)
					assert.False(t, st.Done())
					assert.Equal(t, savepoint.VersionStatus{Version: v1, Machines: 11, Path: []savepoint.Version{v1, v2}, Back: true}, st.Versions[0])

					rep, err := s.Migrate(ctx, savepoint.MigrateOptions{Workers: 3})
					require.NoError(t, err)
					assert.Equal(t, []int{11, 11, 0}, []int{rep.Machines, rep.Migrated, len(rep.Failed)})
					assert.Equal(t, map[savepoint.Version]int64{v2: 13}, counts(t, s))
					again, err := s.Migrate(ctx, savepoint.MigrateOptions{})
					require.NoError(t, err)
					assert.Zero(t, again.Machines)
				})
				dbtest.Use(t, place, duelKind(strategy), func(s *savepoint.Store[duel]) {
					assert.Equal(t, map[savepoint.Version]int64{v2: 13}, counts(t, s))
					st, err := s.Load(ctx, "d-1")
					require.NoError(t, err)
					assert.False(t, st.Upcast)
					assert.EqualValues(t, 5, st.Seq)
					assert.Equal(t, 5, st.Value.Left)
					before, err := s.At(ctx, "d-1", savepoint.AtSeq(4))
					require.NoError(t, err, "the state from before the migration is kept")
					assert.True(t, before.Upcast)
					_, err = s.Load(ctx, "d-0")
					require.ErrorIs(t, err, savepoint.ErrDeleted)
					rep, err := s.Verify(ctx, "d-1")
					require.NoError(t, err)
					assert.True(t, rep.OK(), "%v", rep.Divergences)
				})
			})
		})
	}
}

// TestMigrate_DeletedMachinesToo migrates deleted machines up and down.
func TestMigrate_DeletedMachinesToo(t *testing.T) {
	place := dbtest.Somewhere(t)
	ctx := t.Context()
	dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) {
		playV1(t, s, "d", 3)
		_, err := s.Delete(ctx, "d")
		require.NoError(t, err)
	})
	dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
		rep, err := s.Migrate(ctx, savepoint.MigrateOptions{})
		require.NoError(t, err)
		assert.Equal(t, 1, rep.Migrated)
		assert.Equal(t, map[savepoint.Version]int64{v2: 1}, counts(t, s))
		_, err = s.Load(ctx, "d")
		require.ErrorIs(t, err, savepoint.ErrDeleted)
		_, err = s.Migrate(ctx, savepoint.MigrateOptions{To: v1})
		require.NoError(t, err)
		assert.Equal(t, map[savepoint.Version]int64{v1: 1}, counts(t, s))
	})
	dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) {
		_, err := s.Load(ctx, "d")
		require.ErrorIs(t, err, savepoint.ErrDeleted)
		_, err = s.Append(ctx, "d", playedV1{0, "7H"})
		require.NoError(t, err)
	})
}

// TestMigrate_DryRun checks that a dry run reports the differences, detects nondeterministic
// migrations and invalid states, and writes nothing.
func TestMigrate_DryRun(t *testing.T) {
	dbtest.OnEachPlace(t, func(t *testing.T, place dbtest.Place) {
		ctx := t.Context()
		duelsV1(t, place, duelKindV1(0), 4) // its only snapshot is the base
		k := duelKind(0)
		up := k.Migrations[0].Up
		var n atomic.Int64
		k.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) { n.Add(1); return up(d) }
		k.Validate = func(g *duel) error {
			if g.Phase == "over" {
				return errors.New("over")
			}
			return nil
		}
		dbtest.Use(t, place, k, func(s *savepoint.Store[duel]) {
			before := everything(t, s)
			n.Store(0)
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{DryRun: true, Workers: 1})
			require.NoError(t, err)
			assert.GreaterOrEqual(t, n.Load(), int64(8), "the migration really runs")
			assert.Equal(t, []int{4, 4, 0, 4}, []int{rep.Machines, rep.Migrated, len(rep.Failed), len(rep.Changes)})
			c := rep.Changes[2]
			assert.Equal(t, []any{"d-2", uint64(4), v1, v2}, []any{c.ID, c.Seq, c.From, c.To})
			assert.Contains(t, c.Differences, `Phase: "turn" != "playing"`, "the differences are from the latest state")
			assert.Contains(t, c.Differences, `Pot: (absent) != 4`)
			assert.Equal(t, before, everything(t, s), "nothing is written")
			assert.Equal(t, map[savepoint.Version]int64{v1: 4}, counts(t, s))
		})
		k.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
			d, err := up(d)
			d["Pot"] = n.Add(1)
			return d, err
		}
		dbtest.Use(t, place, k, func(s *savepoint.Store[duel]) {
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{DryRun: true})
			require.NoError(t, err)
			require.Len(t, rep.Failed, 4)
			require.ErrorContains(t, rep.Failed[0], "not deterministic")
		})
		k.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
			d, err := up(d)
			d["Phase"] = "over"
			return d, err
		}
		dbtest.Use(t, place, k, func(s *savepoint.Store[duel]) {
			before := everything(t, s)
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{DryRun: true})
			require.NoError(t, err)
			require.Len(t, rep.Failed, 4, "a dry run validates the states")
			var me *savepoint.MigrationError
			require.ErrorAs(t, rep.Failed[0], &me)
			assert.Equal(t, before, everything(t, s))
		})
	})
}

// squadV1 and squad are a state with fields that a migration renames, at each depth.
type (
	squadV1 struct {
		Gold int
		Lead struct{ Gold, Age int }
		Men  []struct{ Gold, Age int }
		Odds float64
	}
	squad struct {
		Coins int
		Lead  struct{ Coins, Age int }
		Men   []struct{ Coins, Age int }
		Odds  string
	}
)

// TestMigrate_DryRunOfTheNewestState plays with an old release that closes or crashes, and then
// does a dry run of a migration without Down. The reported differences must be those of the latest
// state. If the old release did not store that state, the report says so and names the fields that
// differ.
func TestMigrate_DryRunOfTheNewestState(t *testing.T) {
	t.Parallel()
	up := savepoint.StructMigration(func(o squadV1) (n squad, _ error) {
		n.Coins, n.Lead.Coins, n.Lead.Age, n.Odds = o.Gold, o.Lead.Gold, o.Lead.Age, fmt.Sprint(o.Odds)
		for _, m := range o.Men {
			n.Men = append(n.Men, struct{ Coins, Age int }{m.Gold, m.Age})
		}
		return n, nil
	})
	upEvent := func(d savepoint.Doc) (savepoint.Doc, error) {
		for _, side := range []string{"To", "Was"} {
			to, err := up(d[side].(map[string]any))
			if err != nil {
				return nil, err
			}
			d[side] = to
		}
		return d, nil
	}
	for _, st := range dbtest.Strategies {
		for _, crash := range []bool{true, false} {
			t.Run(fmt.Sprint(st, " crash ", crash), func(t *testing.T) {
				long.Sample(t, st == savepoint.Hybrid)
				path := filepath.Join(t.TempDir(), "game.db")
				file := func(o savepoint.Options) (string, *savepoint.Options) { return path, &o }
				old, k := givenKind[squadV1](v1), givenKind[squad](v2)
				old.Strategy, k.Strategy, old.Snapshot.OnClose = st, st, savepoint.On
				k.Migrations = []savepoint.Migration{{From: v1, To: v2, Up: up}, {From: v1, To: v2, Event: "given", Up: upEvent}}
				dbtest.Use(t, file, old, func(s *savepoint.Store[squadV1]) {
					for i := range 5 {
						to := squadV1{Gold: i, Men: []struct{ Gold, Age int }{{i, 7}}, Odds: 0.5}
						to.Lead.Gold = 10 * i
						_, err := s.Append(t.Context(), "a", given[squadV1]{To: to})
						require.NoError(t, err)
					}
					if crash {
						path = dbfile.Copied(t, path)
					}
				})
				dbtest.Use(t, file, k, func(s *savepoint.Store[squad]) {
					rep, err := s.Migrate(t.Context(), savepoint.MigrateOptions{DryRun: true})
					require.NoError(t, err)
					require.Len(t, rep.Changes, 1, "%v", rep.Failed)
					c := rep.Changes[0]
					want := []string{"Coins: (absent) != 4", "Gold: 4 != (absent)", "Lead.Coins: (absent) != 40", "Lead.Gold: 40 != (absent)",
						"Men[0].Coins: (absent) != 4", "Men[0].Gold: 4 != (absent)", `Odds: 0.5 != "0.5"`}
					if c.FieldsOnly {
						want = []string{"Coins: (absent) != 4", "Gold: int64 != (absent)", "Lead.Coins: (absent) != 40", "Lead.Gold: int64 != (absent)",
							"Men.Coins: (absent) != int64", "Men.Gold: int64 != (absent)", "Odds: float64 != string"}
					}
					assert.ElementsMatch(t, want, c.Differences)
					assert.Equal(t, st == savepoint.EventSourced || (crash && st != savepoint.SnapshotOnly), c.FieldsOnly)
					c.Differences, c.FieldsOnly = nil, false
					assert.Equal(t, savepoint.MachineChange{ID: "a", Seq: 5, From: v1, To: v2}, c)
				})
			})
		}
	}
}

// TestMigrate_ChecksThePast uses a migration that makes an old event or an old saved state
// unusable, although the latest state does not depend on it. The dry run and Migrate report it and
// store nothing. If a write migrates the machine instead, background verification finds it. With a
// fixed migration, every point can be read.
func TestMigrate_ChecksThePast(t *testing.T) {
	doc := func(d savepoint.Doc) func(savepoint.Doc) (savepoint.Doc, error) {
		return func(savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	}
	for _, bad := range []struct {
		up   func(savepoint.Doc) (savepoint.Doc, error)
		want string
	}{
		{doc(savepoint.Doc{"Tmie": 1}), "Tmie: stored, but the type has no such field"},
		{doc(savepoint.Doc{"Time": "1"}), "Time: "},
		{doc(savepoint.Doc{"Time": 1.5}), "Time: "},
		{doc(nil), "nil document"},
		{func(savepoint.Doc) (savepoint.Doc, error) { return nil, errors.New("no time") }, "no time"},
		{func(savepoint.Doc) (savepoint.Doc, error) { panic("no time") }, "no time"},
	} {
		for _, event := range []string{"lap", ""} {
			for _, st := range dbtest.EventStrategies {
				t.Run(fmt.Sprint(bad.want, event, st), func(t *testing.T) {
					long.OneIn(t, 3)
					k := raceKind(st)
					if event == "" { // the state that was saved
						up := k.Migrations[0].Up
						k.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
							if d["Last"] == "saved" {
								return bad.up(d)
							}
							return up(d)
						}
					} else {
						k.Migrations = append(k.Migrations, savepoint.Migration{From: v1, To: v2, Event: event, Up: bad.up})
					}
					checksThePast(t, k, bad.want)
				})
			}
		}
	}
}

// checksThePast is TestMigrate_ChecksThePast for a kind whose migrations fail.
func checksThePast(t *testing.T, k savepoint.Kind[race], want string) {
	at, ctx := dbtest.Somewhere(t), t.Context()
	dbtest.Use(t, at, raceKindV1(k.Strategy), func(s *savepoint.Store[raceV1]) {
		for _, id := range []string{"a", "b"} {
			_, err := s.Append(ctx, id, lapV1{1})
			require.NoError(t, err)
			for _, last := range []string{"saved", "later"} {
				_, err = s.Save(ctx, id, raceV1{Laps: []int{7}, Last: last})
				require.NoError(t, err)
			}
		}
	})
	var log bytes.Buffer
	dbtest.UseWith(t, at, savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}, k, func(s *savepoint.Store[race]) {
		for _, dry := range []bool{true, false} {
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{DryRun: dry})
			require.NoError(t, err)
			require.Equal(t, []int{2, 0, 2}, []int{rep.Machines, rep.Migrated, len(rep.Failed)})
			dbtest.AssertError(t, rep.Failed[0], savepoint.ErrProgram, want)
			var me *savepoint.MigrationError
			require.ErrorAs(t, rep.Failed[0], &me)
		}
		assert.Equal(t, map[savepoint.Version]int64{v1: 2}, counts(t, s))
		_, err := s.Append(ctx, "a", lap{1}) // needs only the latest state
		require.NoError(t, err)
		for range 2 {
			require.NoError(t, bridge.Of(s.DB()).VerifyAll(ctx))
		}
	})
	assert.Equal(t, 1, strings.Count(log.String(), "cannot replay"), log.String())
	dbtest.Use(t, at, raceKind(k.Strategy), func(s *savepoint.Store[race]) {
		_, err := s.Migrate(ctx, savepoint.MigrateOptions{})
		require.NoError(t, err)
		for _, id := range []string{"a", "b"} {
			for seq := range uint64(5) {
				_, err := s.At(ctx, id, savepoint.AtSeq(seq))
				require.NoError(t, err)
			}
		}
	})
}

// everything returns all heads and snapshots of a store as text.
func everything(t *testing.T, s *savepoint.Store[duel]) (all []string) {
	t.Helper()
	for h, err := range s.List(t.Context(), savepoint.ListOptions{Deleted: true}) {
		require.NoError(t, err)
		all = append(all, fmt.Sprint(h))
		for info, err := range s.Snapshots(t.Context(), h.ID, savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			all = append(all, fmt.Sprint(info))
		}
	}
	return all
}

// TestMigrate_OneFails migrates machines of which one cannot be migrated: it is reported, and the
// others are migrated.
func TestMigrate_OneFails(t *testing.T) {
	place := dbtest.Somewhere(t)
	ctx := t.Context()
	duelsV1(t, place, duelKindV1(0), 3)
	dbtest.Use(t, place, duelKindV1(0), func(s *savepoint.Store[duelV1]) {
		_, err := s.Save(ctx, "bad", duelV1{Phase: "odd"})
		require.NoError(t, err)
	})
	k := duelKind(0)
	up := k.Migrations[0].Up
	k.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
		if d["Phase"] == "odd" {
			panic("no pot")
		}
		return up(d)
	}
	dbtest.Use(t, place, k, func(s *savepoint.Store[duel]) {
		for _, dry := range []bool{true, false} {
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{DryRun: dry, Workers: -1})
			require.NoError(t, err)
			assert.Equal(t, []int{4, 3, 1}, []int{rep.Machines, rep.Migrated, len(rep.Failed)})
			var me *savepoint.MigrationError
			require.ErrorAs(t, rep.Failed[0], &me)
			assert.Equal(t, "bad", me.ID)
		}
		assert.Equal(t, map[savepoint.Version]int64{v1: 1, v2: 3}, counts(t, s))
		_, err := s.Migrate(ctx, savepoint.MigrateOptions{Progress: func(int, int) { panic("progress") }})
		var pe *savepoint.PanicError
		require.ErrorAs(t, err, &pe)
		assert.Equal(t, "Progress", pe.In)
	})
}

// TestMigrate_Progress calls Progress once for each machine, in order.
func TestMigrate_Progress(t *testing.T) {
	place := dbtest.Somewhere(t)
	duelsV1(t, place, duelKindV1(0), 11)
	dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
		var calls []int
		_, err := s.Migrate(t.Context(), savepoint.MigrateOptions{Workers: 3, Progress: func(done, total int) {
			assert.Equal(t, 11, total)
			calls = append(calls, done)
		}})
		require.NoError(t, err)
		assert.Equal(t, []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}, calls)
	})
}

// TestMigrate_ResumesAfterACrash stops a run after four machines and opens the file as a crash
// would leave it. A second run migrates each of the other five once.
func TestMigrate_ResumesAfterACrash(t *testing.T) {
	for _, journal := range []int64{-1, 1 << 20} {
		dir := t.TempDir()
		path, crashed := filepath.Join(dir, "duel.db"), filepath.Join(dir, "crashed.db")
		file := func(path string) dbtest.Place {
			return func(o savepoint.Options) (string, *savepoint.Options) { o.Journal = journal; return path, &o }
		}
		duelsV1(t, file(path), duelKindV1(0), 9)
		ctx, cancel := context.WithCancelCause(t.Context())
		dbtest.Use(t, file(path), duelKind(0), func(s *savepoint.Store[duel]) {
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{Workers: 1, Progress: func(done, _ int) {
				if done == 4 { // copies the file as a crash would leave it
					cancel(errors.New("a power cut"))
					in, err := os.Open(path)
					require.NoError(t, err)
					out, err := os.Create(crashed)
					require.NoError(t, err)
					_, err = io.Copy(out, in)
					require.NoError(t, errors.Join(err, in.Close(), out.Close()))
				}
			}})
			require.ErrorContains(t, err, "a power cut")
			assert.Equal(t, 4, rep.Migrated)
		})
		dbtest.Use(t, file(crashed), duelKind(0), func(s *savepoint.Store[duel]) {
			assert.Equal(t, map[savepoint.Version]int64{v1: 5, v2: 4}, counts(t, s))
			rep, err := s.Migrate(t.Context(), savepoint.MigrateOptions{})
			require.NoError(t, err)
			assert.Equal(t, 5, rep.Migrated)
			for i := range 9 {
				st, err := s.Load(t.Context(), fmt.Sprint("d-", i))
				require.NoError(t, err)
				assert.EqualValues(t, 5, st.Seq, "each machine is migrated once")
			}
		})
	}
}

// TestMigrate_Back rolls back all machines, with Down and with Restore. The older release can read
// and write them, but gets ErrNewer for points in the newer version. They can then be migrated up
// again.
func TestMigrate_Back(t *testing.T) {
	t.Parallel()
	for i, strategy := range dbtest.Strategies {
		for _, restore := range []bool{false, true} {
			t.Run(fmt.Sprint(strategy, " restore ", restore), func(t *testing.T) {
				long.Sample(t, restore == (i%2 == 0) && i < 2)
				dbtest.OnEachPlace(t, func(t *testing.T, place dbtest.Place) { migrateBack(t, place, strategy, restore) })
			})
		}
	}
}

// migrateBack is TestMigrate_Back for one place and strategy.
func migrateBack(t *testing.T, place dbtest.Place, strategy savepoint.Strategy, restore bool) {
	ctx := t.Context()
	k1, k2 := duelKindV1(strategy), duelKind(strategy)
	k1.Legal = map[string][]string{"turn": {}, "": {"turn"}}
	k1.Snapshot.Events, k2.Snapshot.Events = 2, 2
	duelsV1(t, place, k1, 3)
	options := savepoint.MigrateOptions{To: v1, Restore: restore}
	dbtest.Use(t, place, k2, func(s *savepoint.Store[duel]) {
		_, err := s.Migrate(ctx, savepoint.MigrateOptions{})
		require.NoError(t, err)
		_, err = s.Append(ctx, "d-0", laid{1, "8", "S"})
		require.NoError(t, err)
	})
	if restore {
		k2.Migrations[0].Down = nil
	}
	next, left := playedV1{0, "9H"}, 4
	if restore {
		next, left = playedV1{1, "8S"}, 5
	}
	dbtest.Use(t, place, k2, func(s *savepoint.Store[duel]) {
		if restore {
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{To: v1})
			require.ErrorContains(t, err, "3 machines still have a version newer than 1.0.0")
			require.Len(t, rep.Failed, 3)
			require.ErrorIs(t, rep.Failed[0], savepoint.ErrNoMigration)
		}
		if restore {
			rep, err := s.Migrate(ctx, savepoint.MigrateOptions{To: v1, Restore: true, DryRun: true})
			require.NoError(t, err)
			var loss *savepoint.LossError
			require.ErrorAs(t, errors.Join(rep.Failed...), &loss)
			assert.Equal(t, []any{"d-0", uint64(5), uint64(6), 1}, []any{loss.ID, loss.From, loss.To, loss.Records})
			options.TakeBack = true
		}
		before := everything(t, s)
		dry := options
		dry.DryRun = true
		rep, err := s.Migrate(ctx, dry)
		require.NoError(t, err)
		assert.Equal(t, []int{3, 3, 0, 3}, []int{rep.Machines, rep.Migrated, len(rep.Failed), len(rep.Changes)})
		if restore {
			assert.Contains(t, rep.Changes[0].Differences, "Left: 4 != 5")
			assert.Equal(t, [2]uint64{4, 1}, [2]uint64{rep.Changes[0].Restored, uint64(rep.Changes[0].TakenBack)})
		} else {
			assert.Contains(t, rep.Changes[0].Differences, "Left: 4 != (absent)")
		}
		assert.Equal(t, before, everything(t, s))

		rep, err = s.Migrate(ctx, options)
		require.NoError(t, err)
		assert.Equal(t, []int{3, 3, 0}, []int{rep.Machines, rep.Migrated, len(rep.Failed)})
		assert.Equal(t, map[savepoint.Version]int64{v1: 3}, counts(t, s))
		st, err := s.Load(ctx, "d-0") // it is upcast again
		require.NoError(t, err)
		assert.True(t, st.Upcast)
		assert.EqualValues(t, 7, st.Seq)
		assert.Equal(t, left, st.Value.Left)
	})
	dbtest.Use(t, place, k1, func(s *savepoint.Store[duelV1]) { // the older release continues
		st, err := s.Load(ctx, "d-0")
		require.NoError(t, err)
		assert.False(t, st.Upcast)
		assert.EqualValues(t, 7, st.Seq)
		assert.Equal(t, next.Seat, st.Value.Turn)
		assert.Equal(t, "turn", st.Phase)
		_, err = s.Append(ctx, "d-0", next)
		require.NoError(t, err)
		if strategy == savepoint.SnapshotOnly {
			return
		}
		_, err = s.At(ctx, "d-0", savepoint.AtSeq(6))
		require.ErrorIs(t, err, savepoint.ErrNewer)
		back, err := s.At(ctx, "d-0", savepoint.AtSeq(4))
		require.NoError(t, err)
		assert.Equal(t, 1, back.Value.Turn)
		rep, err := s.Verify(ctx, "d-0")
		require.NoError(t, err)
		assert.True(t, rep.OK(), "%v", rep.Divergences)
		newer := 0
		for rec, err := range s.Events(ctx, "d-0", savepoint.EventRange{}) {
			if err != nil {
				require.ErrorIs(t, err, savepoint.ErrNewer)
				assert.Equal(t, v2, rec.Version)
				newer++
			}
		}
		assert.Equal(t, 2, newer)
	})
	dbtest.Use(t, place, k1, func(s *savepoint.Store[duelV1]) {
		_, err := s.Load(ctx, "d-0")
		require.NoError(t, err)
	})
	dbtest.Use(t, place, duelKind(strategy), func(s *savepoint.Store[duel]) { // and the newer one migrates again
		st, err := s.Load(ctx, "d-0")
		require.NoError(t, err)
		assert.EqualValues(t, 8, st.Seq)
		rep, err := s.Migrate(ctx, savepoint.MigrateOptions{})
		require.NoError(t, err)
		assert.Equal(t, 3, rep.Migrated)
	})
}

// TestMigrate_BackAndUsedAgain checks that the older release is rejected if the newer one restarts
// after a rollback and writes again.
func TestMigrate_BackAndUsedAgain(t *testing.T) {
	place := dbtest.Somewhere(t)
	ctx := t.Context()
	duelsV1(t, place, duelKindV1(0), 2)
	dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
		_, err := s.Migrate(ctx, savepoint.MigrateOptions{})
		require.NoError(t, err)
		_, err = s.Migrate(ctx, savepoint.MigrateOptions{To: v1})
		require.NoError(t, err)
	})
	dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
		_, err := s.Append(ctx, "d-1", laid{1, "8", "S"}) // stores the migration again
		require.NoError(t, err)
		assert.Equal(t, map[savepoint.Version]int64{v1: 1, v2: 1}, counts(t, s))
	})
	path, o := place(savepoint.Options{})
	_, err := savepoint.Register(dbtest.Open(t, path, o), duelKindV1(0))
	require.ErrorIs(t, err, savepoint.ErrNewer)
	require.ErrorContains(t, err, "1 machine of version 2.0.0")
}

// TestMigrate_RefusedTargets checks that Migrate rejects a target version that is newer than the
// kind or has no migration path, and a context that is done.
func TestMigrate_RefusedTargets(t *testing.T) {
	place := dbtest.Somewhere(t)
	ctx := t.Context()
	duelsV1(t, place, duelKindV1(0), 1)
	dbtest.Use(t, place, duelKind(0), func(s *savepoint.Store[duel]) {
		for to, want := range map[savepoint.Version]error{
			savepoint.V(3, 0, 0): savepoint.ErrNewer,
			savepoint.V(0, 9, 0): savepoint.ErrNoMigration,
			savepoint.V(1, 1, 0): savepoint.ErrNoMigration,
		} {
			_, err := s.Migrate(ctx, savepoint.MigrateOptions{To: to})
			require.ErrorIs(t, err, want, "%s", to)
		}
		over, cancel := context.WithCancel(ctx)
		cancel()
		_, err := s.Migrate(over, savepoint.MigrateOptions{})
		require.ErrorIs(t, err, context.Canceled)
		assert.Equal(t, map[savepoint.Version]int64{v1: 1}, counts(t, s))
	})
}
