package keep_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// This file tests options that a release adds to a kind which already has stored games.

// startAndSave registers a kind, saves the given games under their keys, and closes the database.
// It returns the error of Register.
func startAndSave[T any](t *testing.T, path string, k keep.Kind[T], games map[string]*T) error {
	t.Helper()
	db := open(t, path, nil)
	defer db.Close()
	k.Name = "game"
	s, err := keep.Register(db, k)
	if err == nil {
		for id, game := range games {
			save(t, s, id, game)
		}
	}
	return err
}

func TestAddedDeadline_Fires(t *testing.T) {
	type game struct {
		Ends  time.Time
		Moves int
	}
	synctest.Test(t, func(t *testing.T) {
		path, ends := tempFile(t), time.Now().Add(time.Hour)
		stored := map[string]*game{"idle": {Ends: ends}, "undone": {Ends: ends}, "untimed": {}}
		require.NoError(t, startAndSave(t, path, keep.Kind[game]{}, stored))

		var calls atomic.Int32
		s := register(t, open(t, path, nil), keep.Kind[game]{Name: "game", Deadline: func(g *game) time.Time {
			calls.Add(1)
			return g.Ends
		}})
		var fired sync.Map
		go s.RunTimers(t.Context(), func(ctx context.Context, id string) error {
			fired.Store(id, time.Now())
			state, err := s.Load(ctx, id)
			if err == nil {
				state.Value.Ends = time.Time{}
				_, err = s.Save(ctx, id, state.Value)
			}
			return err
		})
		rewrite(t, s, "undone", game{})
		_, err := s.Machines().Recover(t.Context(), "undone", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
		require.NoError(t, err)
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		for id, g := range stored {
			at, ok := fired.Load(id)
			require.Equal(t, !g.Ends.IsZero(), ok, id)
			if ok {
				require.WithinDuration(t, ends, at.(time.Time), time.Second, id)
			}
		}

		g := load(t, s, "untimed")
		calls.Store(0)
		for range 10 {
			g.Moves++
			save(t, s, "untimed", g)
		}
		synctest.Wait()
		require.EqualValues(t, 10, calls.Load(), "a save must not decode the game to find its deadline")
	})
}

func TestAddedExternal_NeedsMigration(t *testing.T) {
	type vault struct{ Gold int }
	type game struct{ Bank *vault }
	bank, path := &vault{100}, tempFile(t)
	require.NoError(t, startAndSave(t, path, keep.Kind[game]{}, map[string]*game{"a": {bank}, "b": {bank}}))
	bank.Gold = 70

	k := keep.Kind[game]{Name: "game", External: map[string]any{"bank": bank}}
	err := startAndSave(t, path, k, nil)
	require.ErrorContains(t, err, `own copies of "bank"`)
	require.ErrorContains(t, err, "add a migration")

	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []keep.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: func(g *game) (*game, error) {
		g.Bank = bank
		return g, nil
	}}}
	require.NoError(t, startAndSave(t, path, k, nil))
	require.NoError(t, startAndSave(t, path, k, map[string]*game{"c": {bank}}))
	s := register(t, open(t, path, nil), k)
	for _, id := range []string{"a", "b", "c"} {
		require.Same(t, bank, load(t, s, id).Bank, id)
	}
}

func TestAddedExternal_OnlyIfCopiesAreLikely(t *testing.T) {
	type card struct{ Cost int }
	type guild struct {
		sync.Mutex
		Gold int
	}
	type hub struct{ Rooms int }
	type game struct {
		Card   *card
		Guild  *guild
		Prices map[string]int
	}
	ace, red, prices := &card{1}, &guild{}, map[string]int{}
	with := func(name string, value any) keep.Kind[game] {
		return keep.Kind[game]{External: map[string]any{"ace": ace, "red": red, "prices": prices, name: value}}
	}
	path := tempFile(t)
	require.NoError(t, startAndSave(t, path, keep.Kind[game]{}, nil))
	require.NoError(t, startAndSave(t, path, with("ace", ace), map[string]*game{"a": {ace, red, prices}}), "there are no games")
	require.NoError(t, startAndSave(t, path, with("king", &card{2}), nil), "a catalog grows")
	require.NoError(t, startAndSave(t, path, with("hub", &hub{}), nil), "no stored game has that type")
	require.ErrorContains(t, startAndSave(t, path, with("stock", map[string]int{}), nil), `"stock"`)

	k := with("blue", &guild{})
	require.ErrorContains(t, startAndSave(t, path, k, nil), `list "blue" in Kind.Without`)
	k.Without = []string{"blue"}
	require.NoError(t, startAndSave(t, path, k, map[string]*game{"b": {}}))
	k.Without = nil
	require.NoError(t, startAndSave(t, path, k, nil), "a release has run with the name")
}
