//go:build slow

package rollback_test

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// This file tests that calls which add or remove snapshots do not change unrecorded past states.

func repairPot(t *testing.T, games *sp.Store[pot], assignment string) {
	command(t, 0, []string{"set", games.DB().Path(), "pot/g", assignment, "-because", "a typo", "-yes"})
}

// Record 4 is an undo to record 2, and stays as it was played.
func TestPast_CompactedBeforeARebuild(t *testing.T) {
	for base, want := range map[uint64][]int{2: {6, 8}, 3: {noPoint, noPoint}, 4: {noPoint, noPoint}, 5: {6, 8}} {
		games := firstBets(t, 1, 1, 1)
		require.NoError(t, undoLast(t, games))
		placeBets(t, games, 1, 1)
		require.NoError(t, games.DB().Close())
		opt := sp.Options{Archive: archive.Dir(t.TempDir()), Logger: slog.New(slog.DiscardHandler)}
		games = dbtest.OpenKind(t, games.DB().Path(), opt, potRelease(1, doubleBet{}))
		dbtest.Rebuild(t, games, "g")
		assert.Equal(t, base, must(games.Compact(t.Context(), "g", sp.AtSeq(base))).Base)
		assert.Equal(t, want, chipsAt(t, games, 5, 6), "compacted to %d", base)

		must(games.Unarchive(t.Context(), "g"))
		assert.Equal(t, []int{2, 4, 6, 2, 6, 8, 8}, chipsReplayed(t, games), "unarchived from %d", base)
		assert.Empty(t, must(games.Verify(t.Context(), "g")).Divergences)
	}
}

func TestPast_RebuildAfterARepair(t *testing.T) {
	games := firstBets(t, 1)
	must(games.Snapshot(t.Context(), "g", sp.Tag("round")))
	placeBets(t, games, 1, 1)
	repairPot(t, games, "Stage=river")
	games = redeploy(t, games, potRelease(1, doubleBet{}))
	dbtest.Rebuild(t, games, "g")
	want := []int{1, 4, 6, 3, 6}
	assert.Equal(t, want, chipsAt(t, games, 1, 2, 3, 4, 5))
	assert.Equal(t, want, chipsReplayed(t, games))
}

func TestPast_RedactKeepsOutgoingStates(t *testing.T) {
	for name, replace := range map[string]func(*testing.T, *sp.Store[pot]){
		"set":    func(t *testing.T, games *sp.Store[pot]) { repairPot(t, games, "Chips=30") },
		"Delete": func(t *testing.T, games *sp.Store[pot]) { must(games.Delete(t.Context(), "g")) },
	} {
		t.Run(name, func(t *testing.T) {
			games := firstBets(t, 1, 1)
			must(games.Append(t.Context(), "g", bet{1, "Annika"}))
			replace(t, games)
			must(games.Save(t.Context(), "g", pot{}))
			must(games.Snapshot(t.Context(), "g"))
			require.NoError(t, games.Redact(t.Context(), "g", []uint64{3}, func(r *sp.Record[pot]) error {
				r.Event = bet{1, "erased"}
				return nil
			}))
			games = redeploy(t, games, potRelease(1, doubleBet{}))
			require.Equal(t, []int{noPoint, 3}, chipsAt(t, games, 2, 3))
			assert.Equal(t, "erased", must(games.At(t.Context(), "g", sp.AtSeq(3))).Value.Stage)
		})
	}
}

func TestPast_OutgoingStatesArePruned(t *testing.T) {
	k := potRelease(0, bet{})
	k.Snapshot.Keep = 2
	games := served(t, shortPath(t), k)
	for range 8 {
		must(games.Save(t.Context(), "g", pot{}))
		placeBets(t, games, 1)
		must(games.Delete(t.Context(), "g"))
	}
	kept := 0
	for _, err := range games.Snapshots(t.Context(), "g", sp.SnapshotRange{}) {
		require.NoError(t, err)
		kept++
	}
	assert.LessOrEqual(t, kept, 1+k.Snapshot.Keep)
}

// A trumpSuit is encoded in capitals while capitalSuits is set, so earlier digests prove nothing.
type trumpSuit struct{ name string }

var capitalSuits atomic.Bool

func (s trumpSuit) MarshalText() ([]byte, error) {
	if capitalSuits.Load() {
		return []byte(strings.ToUpper(s.name)), nil
	}
	return []byte(s.name), nil
}

func (s *trumpSuit) UnmarshalText(text []byte) error {
	s.name = strings.ToLower(string(text))
	return nil
}

type (
	trumpPot struct {
		Pot   pot
		Trump trumpSuit
	}
	trumpBet       bet
	doubleTrumpBet bet
)

func (e trumpBet) Apply(p *trumpPot, m sp.Meta) error       { return bet(e).Apply(&p.Pot, m) }
func (e doubleTrumpBet) Apply(p *trumpPot, m sp.Meta) error { return doubleBet(e).Apply(&p.Pot, m) }

func TestPast_CloseStoresNoResultWithAnUncheckableDigest(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	start := func(strategy sp.Strategy, rule sp.Event[trumpPot]) *sp.Store[trumpPot] {
		return served(t, path, sp.Kind[trumpPot]{Name: "pot", Strategy: strategy, Events: sp.Events[trumpPot]{"bet": rule}, Unrecorded: true,
			Phase: func(p *trumpPot) string { return p.Pot.Stage }, Final: []string{"over"}})
	}
	games := start(sp.EventSourced, trumpBet{})
	must(games.Save(ctx, "g", trumpPot{Trump: trumpSuit{"hearts"}}))
	must(games.Snapshot(ctx, "g"))
	must(games.Append(ctx, "g", trumpBet{5, "over"}))
	require.NoError(t, games.DB().Close())

	capitalSuits.Store(true)
	defer capitalSuits.Store(false)
	accident := start(sp.Hybrid, doubleTrumpBet{})
	must(accident.Append(ctx, "other", doubleTrumpBet{}))
	require.NoError(t, accident.DB().Close())
	assert.Equal(t, 5, dbtest.Load(t, start(sp.Hybrid, trumpBet{}), "g").Value.Pot.Chips)
}
