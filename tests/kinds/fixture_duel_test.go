package kinds_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// at returns the state of duel "d" at a seq.
func at(t *testing.T, s *savepoint.Store[duel], seq uint64) savepoint.State[duel] {
	t.Helper()
	st, err := s.At(t.Context(), "d", savepoint.AtSeq(seq))
	require.NoError(t, err)
	return st
}

// duelV1 and duel are two versions of one game. Version 2 renames the phase "turn" to "playing",
// computes a pot, replaces the event "played" by "laid", whose card has two parts, and drops the
// event "noted".
type duelV1 struct {
	Phase  string
	Turn   int
	Hands  map[int][]string
	Opened time.Time
	Stake  float64
	Big    uint64
	Mark   []byte
}

type duel struct {
	Phase  string
	ToMove int
	Hands  map[int][]string
	Opened time.Time
	Stake  float64
	Big    uint64
	Mark   []byte
	Pot    int
	Left   int // the cards in all hands
}

type playedV1 struct {
	Seat int
	Card string
}

func (e playedV1) Apply(g *duelV1, m savepoint.Meta) error {
	if g.Hands == nil {
		*g = openedV1(m.Time)
	}
	i := slices.Index(g.Hands[e.Seat], e.Card)
	if i < 0 {
		return fmt.Errorf("seat %d has no %s", e.Seat, e.Card)
	}
	g.Phase, g.Turn, g.Hands[e.Seat] = "turn", 1-e.Seat, slices.Delete(g.Hands[e.Seat], i, i+1)
	return nil
}

// openedV1 returns the state that the first move of a duel starts from.
func openedV1(at time.Time) duelV1 {
	return duelV1{Phase: "turn", Opened: at, Stake: 2, Big: 1 << 63, Mark: []byte{0, 255},
		Hands: map[int][]string{0: {"7H", "8H", "9H", "TH"}, 1: {"7S", "8S", "9S", "TS"}}}
}

type notedV1 struct{ Text string }

func (notedV1) Apply(*duelV1, savepoint.Meta) error { return nil }

type laid struct {
	Seat       int
	Rank, Suit string
}

func (e laid) Check(g *duel, _ savepoint.Meta) error {
	if g.ToMove != e.Seat {
		return table.ErrNotYourTurn
	}
	return nil
}

func (e laid) Apply(g *duel, m savepoint.Meta) error {
	if g.Hands == nil {
		up, err := duelUp(openedV1(m.Time))
		if err != nil {
			return err
		}
		*g = up
	}
	i := slices.Index(g.Hands[e.Seat], e.Rank+e.Suit)
	if i < 0 {
		return fmt.Errorf("seat %d has no %s%s", e.Seat, e.Rank, e.Suit)
	}
	g.Phase, g.ToMove, g.Hands[e.Seat] = "playing", 1-e.Seat, slices.Delete(g.Hands[e.Seat], i, i+1)
	g.Left--
	return nil
}

func duelUp(o duelV1) (duel, error) {
	n := duel{Phase: o.Phase, ToMove: o.Turn, Hands: o.Hands, Opened: o.Opened, Stake: o.Stake, Big: o.Big, Mark: o.Mark, Pot: int(2 * o.Stake)}
	for _, hand := range o.Hands {
		n.Left += len(hand)
	}
	if n.Phase == "turn" {
		n.Phase = "playing"
	}
	return n, nil
}

func duelDown(n duel) (duelV1, error) {
	o := duelV1{Phase: n.Phase, Turn: n.ToMove, Hands: n.Hands, Opened: n.Opened, Stake: n.Stake, Big: n.Big, Mark: n.Mark}
	if o.Phase == "playing" {
		o.Phase = "turn"
	}
	return o, nil
}

func laidUp(o playedV1) (laid, error) {
	return laid{Seat: o.Seat, Rank: o.Card[:1], Suit: o.Card[1:]}, nil
}

// duelMigrations returns the migrations from version 1 to 2: of the state, of a renamed event and
// of a dropped one.
func duelMigrations() []savepoint.Migration {
	return []savepoint.Migration{
		{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Up: savepoint.StructMigration(duelUp), Down: savepoint.StructMigration(duelDown)},
		{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Event: "played", Rename: "laid", Up: savepoint.StructMigration(laidUp)},
		{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Event: "noted", Drop: true},
	}
}

// duelKindV1 returns the kind of version 1, without a snapshot at Close.
func duelKindV1(st savepoint.Strategy) savepoint.Kind[duelV1] {
	return savepoint.Kind[duelV1]{Name: "duel", Strategy: st, Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off},
		Events:     savepoint.Events[duelV1]{"played": playedV1{}, "noted": notedV1{}},
		Unrecorded: true,
		Phase:      func(g *duelV1) string { return g.Phase }}
}

// duelKind returns the kind of version 2, with its migrations and without a snapshot at Close.
func duelKind(st savepoint.Strategy) savepoint.Kind[duel] {
	return savepoint.Kind[duel]{Name: "duel", Version: savepoint.V(2, 0, 0), Strategy: st,
		Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off}, Migrations: duelMigrations(),
		Events:     savepoint.Events[duel]{"laid": laid{}},
		Unrecorded: true,
		Phase:      func(g *duel) string { return g.Phase },
		Legal:      map[string][]string{"": {"playing"}, "playing": {"over"}}}
}

// playV1 appends the first n moves of a duel, with a note before the last one.
func playV1(t *testing.T, s *savepoint.Store[duelV1], id string, n int) {
	t.Helper()
	for i := range n {
		card := fmt.Sprintf("%c%c", "789T"[i/2], "HS"[i%2])
		if i == n-1 {
			_, err := s.Append(t.Context(), id, notedV1{Text: "so far"})
			require.NoError(t, err)
		}
		_, err := s.Append(t.Context(), id, playedV1{Seat: i % 2, Card: card})
		require.NoError(t, err)
	}
}
