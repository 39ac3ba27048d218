package librarytest

import (
	"context"
	"strings"
	"testing"

	"github.com/emirpasic/gods/maps/treemap"
	"github.com/emirpasic/gods/utils"
	"github.com/google/btree"
	"github.com/looplab/fsm"
	"github.com/notnil/chess"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keep/keeptest"
)

func TestBTree_OutOfOrder(t *testing.T) {
	tree, players := btreeLibrary.create(), newPlayers()
	tree.ReplaceOrInsert(players[0])
	tree.ReplaceOrInsert(players[1])
	players[0].score = 100
	_, err := reloaded(t, btreeLibrary.conversion, tree)
	require.ErrorContains(t, err, "rules")
	require.ErrorContains(t, err, "item 1 is out of order")
}

// The order of the outer tree depends on values that must be converted back first.
func TestBTree_OfConvertedValues(t *testing.T) {
	shorter := func(a, b *chess.Game) bool { return len(a.Moves()) < len(b.Moves()) }
	type games = btree.BTreeG[*chess.Game]
	kind := keep.Kind[Room[games]]{Name: "room", Conversions: []keep.Conversion{BTree(2, shorter), chessLibrary.conversion}}
	newRoom := func() *Room[games] { return &Room[games]{rules: btree.NewG(2, shorter)} }
	keeptest.Restarts(t, kind, newRoom, func(r *Room[games], n int) bool {
		r.rules.Ascend(func(g *chess.Game) bool {
			r.seen = append(r.seen, chessLibrary.move(g, nil, n))
			return true
		})
		r.rules.ReplaceOrInsert(chess.NewGame())
		return n < 4
	})
}

func TestTreeMap_Values(t *testing.T) {
	m := treemap.NewWithStringComparator()
	m.Put("none", nil)
	m.Put("number", 3)
	m.Put("player", &Player{name: "ann"})
	got, err := reloaded(t, TreeMap[string, any](utils.StringComparator), m)
	require.NoError(t, err)
	require.Equal(t, m.Keys(), got.Keys())
	require.Equal(t, m.Values(), got.Values())

	_, err = reloaded(t, TreeMap[string, int](utils.StringComparator), m)
	require.ErrorContains(t, err, "it maps a string to a <nil>")
	_, err = reloaded(t, TreeMap[int, any](utils.IntComparator), m)
	require.ErrorContains(t, err, "it maps a string to")
	_, err = reloaded(t, TreeMap[string, any](func(a, b any) int { return utils.StringComparator(b, a) }), m)
	require.ErrorContains(t, err, "key number is out of order")
}

type Table struct {
	turn   any // a *fsm.FSM, which the other tests' kinds should not find in a registered type
	rounds int
}

func init() { savepoint.RegisterType("table", &Table{}) }

func TestFSM_GameInMetadata(t *testing.T) {
	create := func() *fsm.FSM {
		return fsm.NewFSM("day", fsm.Events{{Name: "next", Src: []string{"day"}, Dst: "night"}, {Name: "next", Src: []string{"night"}, Dst: "day"}},
			fsm.Callbacks{"enter_day": func(_ context.Context, e *fsm.Event) {
				table, _ := e.FSM.Metadata("table")
				table.(*Table).rounds++
			}})
	}
	newTable := func() *Table {
		turn := create()
		table := &Table{turn: turn}
		turn.SetMetadata("table", table)
		return table
	}
	kind := keep.Kind[Table]{Name: "table", Conversions: []keep.Conversion{FSM(create, "table")}}
	keeptest.Restarts(t, kind, newTable, func(table *Table, n int) bool {
		require.NoError(t, table.turn.(*fsm.FSM).Event(t.Context(), "next"))
		require.Equal(t, (n+1)/2, table.rounds)
		return n < 5
	})
}

func TestFSM_PendingTransition(t *testing.T) {
	create := func() *fsm.FSM {
		f := fsm.NewFSM("day", fsm.Events{{Name: "next", Src: []string{"day"}, Dst: "night"}},
			fsm.Callbacks{"leave_day": func(_ context.Context, e *fsm.Event) { e.Async() }})
		f.SetMetadata("first", true)
		return f
	}
	f := create()
	f.DeleteMetadata("first")
	require.ErrorAs(t, f.Event(t.Context(), "next"), new(fsm.AsyncError))
	_, err := reloaded(t, FSM(create, "first"), f)
	require.ErrorContains(t, err, "asynchronous transition")

	require.NoError(t, f.Transition())
	got, err := reloaded(t, FSM(create, "first"), f)
	require.NoError(t, err)
	require.Equal(t, "night", got.Current())
	_, has := got.Metadata("first")
	require.False(t, has)
}

// After each step, all unexported fields of the loaded game must equal those of the original.
func TestChess(t *testing.T) {
	const repeat = "Nf3 Nf6 Ng1 Ng8 "
	for _, c := range []struct {
		name, fen, steps string
		notation         chess.Notation
		want             chess.Method
	}{
		{name: "checkmate", steps: "f3 e5 g4 Qh4#", want: chess.Checkmate},
		{name: "special moves", steps: "e4 Nf6 e5 d5 exd6 e6 dxc7 Be7 cxb8=N O-O"},
		{name: "notation", steps: "g1f3 e7e5", notation: chess.UCINotation{}},
		{name: "tags", steps: "tag e4 tag untag"},
		{name: "white resigns", steps: "e4 resign-white", want: chess.Resignation},
		{name: "black resigns first", steps: "resign-black e4", want: chess.Resignation},
		{name: "agreed", steps: "e4 agree", want: chess.DrawOffer},
		{name: "threefold", steps: repeat + repeat + "claim e4", want: chess.ThreefoldRepetition},
		{name: "fivefold", steps: strings.Repeat(repeat, 4), want: chess.FivefoldRepetition},
		{name: "fifty moves", fen: "4k3/8/8/8/8/8/8/R3K3 b - - 99 80", steps: "Kd8 claim", want: chess.FiftyMoveRule},
		{name: "seventy-five moves", fen: "4k3/8/8/8/8/8/8/R3K3 b - - 149 90", steps: "Kd8", want: chess.SeventyFiveMoveRule},
		{name: "stalemate", fen: "k7/8/8/1Q6/8/8/8/4K3 w - - 0 1", steps: "Qb6", want: chess.Stalemate},
		{name: "material", fen: "4k3/8/8/8/8/8/4q3/4K3 w - - 0 1", steps: "Kxe2", want: chess.InsufficientMaterial},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.notation == nil {
				c.notation = chess.AlgebraicNotation{}
			}
			options := []func(*chess.Game){chess.UseNotation(c.notation)}
			if c.fen != "" {
				start, err := chess.FEN(c.fen)
				require.NoError(t, err)
				options = append(options, start)
			}
			g := chess.NewGame(options...)
			for step := range strings.FieldsSeq(c.steps) {
				switch step {
				case "tag":
					g.AddTagPair("Event", "a \"quoted\"\nname")
					g.AddTagPair("Position", g.FEN())
				case "untag":
					g.RemoveTagPair("Event")
				case "resign-white":
					g.Resign(chess.White)
				case "resign-black":
					g.Resign(chess.Black)
				case "agree":
					require.NoError(t, g.Draw(chess.DrawOffer))
				case "claim":
					require.NoError(t, g.Draw(g.EligibleDraws()[1]))
				default:
					require.NoError(t, g.MoveStr(step))
				}
				got, err := reloaded(t, Chess(c.notation), g)
				require.NoError(t, err)
				got.ValidMoves() // It fills a cache.
				g.ValidMoves()
				require.Equal(t, g, got, "after %s", step)
			}
			require.Equal(t, c.want, g.Method())
		})
	}
}

func TestChess_FromPGN(t *testing.T) {
	for text, storable := range map[string]bool{"1. e4 e5 *": true, "1. e4 { best by test } e5 *": false, "1. e4 e5 1-0": false} {
		pgn, err := chess.PGN(strings.NewReader(text))
		require.NoError(t, err)
		g := chess.NewGame(pgn)
		got, err := reloaded(t, chessLibrary.conversion, g)
		if storable {
			require.NoError(t, err)
			require.Equal(t, g.String(), got.String())
		} else {
			require.ErrorContains(t, err, "only PGN can set", text)
		}
	}
}
