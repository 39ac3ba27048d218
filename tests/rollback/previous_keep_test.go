//go:build slow

package rollback_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// Both releases run in this process, so the previous one lacks the joker only because that does not
// implement its interface.
type (
	oldCard interface{ rank() int }
	newCard interface{ face() string }
	ace     struct{ Suit int }
	joker   struct{ Color int }

	oldHand struct {
		cards []oldCard
		score int
	}
	newHand struct {
		cards        []newCard
		score, bonus int
	}
)

func (ace) rank() int      { return 1 }
func (ace) face() string   { return "A" }
func (joker) face() string { return "*" }

func init() {
	sp.RegisterType("ace", ace{})
	sp.RegisterType("joker", joker{})
}

func TestPrevious_Keep(t *testing.T) {
	for _, version := range []sp.Version{v1, sp.V(1, 1, 0), v2} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			long.Sample(t, version == v2)
			t.Parallel()
			ctx, path := t.Context(), shortPath(t)
			previous, newer := keep.Kind[oldHand]{Name: "hand"}, keep.Kind[newHand]{Name: "hand", Version: version}
			if same := func(d sp.Doc) (sp.Doc, error) { return d, nil }; version == v2 {
				newer.Migrations = []keep.Migration{{From: v1, To: v2, Up: same, Down: same}}
			}
			hands := must(keep.Register(openServed(t, path), newer))
			room := &newHand{[]newCard{ace{1}, joker{2}}, 3, 4}
			must(hands.Save(ctx, "played", room))
			must(hands.Save(ctx, "idle", &newHand{[]newCard{joker{5}}, 6, 7}))
			out := rollBack(t, path, cli.KeepKind(previous))
			assert.Contains(t, out, "no field for oldHand.bonus.")
			assert.Contains(t, out, "external value joker. Such values become nil, also in slices")
			room.score++
			seq := must(hands.Save(ctx, "played", room)).Seq
			assert.Equal(t, seq, must(hands.Save(ctx, "played", room)).Seq, "an unchanged game stores nothing")
			rehearse(t, 0, path, cli.KeepKind(previous))
			require.NoError(t, hands.Machines().DB().Close())

			old := must(keep.Register(openServed(t, path), previous))
			game := must(old.Load(ctx, "played")).Value
			require.Equal(t, &oldHand{[]oldCard{ace{1}, nil}, 4}, game)
			game.score++
			must(old.Save(ctx, "played", game))
			requireSound(t, old.Machines(), "played", "idle")
			rehearse(t, 0, path, cli.KeepKind(newer))
			require.NoError(t, old.Machines().DB().Close())

			hands = must(keep.Register(openServed(t, path), newer))
			assert.Equal(t, &newHand{[]newCard{ace{1}, nil}, 5, 0}, must(hands.Load(ctx, "played")).Value)
			assert.Equal(t, &newHand{[]newCard{joker{5}}, 6, 7}, must(hands.Load(ctx, "idle")).Value)
			for _, err := range hands.Machines().DB().States(ctx, "hand", "played", sp.AtSeq(seq)) {
				require.NoError(t, err, "the states from the rollback's record on")
			}
		})
	}
}

func TestPrevious_RegisteredTypeWithEvents(t *testing.T) {
	type (
		oldDeck struct{ Cards []oldCard }
		newDeck struct{ Cards []newCard }
	)
	same := func(d sp.Doc) (sp.Doc, error) { return d, nil }
	previous := sp.Kind[oldDeck]{Name: "deck"}
	for _, newer := range []sp.Kind[newDeck]{{Name: "deck"}, {Name: "deck", Version: v2, Migrations: []sp.Migration{{From: v1, To: v2, Up: same, Down: same}}}} {
		path := shortPath(t)
		decks := served(t, path, newer)
		must(decks.Save(t.Context(), "g", newDeck{[]newCard{ace{1}, joker{2}}}))
		assert.Contains(t, rollBack(t, path, cli.Kind(previous)), "(joker). Such values become nil")
		rehearse(t, 0, path, cli.Kind(previous))
		require.NoError(t, decks.DB().Close())
		assert.Equal(t, oldDeck{[]oldCard{ace{1}, nil}}, must(served(t, path, previous).Load(t.Context(), "g")).Value)
	}
}

func TestPrevious_KeepLeavesANewPhase(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	previous, newer := overtimeKinds()
	newer.Version = sp.V(1, 1, 0)
	pots := must(keep.Register(openServed(t, path), previous))
	must(pots.Save(ctx, "g", &pot{Stage: "open"}))
	require.NoError(t, pots.Machines().DB().Close())
	pots = must(keep.Register(openServed(t, path), newer))
	game := must(pots.Load(ctx, "g")).Value
	game.Stage = "overtime"
	must(pots.Save(ctx, "g", game))
	rollBack(t, path, cli.KeepKind(previous))
	require.NoError(t, pots.Machines().DB().Close())
	assert.Contains(t, command(t, 0, []string{"show", path, "g", "-at", "2"}), "overtime", "without the types")

	pots = must(keep.Register(openServed(t, path), previous))
	game = must(pots.Load(ctx, "g")).Value
	game.Stage = "mistyped"
	_, err := pots.Save(ctx, "g", game)
	require.ErrorIs(t, err, sp.ErrIllegal)
	game.Stage = "over"
	must(pots.Save(ctx, "g", game))
}

// Without the types, the changes of two minor versions apply to the same state.
func TestShow_KeepAcrossMinorVersions(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	game, chips := new(pot), 100
	for i, version := range []sp.Version{v1, sp.V(1, 1, 0)} {
		pots := must(keep.Register(openServed(t, path), keep.Kind[pot]{Name: "pot", Version: version, Snapshot: sp.SnapshotPolicy{OnClose: sp.Off}}))
		if i > 0 {
			game = must(pots.Load(ctx, "g")).Value
		}
		for range 2 {
			chips++
			game.Chips = chips
			must(pots.Save(ctx, "g", game))
		}
		require.NoError(t, pots.Machines().DB().Close())
	}
	for seq := 1; seq <= 4; seq++ {
		assert.Contains(t, command(t, 0, []string{"show", path, "g", "-at", fmt.Sprint(seq)}), fmt.Sprint(100+seq))
	}
}
