//go:build slow

package rollback_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// This file tests the history of games that two releases have played by different rules.

func undoLast[S any](t *testing.T, s *sp.Store[S]) error {
	_, err := s.Update(t.Context(), "g", func(m *sp.Machine[S]) error { return m.RevertTo(sp.BeforeLast()) })
	return err
}

func doubling(strategy sp.Strategy) sp.Kind[pot] {
	k := potKind(strategy)
	k.Events = sp.Events[pot]{"bet": doubleBet{}}
	return k
}

// countedBet follows the rule of bet, and counts the bets in a new field.
type countedBet bet

func (e countedBet) Apply(p *jackpot, _ sp.Meta) error {
	p.Stage, p.Chips, p.Jackpot = e.Stage, p.Chips+e.N, p.Jackpot+1
	return nil
}

func counting(strategy sp.Strategy) sp.Kind[jackpot] {
	k := jackpotKind(strategy, v1)
	k.Events = sp.Events[jackpot]{"bet": countedBet{}}
	return k
}

func TestPrevious_UndoAfterAnUndo(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	games := served(t, path, doubling(sp.Hybrid))
	for range 3 {
		must(games.Append(ctx, "g", doubleBet{N: 5}))
	}
	require.NoError(t, undoLast(t, games))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	assert.ErrorIs(t, undoLast(t, old), sp.ErrNewer, "it would halve the first bet too")
}

func TestPrevious_UndoAfterAnAbandonedRollback(t *testing.T) {
	for _, abandoned := range []bool{false, true} {
		ctx, path := t.Context(), shortPath(t)
		old := served(t, path, potKind(sp.Hybrid))
		must(old.Append(ctx, "g", bet{N: 1}))
		must(old.Append(ctx, "g", bet{N: 1}))
		require.NoError(t, old.DB().Close())
		games := served(t, path, counting(sp.Hybrid))
		must(games.Append(ctx, "g", countedBet{N: 1}))
		if abandoned {
			rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
			command(t, 0, []string{"migrate", path, "-yes"})
		}
		require.NoError(t, undoLast(t, games))
		assert.NoError(t, undoLast(t, games), "abandoned: %v", abandoned)
	}
}

// The replay stops at a move that the previous release lacks, so nothing can confirm the bet before it.
func TestPrevious_PastIsRefusedAfterTheClockWentBack(t *testing.T) {
	for _, back := range []time.Duration{0, time.Hour} {
		ctx, path, clock := t.Context(), shortPath(t), dbtest.NewClock()
		opt := sp.Options{Admin: true, Now: clock.Now, Logger: slog.New(slog.DiscardHandler)}
		dbtest.WithKind(t, path, opt, jackpotKind(sp.Hybrid, v1), func(games *sp.Store[jackpot]) {
			must(games.Append(ctx, "g", richBet{N: 5}))
			must(games.Append(ctx, "g", doubled{}))
			clock.Turn(-back)
			rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
		})
		dbtest.WithKind(t, path, opt, potKind(sp.Hybrid), func(old *sp.Store[pot]) {
			assert.Equal(t, 20, must(old.Load(ctx, "g")).Value.Chips)
			past, err := old.At(ctx, "g", sp.AtSeq(1))
			assert.ErrorIs(t, err, sp.ErrNoPoint, "the players saw 10 chips, not %d; the clock went back by %v", past.Value.Chips, back)
		})
	}
}

func TestPrevious_PastIsRefusedAfterTheClockWentBackOffline(t *testing.T) {
	ctx, path, clock := t.Context(), shortPath(t), dbtest.NewClock()
	opt := sp.Options{Now: clock.Now, Logger: slog.New(slog.DiscardHandler)}
	dbtest.WithKind(t, path, opt, jackpotKind(sp.Hybrid, v1), func(games *sp.Store[jackpot]) {
		must(games.Append(ctx, "g", richBet{N: 5}))
		must(games.Append(ctx, "g", doubled{}))
		clock.Turn(-time.Hour)
		must(games.Append(ctx, "g", richBet{N: 1}))
	})
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	dbtest.WithKind(t, path, opt, potKind(sp.Hybrid), func(old *sp.Store[pot]) {
		assert.Equal(t, 22, must(old.Load(ctx, "g")).Value.Chips)
		past, err := old.At(ctx, "g", sp.AtSeq(1))
		assert.ErrorIs(t, err, sp.ErrNoPoint, "the players saw 10 chips, not %d", past.Value.Chips)
	})
}

// faultyBet is like bet, but fails for a bet of 13.
type faultyBet bet

func (e faultyBet) Apply(p *pot, m sp.Meta) error {
	if e.N == 13 {
		return errors.New("unlucky")
	}
	return bet(e).Apply(p, m)
}

// An abandoned rollback declares no other rules, but the game loads from its state and needs no repair.
func TestPrevious_FaultyRecordBeforeAnAbandonedRollback(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	games := served(t, path, doubling(sp.Hybrid))
	must(games.Append(ctx, "earlier", doubleBet{N: 1}))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())

	games = served(t, path, potKind(sp.Hybrid))
	for _, n := range []int{1, 2, 13, 4} {
		must(games.Append(ctx, "g", bet{N: n}))
	}
	rollBack(t, path, cli.Kind(doubling(sp.Hybrid)))
	command(t, 0, []string{"migrate", path, "-yes"})
	require.NoError(t, games.DB().Close())

	faulty := potKind(sp.Hybrid)
	faulty.Events = sp.Events[pot]{"bet": faultyBet{}}
	_, err := served(t, path, faulty).At(ctx, "g", sp.AtSeq(2))
	assert.ErrorIs(t, err, sp.ErrNoPoint)
}

func TestPrevious_TwoReleasesBack(t *testing.T) {
	for _, strategy := range []sp.Strategy{sp.Hybrid, sp.EventSourced} {
		t.Run(fmt.Sprint(strategy), func(t *testing.T) {
			ctx, path := t.Context(), shortPath(t)
			second := served(t, path, doubling(strategy))
			must(second.Append(ctx, "g", doubleBet{N: 500}))
			require.NoError(t, second.DB().Close())
			third := served(t, path, jackpotKind(strategy, v1)) // the same rule, and a new field
			require.Equal(t, 1000, must(third.Load(ctx, "g")).Value.Chips)
			rollBack(t, path, cli.Kind(potKind(strategy)))
			require.NoError(t, third.DB().Close())
			requireSound(t, served(t, path, potKind(strategy)), "g")
		})
	}
}

func TestPrevious_FaultyCallback(t *testing.T) {
	check := func(p *pot) {
		if p.Chips == 13 {
			panic("unlucky")
		}
	}
	for name, spoil := range map[string]func(*sp.Kind[pot]){
		"Phase panics":    func(k *sp.Kind[pot]) { k.Phase = func(p *pot) string { check(p); return p.Stage } },
		"Validate panics": func(k *sp.Kind[pot]) { k.Validate = func(p *pot) error { check(p); return nil } },
		"Labels panics":   func(k *sp.Kind[pot]) { k.Labels = func(p *pot) []string { check(p); return nil } },
	} {
		t.Run(name, func(t *testing.T) {
			path, faulty := shortPath(t), potKind(sp.Hybrid)
			spoil(&faulty)
			old := served(t, path, potKind(sp.Hybrid))
			must(old.Append(t.Context(), "g", bet{N: 13}))
			require.NoError(t, old.DB().Close())
			served(t, path, faulty)
			rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
		})
	}
}

func TestPrevious_CompactsLaterGames(t *testing.T) {
	for _, rolledBack := range []bool{false, true} {
		ctx, path := t.Context(), shortPath(t)
		if rolledBack {
			games := served(t, path, counting(sp.EventSourced))
			must(games.Append(ctx, "other", countedBet{N: 1}))
			rollBack(t, path, cli.Kind(potKind(sp.EventSourced)))
			require.NoError(t, games.DB().Close())
		}
		old := served(t, path, potKind(sp.EventSourced))
		for range 5 {
			must(old.Append(ctx, "g", bet{N: 1}))
		}
		must(old.Append(ctx, "g", bet{Stage: "over"}))
		must(old.Compact(ctx, "g", sp.Latest()))
		_, err := old.At(ctx, "g", sp.AtSeq(1))
		assert.ErrorIs(t, err, sp.ErrCompacted, "rolled back: %v", rolledBack)
	}
}

func TestPrevious_RebuildWithATag(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	games := served(t, path, jackpotKind(sp.Hybrid, v1))
	must(games.Append(ctx, "g", richBet{N: 5}))
	must(games.Snapshot(ctx, "g", sp.Tag("round")))
	must(games.Append(ctx, "g", richBet{N: 5}))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	must(old.Rebuild(ctx, "g", sp.RebuildOptions{}))
	assert.Equal(t, 10, must(old.At(ctx, "g", sp.AtSeq(2))).Value.Chips)
	requireSound(t, old, "g")
}

func TestPrevious_ChangedRuleWithASnapshot(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	games := served(t, path, doubling(sp.Hybrid))
	must(games.Append(ctx, "g", doubleBet{N: 5}))
	must(games.Snapshot(ctx, "g"))
	must(games.Append(ctx, "g", doubleBet{5, "over"}))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	assert.Empty(t, must(old.Verify(ctx, "g")).Divergences)
	_, err := old.Compact(ctx, "g", sp.Latest())
	assert.NoError(t, err)
}

func TestPrevious_DeletedGameIsCompacted(t *testing.T) {
	games, path := played(t, v1)
	must(games.Delete(t.Context(), "g"))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	_, err := old.Compact(t.Context(), "g", sp.Latest())
	assert.NoError(t, err)
	must(old.Append(t.Context(), "g", bet{N: 1}))
	requireSound(t, old, "g")
}

func TestPrevious_ReusedIDAfterAChangedRule(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	games := served(t, path, doubling(sp.Hybrid))
	must(games.Append(ctx, "g", doubleBet{N: 500}))
	must(games.Delete(ctx, "g"))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	must(old.Append(ctx, "g", bet{N: 1}))
	requireSound(t, old, "g")
}

func TestPrevious_UntouchedGameAfterAKill(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	old := served(t, path, potKind(sp.Hybrid))
	must(old.Append(ctx, "g", bet{N: 5}))
	must(old.Append(ctx, "g", bet{N: 5}))
	path = dbfile.Copied(t, path)
	games := served(t, path, doubling(sp.Hybrid))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	assert.Equal(t, 10, must(served(t, path, potKind(sp.Hybrid)).Load(ctx, "g")).Value.Chips)
}
