//go:build slow

package rollback_test

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/view"
)

// This file tests reads of unrecorded past states, after a restart or a changed rule.

type (
	cappedBet   bet // counts at most 10 chips
	branchedBet bet // counts twice from version 1.1 on
)

func (e cappedBet) Apply(p *pot, m sp.Meta) error { return bet{min(e.N, 10), e.Stage}.Apply(p, m) }

func (e branchedBet) Apply(p *pot, m sp.Meta) error {
	if m.Version.Minor == 0 {
		return bet(e).Apply(p, m)
	}
	return doubleBet(e).Apply(p, m)
}

// potRelease has no phases, so a bet's Stage can be any text.
func potRelease(minor uint16, rule sp.Event[pot]) sp.Kind[pot] {
	return sp.Kind[pot]{Name: "pot", Version: sp.V(1, minor, 0), Events: sp.Events[pot]{"bet": rule}, Unrecorded: true}
}

func placeBets(t *testing.T, games *sp.Store[pot], bets ...int) {
	for _, n := range bets {
		games.Go(t.Context(), "g", bet{N: n})
	}
	require.NoError(t, games.DB().Flush(t.Context()))
}

func singleChips(n int) []int { return slices.Repeat([]int{1}, n) }

// firstBets starts version 1.0 on a new file, and places bets.
func firstBets(t *testing.T, bets ...int) *sp.Store[pot] {
	games := served(t, shortPath(t), potRelease(0, bet{}))
	placeBets(t, games, bets...)
	return games
}

func redeploy(t *testing.T, games *sp.Store[pot], k sp.Kind[pot]) *sp.Store[pot] {
	require.NoError(t, games.DB().Close())
	return served(t, games.DB().Path(), k)
}

const noPoint = -1

// chipsAt returns the chips after each of some records, or noPoint.
func chipsAt(t *testing.T, games *sp.Store[pot], seqs ...uint64) (chips []int) {
	t.Helper()
	for _, seq := range seqs {
		s, err := games.At(t.Context(), "g", sp.AtSeq(seq))
		if err != nil {
			require.ErrorIs(t, err, sp.ErrNoPoint)
			s.Value.Chips = noPoint
		}
		chips = append(chips, s.Value.Chips)
	}
	return chips
}

// chipsReplayed is like chipsAt, but reads all states with States.
func chipsReplayed(t *testing.T, games *sp.Store[pot]) (chips []int) {
	t.Helper()
	v := view.New(games, func(p *pot, _ string) int { return p.Chips })
	for s, err := range v.States(t.Context(), "g", "", sp.AtSeq(1)) {
		if err != nil {
			require.ErrorIs(t, err, sp.ErrNoPoint)
			s.Value = noPoint
		}
		chips = append(chips, s.Value)
	}
	return chips
}

func TestPast_ConfirmedByADigest(t *testing.T) {
	games := redeploy(t, firstBets(t, append(singleChips(70), 99)...), potRelease(1, cappedBet{}))
	assert.Equal(t, []int{1, 64, noPoint}, chipsAt(t, games, 1, 64, 65))
	all := chipsReplayed(t, games)
	require.Len(t, all, 65)
	assert.Equal(t, []int{64, noPoint}, all[63:])

	_, err := games.Recover(t.Context(), "g", sp.RecoverOptions{To: sp.AtSeq(70)})
	dbtest.AssertError(t, err, sp.ErrNoPoint, "Meta.Version")
	dbtest.Rebuild(t, games, "g")
	must(games.Recover(t.Context(), "g", sp.RecoverOptions{To: sp.AtSeq(70)}))
	assert.Equal(t, 70, dbtest.Load(t, games, "g").Value.Chips)
}

type (
	bonusMove    struct{} // of version 1.0
	gemBonusMove struct{} // of version 1.1
)

func (bonusMove) Apply(p *widerPurse, _ sp.Meta) error {
	p.Extra++
	return nil
}

func (gemBonusMove) Apply(p *widestPurse, _ sp.Meta) error {
	p.Extra++
	p.Gems++
	return nil
}

// Version 1.0 finds only that the rollback's state differs from its replay of the moves of version
// 1.1. A changed rule would look the same, so it must not return the replayed states.
func TestPast_NotConfirmedAcrossALossyDown(t *testing.T) {
	first := sp.Kind[widerPurse]{Name: "purse", Version: v1, Events: sp.Events[widerPurse]{"bonus": bonusMove{}}, Unrecorded: true}
	minor := sp.Kind[widestPurse]{Name: "purse", Version: sp.V(1, 1, 0), Events: sp.Events[widestPurse]{"bonus": gemBonusMove{}}, Unrecorded: true}
	minor.Strategy = sp.EventSourced
	t.Setenv("SAVEPOINT_ACCEPT_LOSS_OF", "purse:Gems")
	for _, c := range []struct{ lossy, deleted bool }{{false, true}, {true, true}, {true, false}} {
		ctx, path := t.Context(), shortPath(t)
		created := served(t, path, first)
		must(created.Save(ctx, "g", widerPurse{}))
		require.NoError(t, created.DB().Close())
		games := served(t, path, minor)
		must(games.Append(ctx, "g", gemBonusMove{}))
		must(games.Append(ctx, "g", gemBonusMove{}))
		if c.deleted {
			must(games.Delete(ctx, "g"))
		}
		require.NoError(t, games.DB().Close())

		major := minor
		major.Version = v2
		same := func(d sp.Doc) (sp.Doc, error) { return d, nil }
		down := sp.StructMigration(func(p widestPurse) (widerPurse, error) {
			if c.lossy {
				p.Extra = 0
			}
			return widerPurse{p.Gold, p.Extra}, nil
		})
		major.Migrations = []sp.Migration{
			{From: v1, To: minor.Version, Up: same, Down: down},
			{From: minor.Version, To: v2, Up: same, Down: same},
		}
		games = served(t, path, major)
		must(games.Migrate(ctx, sp.MigrateOptions{To: v1, AcceptLoss: true}))
		require.NoError(t, games.DB().Close())

		previous := served(t, path, first)
		if !c.deleted {
			assert.Zero(t, must(previous.Load(ctx, "g")).Value.Extra)
		}
		past, err := previous.At(ctx, "g", sp.AtSeq(2))
		if c.lossy {
			assert.ErrorIs(t, err, sp.ErrNoPoint)
		} else {
			require.NoError(t, err)
			assert.Equal(t, 1, past.Value.Extra)
		}
		require.NoError(t, previous.DB().Close())
		assert.Equal(t, 1, must(served(t, path, major).At(ctx, "g", sp.AtSeq(2))).Value.Extra)
	}
}

func TestPast_NotConfirmedAcrossASave(t *testing.T) {
	games := firstBets(t, 99, 1)
	must(games.Save(t.Context(), "g", pot{}))
	placeBets(t, games, singleChips(64)...)
	require.NoError(t, dbtest.Revert(t, games, "g", sp.AtSeq(2)))
	assert.Equal(t, []int{noPoint}, chipsAt(t, redeploy(t, games, potRelease(1, cappedBet{})), 1))
}

func TestPast_ItemsRead(t *testing.T) {
	const moves = 600
	for _, every := range []int{2, moves} {
		var items atomic.Int64
		count := faulty.ChangeItems(func(string, *engine.Item) bool { items.Add(1); return false })
		opt := sp.Options{Engine: faulty.NewMemory(faulty.KeepOpen(), count), NoVerify: true}
		k := potRelease(0, bet{})
		k.Snapshot.Events = every
		k.Snapshot.Keep = moves
		dbtest.WithKind(t, "counted", opt, k, func(games *sp.Store[pot]) { placeBets(t, games, singleChips(moves)...) })
		dbtest.WithKind(t, "counted", opt, k, func(games *sp.Store[pot]) {
			for _, seq := range []uint64{5, 63} {
				items.Store(0)
				assert.Equal(t, []int{int(seq)}, chipsAt(t, games, seq))
				assert.Less(t, int(items.Load()), 4*64, "At, with a snapshot every %d", every)
			}
			items.Store(0)
			assert.Len(t, chipsReplayed(t, games), moves)
			assert.Less(t, int(items.Load()), 10*moves, "States, with a snapshot every %d", every)
		})
	}
}

func TestPast_RebuildAfterARestart(t *testing.T) {
	games := redeploy(t, firstBets(t, 1, 1), potRelease(0, bet{}))
	placeBets(t, games, 1, 1)
	games = redeploy(t, games, potRelease(1, doubleBet{}))
	dbtest.Rebuild(t, games, "g")
	assert.Equal(t, []int{2, 4, 6, 8}, chipsAt(t, games, 1, 2, 3, 4))
}

// The tagged snapshot at record 1 and the undo in record 4 stay as they were played.
func TestPast_RebuildAfterUncorrectedStates(t *testing.T) {
	games := firstBets(t, 1)
	must(games.Snapshot(t.Context(), "g", sp.Tag("round")))
	placeBets(t, games, 1, 1)
	require.NoError(t, undoLast(t, games))
	placeBets(t, games, 1, 1)
	games = redeploy(t, games, potRelease(1, doubleBet{}))
	dbtest.Rebuild(t, games, "g")
	want := []int{1, 4, 6, 2, 6, 8, 8}
	assert.Equal(t, want, chipsAt(t, games, 1, 2, 3, 4, 5, 6, 7))
	assert.Equal(t, want, chipsReplayed(t, games))
}

func TestPast_RebuildAfterRecordedMoves(t *testing.T) {
	recorded := potRelease(0, bet{})
	recorded.Recorded, recorded.Unrecorded = true, false
	games := served(t, shortPath(t), recorded)
	placeBets(t, games, 1, 1)
	games = redeploy(t, games, potRelease(0, bet{}))
	placeBets(t, games, 1, 1)
	games = redeploy(t, games, potRelease(1, doubleBet{}))
	dbtest.Rebuild(t, games, "g")
	assert.Equal(t, []int{1, 2, noPoint, 4, 8}, chipsAt(t, games, 1, 2, 3, 4, 5))
	assert.Equal(t, []int{1, 2, noPoint}, chipsReplayed(t, games))
	require.NoError(t, dbtest.Revert(t, games, "g", sp.AtSeq(3)))
	assert.Equal(t, 6, dbtest.Load(t, games, "g").Value.Chips)
}

func TestPast_BeforeARejectedMove(t *testing.T) {
	for name, c := range map[string]struct {
		strategy sp.Strategy
		minor    uint16
		save     bool
		want     int
	}{
		"a snapshot follows":  {strategy: sp.Hybrid, want: noPoint},
		"a Save follows":      {strategy: sp.EventSourced, save: true, want: noPoint},
		"declared":            {strategy: sp.EventSourced, minor: 1, want: noPoint},
		"needed for a repair": {strategy: sp.EventSourced, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			first, next := potRelease(0, bet{}), potRelease(c.minor, faultyBet{})
			first.Strategy, next.Strategy = c.strategy, c.strategy
			games := served(t, shortPath(t), first)
			placeBets(t, games, 1, 13)
			if c.save {
				must(games.Save(t.Context(), "g", pot{}))
			}
			assert.Equal(t, []int{c.want}, chipsAt(t, redeploy(t, games, next), 1))
		})
	}
}

func TestPast_OfflineRollbackAfterTheClockWentBack(t *testing.T) {
	for _, strategy := range []sp.Strategy{sp.Hybrid, sp.EventSourced} {
		t.Run(fmt.Sprint(strategy), func(t *testing.T) {
			path, clock := shortPath(t), dbtest.NewClock()
			opt := sp.Options{Now: clock.Now, Logger: slog.New(slog.DiscardHandler)}
			dbtest.WithKind(t, path, opt, doubling(strategy), func(games *sp.Store[pot]) {
				dbtest.AppendAll[pot](t, games, "g", doubleBet{N: 5}, doubleBet{N: 500}) // bet rejects the second.
				clock.Turn(-time.Hour)
				must(games.Delete(t.Context(), "g"))
			})
			rollBack(t, path, cli.Kind(potKind(strategy)))
			assert.Equal(t, []int{noPoint}, chipsAt(t, dbtest.OpenKind(t, path, opt, potKind(strategy)), 1))
		})
	}
}

func TestPast_BeforeARepair(t *testing.T) {
	games := firstBets(t, 1, 1, 1)
	command(t, 0, []string{"set", games.DB().Path(), "pot/g", "Stage=river", "-because", "a typo", "-yes"})
	assert.Equal(t, []int{noPoint, 3}, chipsAt(t, redeploy(t, games, potRelease(1, doubleBet{})), 2, 3))
}

func TestPast_DeletedGameReturns(t *testing.T) {
	games := firstBets(t, 1, 1, 1)
	must(games.Delete(t.Context(), "g"))
	games = redeploy(t, games, potRelease(1, doubleBet{}))
	_, err := games.Recover(t.Context(), "g", sp.RecoverOptions{To: sp.AtSeq(3)})
	require.NoError(t, err)
	assert.Equal(t, 3, dbtest.Load(t, games, "g").Value.Chips)
}

func TestPast_BranchAfterARedaction(t *testing.T) {
	for _, moves := range []uint64{64, 70} {
		games := firstBets(t, singleChips(63)...)
		var named []uint64
		for range moves - 63 {
			named = append(named, must(games.Append(t.Context(), "g", bet{1, "Annika"})).Seq)
		}
		games = redeploy(t, games, potRelease(1, doubleBet{}))
		require.NoError(t, games.Redact(t.Context(), "g", named, func(r *sp.Record[pot]) error {
			r.Event = doubleBet{1, "erased"}
			return nil
		}))
		assert.Equal(t, []int{noPoint}, chipsAt(t, games, 10), "%d moves", moves)
		assert.Equal(t, []int{10}, chipsAt(t, redeploy(t, games, potRelease(1, branchedBet{})), 10), "%d moves", moves)
	}
}

func TestPast_UndoAfterALackedEventIsARefusal(t *testing.T) {
	path := shortPath(t)
	games := served(t, path, jackpotKind(sp.Hybrid, v1))
	dbtest.AppendAll[jackpot](t, games, "g", doubled{}, richBet{N: 1}, richBet{N: 1})
	require.NoError(t, games.DB().Close())
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	err := undoLast(t, served(t, path, potKind(sp.Hybrid)))
	assert.ErrorIs(t, err, sp.ErrNewer)
	refused, ok := errors.AsType[*sp.RefusedError](err)
	require.True(t, ok, "%v", err)
	assert.ErrorContains(t, refused.Why, "the rules have changed")
}

func TestPast_AnotherServerHasContinued(t *testing.T) {
	store := memory.New()
	server := func(k sp.Kind[pot]) *sp.Store[pot] {
		opt := sp.Options{Engine: store.Share(), Shared: true, AcceptLossOf: []string{"pot:"}, Logger: slog.New(slog.DiscardHandler)}
		return dbtest.OpenKind(t, "shared", opt, k)
	}
	newer := server(potRelease(1, doubleBet{}))
	must(newer.Append(t.Context(), "other", doubleBet{}))
	older := server(potRelease(0, bet{}))
	must(older.Append(t.Context(), "g", bet{}))
	dbtest.AppendAll[pot](t, newer, "g", doubleBet{N: 1}, doubleBet{N: 1})
	must(newer.Snapshot(t.Context(), "g"))
	assert.Equal(t, []int{noPoint}, chipsAt(t, older, 2))
}

func TestPast_CloseStoresNoUnconfirmedResult(t *testing.T) {
	endless := potKind(sp.Hybrid)
	endless.Final = nil
	games := served(t, shortPath(t), endless)
	dbtest.OverBudget(games.DB(), "pot")
	dbtest.AppendAll[pot](t, games, "g", bet{N: 1}, bet{4, "over"})
	accident := served(t, dbfile.Copied(t, games.DB().Path()), doubling(sp.Hybrid))
	assert.Equal(t, 5, dbtest.Load(t, redeploy(t, accident, potKind(sp.Hybrid)), "g").Value.Chips)
}
