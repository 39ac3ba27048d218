//go:build slow

package rollback_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// This file tests reads of the unrecorded states before a set or a recovery.

func TestPast_RepairWithoutASnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		set      string
		next     sp.Kind[pot]
		want     int
		warnings int
	}{
		"another field shows the change": {"Stage=river", potRelease(1, doubleBet{}), noPoint, 0},
		"an undeclared change":           {"Stage=river", potRelease(0, doubleBet{}), noPoint, 0},
		"the repair hides the change":    {"Chips=30", potRelease(1, doubleBet{}), 4, 1},
		"a branch keeps the rule":        {"Stage=river", potRelease(1, branchedBet{}), 2, 1},
		"the same release":               {"Chips=30", potRelease(0, bet{}), 2, 0},
	} {
		for reader, read := range map[string]func(*testing.T, *sp.Store[pot]) int{
			"At":     func(t *testing.T, games *sp.Store[pot]) int { return chipsAt(t, games, 2)[0] },
			"States": func(t *testing.T, games *sp.Store[pot]) int { return append(chipsReplayed(t, games), noPoint)[1] },
		} {
			t.Run(name+"/"+reader, func(t *testing.T) {
				long.OneIn(t, 3)
				games := firstBets(t, 1, 1, 1)
				repairPot(t, games, c.set)
				require.True(t, must(games.DeleteSnapshot(t.Context(), "g", 3)))
				require.NoError(t, games.DB().Close())

				var log strings.Builder
				opt := sp.Options{NoVerify: true, Logger: slog.New(slog.NewTextHandler(&log, nil))}
				games = dbtest.OpenKind(t, games.DB().Path(), opt, c.next)
				assert.Equal(t, []int{c.want, c.want}, []int{read(t, games), read(t, games)})
				require.NoError(t, games.DB().Close())
				assert.Equal(t, c.warnings, strings.Count(log.String(), "before a repair cannot be confirmed"))
			})
		}
	}
}

func TestPast_BeforeARecoveredError(t *testing.T) {
	release := func(rule sp.Event[pot]) sp.Kind[pot] {
		k := potRelease(0, rule)
		k.Snapshot.OnClose = sp.Off
		return k
	}
	games := served(t, shortPath(t), release(anyBet{}))
	dbtest.AppendAll[pot](t, games, "g", anyBet{N: 20}, anyBet{N: 1}, anyBet{N: 500}, anyBet{N: 1})
	games = redeploy(t, games, release(bet{})) // It rejects the third bet.
	must(games.Recover(t.Context(), "g", sp.RecoverOptions{Partial: true, TakeBack: true}))
	s, err := games.At(t.Context(), "g", sp.BeforeError())
	require.NoError(t, err)
	assert.Equal(t, 21, s.Value.Chips)
	assert.Equal(t, []int{noPoint, 21}, chipsAt(t, games, 1, 2), "the recovery confirms only its own state")

	games = redeploy(t, games, release(halfBet{}))
	assert.Equal(t, []int{noPoint, noPoint}, chipsAt(t, games, 1, 2), "the recovery's state contradicts them")
}

func TestPast_BeforeARecoveryByOtherRules(t *testing.T) {
	first := potRelease(0, anyBet{})
	first.Snapshot.OnClose = sp.Off
	games := served(t, shortPath(t), first)
	dbtest.AppendAll[pot](t, games, "g", anyBet{N: 20}, anyBet{N: 2}, anyBet{N: 500}, anyBet{N: 1})
	games = redeploy(t, games, potRelease(1, halfBet{}))
	must(games.Recover(t.Context(), "g", sp.RecoverOptions{Partial: true, TakeBack: true}))
	assert.Equal(t, []int{noPoint, 11}, chipsAt(t, games, 1, 2), "nobody has seen 10 chips")
}

type (
	anyBet  bet // has no limit
	halfBet bet // rejects the same bets as bet
)

func (e anyBet) Apply(p *pot, _ sp.Meta) error {
	p.Chips += e.N
	return nil
}

func (e halfBet) Apply(p *pot, m sp.Meta) error { return bet{N: e.N / 2}.Apply(p, m) }
