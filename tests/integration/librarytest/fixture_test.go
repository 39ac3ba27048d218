package librarytest

import (
	"context"
	"fmt"
	"log/slog"
	"testing"

	"github.com/emirpasic/gods/maps/treemap"
	"github.com/emirpasic/gods/utils"
	"github.com/google/btree"
	"github.com/looplab/fsm"
	"github.com/notnil/chess"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

type Player struct {
	name  string
	score int
	plays any // the library's value that holds this player
}

func init() {
	savepoint.RegisterType("player", &Player{})
	savepoint.RegisterType("algebraic", chess.AlgebraicNotation{})
}

func newPlayers() (players []*Player) {
	for i := range 7 {
		players = append(players, &Player{name: fmt.Sprint("player ", i), score: i * 5 % 7})
	}
	return players
}

// A library is what the tests need to know about the type L of a library.
type library[L any] struct {
	module     string
	conversion keep.Conversion
	create     func() *L
	// move makes move number n, and describes what the library has done and now holds. It changes
	// players only through the pointers that the library returns.
	move func(l *L, players []*Player, n int) string
}

type ranking = btree.BTreeG[*Player]

func byScore(a, b *Player) bool {
	return a.score < b.score || (a.score == b.score && a.name < b.name)
}

var btreeLibrary = library[ranking]{
	module:     "github.com/google/btree",
	conversion: BTree(2, byScore),
	create:     func() *ranking { return btree.NewG(2, byScore) },
	move: func(tree *ranking, players []*Player, n int) (seen string) {
		tree.ReplaceOrInsert(players[n%len(players)])
		if last, _ := tree.DeleteMin(); n%4 != 3 {
			last.score += n
			tree.ReplaceOrInsert(last)
		}
		tree.Descend(func(p *Player) bool {
			seen += fmt.Sprint(p.name, ":", p.score, " ")
			return true
		})
		return seen
	},
}

var treemapLibrary = library[treemap.Map]{
	module:     "github.com/emirpasic/gods",
	conversion: TreeMap[int, *Player](utils.IntComparator),
	create:     treemap.NewWithIntComparator,
	move: func(bids *treemap.Map, players []*Player, n int) (seen string) {
		bids.Put(n*7%11, players[n%len(players)])
		if bid, p := bids.Floor(n); n%3 == 2 && bid != nil {
			p.(*Player).score += bid.(int)
			bids.Remove(bid)
		}
		bids.Each(func(bid, p any) { seen += fmt.Sprint(bid, ":", p.(*Player).name, " ") })
		return seen
	},
}

func newTurn() *fsm.FSM {
	return fsm.NewFSM("idle", fsm.Events{
		{Name: "bid", Src: []string{"idle"}, Dst: "bidding"},
		{Name: "play", Src: []string{"bidding"}, Dst: "playing"},
		{Name: "score", Src: []string{"playing"}, Dst: "idle"},
	}, fsm.Callbacks{
		"enter_bidding": func(_ context.Context, e *fsm.Event) { e.FSM.SetMetadata("bidder", e.Args[0]) },
		"enter_idle": func(_ context.Context, e *fsm.Event) {
			bidder, _ := e.FSM.Metadata("bidder")
			bidder.(*Player).score += 10
			e.FSM.DeleteMetadata("bidder")
		},
	})
}

var fsmLibrary = library[fsm.FSM]{
	module:     "github.com/looplab/fsm",
	conversion: FSM(newTurn, "bidder"),
	create:     newTurn,
	move: func(turn *fsm.FSM, players []*Player, n int) string {
		event := []string{"bid", "play", "bid", "score"}[n%4] // The second bid is refused.
		err := turn.Event(context.Background(), event, players[n%len(players)])
		_, hasBidder := turn.Metadata("bidder")
		return fmt.Sprint(err, turn.Current(), hasBidder)
	},
}

var chessLibrary = library[chess.Game]{
	module:     "github.com/notnil/chess",
	conversion: Chess(chess.AlgebraicNotation{}),
	create:     func() *chess.Game { return chess.NewGame() },
	move: func(g *chess.Game, _ []*Player, n int) string {
		moves := g.ValidMoves()
		err := g.MoveStr(chess.AlgebraicNotation{}.Encode(g.Position(), moves[n*7%len(moves)]))
		return fmt.Sprint(err, g.FEN(), len(g.MoveHistory()))
	},
}

// A Room holds a library's value in the most common way.
type Room[L any] struct {
	players []*Player
	rules   *L
	seen    []string
}

func (l library[L]) newRoom() *Room[L] { return &Room[L]{players: newPlayers(), rules: l.create()} }

const moves = 12

func (l library[L]) play(r *Room[L], n int) bool {
	r.seen = append(r.seen, l.move(r.rules, r.players, n))
	return n < moves
}

func open(t *testing.T, path string) *savepoint.DB {
	db, err := savepoint.Open(path, &savepoint.Options{Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

// reloaded saves a value with a conversion, and returns the loaded value or the error of the save.
func reloaded[L any](t *testing.T, conversion keep.Conversion, value *L) (*L, error) {
	rooms, err := keep.Register(open(t, savepoint.Memory), keep.Kind[Room[L]]{Name: "room", Conversions: []keep.Conversion{conversion}})
	require.NoError(t, err)
	if _, err := rooms.Save(t.Context(), "a", &Room[L]{rules: value}); err != nil {
		return nil, err
	}
	state, err := rooms.Load(t.Context(), "a")
	require.NoError(t, err)
	return state.Value.rules, nil
}
