// Package librarytest tests package keep with real libraries. It is not meant to be imported: copy
// the conversion that you need from conversions.go, and list it in your Kind:
//
//	Conversions: []keep.Conversion{
//		BTree(32, func(a, b *Player) bool { return a.rank < b.rank }),
//		TreeMap[string, *Player](utils.StringComparator),
//		FSM(newTurn, "bidder"),
//		Chess(chess.AlgebraicNotation{}),
//	},
//
// Each function takes as arguments what its library does not reveal, such as the order of a tree.
// They apply to every value of the type. If your game has two trees of one type with different
// orders, wrap each in a struct type of your own, and convert those types.
package librarytest

import (
	"errors"
	"fmt"
	"slices"

	"github.com/emirpasic/gods/maps/treemap"
	"github.com/emirpasic/gods/utils"
	"github.com/google/btree"
	"github.com/looplab/fsm"
	"github.com/notnil/chess"

	"github.com/liap-tui/savepoint/keep"
)

// BTree stores a tree of github.com/google/btree as its items. Pass the arguments that you pass to
// btree.NewG.
func BTree[T any](degree int, less btree.LessFunc[T]) keep.Conversion {
	to := func(tree *btree.BTreeG[T]) ([]T, error) {
		var items []T
		tree.Ascend(func(item T) bool {
			items = append(items, item)
			return true
		})
		for i := 1; i < len(items); i++ {
			if !less(items[i-1], items[i]) { // A load would reorder the items, or drop one.
				return nil, fmt.Errorf("item %d is out of order: give the tree and its conversion the same function, and delete an item before you change its key", i)
			}
		}
		return items, nil
	}
	from := func(items []T) (*btree.BTreeG[T], error) {
		tree := btree.NewG(degree, less)
		for _, item := range items {
			tree.ReplaceOrInsert(item)
		}
		return tree, nil
	}
	return keep.Convert(to, from)
}

type entry[K, V any] struct {
	Key   K
	Value V
}

// TreeMap stores a treemap of github.com/emirpasic/gods as its entries. K and V are the types of
// its keys and values. If the values have several types, use any, and register those types.
func TreeMap[K, V any](compare utils.Comparator) keep.Conversion {
	to := func(m *treemap.Map) ([]entry[K, V], error) {
		var entries []entry[K, V]
		for it := m.Iterator(); it.Next(); {
			key, isK := it.Key().(K)
			value, isV := it.Value().(V)
			switch {
			case !isK, !isV && any(value) != it.Value(): // If V is an interface, the value may be nil.
				return nil, fmt.Errorf("it maps a %T to a %T: give its conversion those types", it.Key(), it.Value())
			case len(entries) > 0 && compare(entries[len(entries)-1].Key, key) >= 0:
				return nil, fmt.Errorf("key %v is out of order: give the map and its conversion the same comparator", key)
			}
			entries = append(entries, entry[K, V]{key, value})
		}
		return entries, nil
	}
	from := func(entries []entry[K, V]) (*treemap.Map, error) {
		m := treemap.NewWith(compare)
		for _, e := range entries {
			m.Put(e.Key, e.Value)
		}
		return m, nil
	}
	return keep.Convert(to, from)
}

type storedFSM struct {
	State    string
	Metadata map[string]any
}

// FSM stores a state machine of github.com/looplab/fsm as its state and metadata. create returns a
// machine with your events and callbacks. List all the metadata keys that you use, because the
// library cannot, and register the types of their values.
//
// The callbacks cannot be closures over a game, because create does not know it. Pass the game as
// an argument of Event, or put it in the metadata. Do not call Save in a callback, where the
// machine may be locked; Send is fine.
func FSM(create func() *fsm.FSM, metadata ...string) keep.Conversion {
	to := func(f *fsm.FSM) (storedFSM, error) {
		if slices.ContainsFunc(f.AvailableTransitions(), f.Cannot) {
			return storedFSM{}, errors.New("an asynchronous transition is pending: wait in a state of its own instead")
		}
		stored := storedFSM{State: f.Current(), Metadata: map[string]any{}}
		for _, key := range metadata {
			if value, ok := f.Metadata(key); ok {
				stored.Metadata[key] = value
			}
		}
		return stored, nil
	}
	from := func(stored storedFSM) (*fsm.FSM, error) {
		f := create()
		f.SetState(stored.State) // It runs no callbacks.
		for _, key := range metadata {
			f.DeleteMetadata(key)
		}
		for key, value := range stored.Metadata {
			f.SetMetadata(key, value)
		}
		return f, nil
	}
	return keep.Convert(to, from)
}

type storedChess struct {
	Start   string   // in FEN
	Moves   []string // in UCI notation, such as "e7e8q"
	Tags    []*chess.TagPair
	Outcome chess.Outcome
	Method  chess.Method
}

// Chess stores a game of github.com/notnil/chess as its first position, moves, tags and result. The
// library's own encoding, PGN, would lose how the game ended, and a first position that has no tag.
// Pass the notation that your games use; the library's default is chess.AlgebraicNotation{}.
//
// A game that was read from PGN cannot be saved if it has comments, or a result that its moves do
// not explain. Store the text of such a game instead.
func Chess(notation chess.Notation) keep.Conversion {
	to := func(g *chess.Game) (storedChess, error) {
		if hasComments(g) || (g.Method() == chess.NoMethod && g.Outcome() != chess.NoOutcome) {
			return storedChess{}, errors.New("it has comments or a result that only PGN can set: store its text instead")
		}
		positions := g.Positions()
		stored := storedChess{Start: positions[0].String(), Tags: g.TagPairs(), Outcome: g.Outcome(), Method: g.Method()}
		for i, move := range g.Moves() {
			stored.Moves = append(stored.Moves, chess.UCINotation{}.Encode(positions[i], move))
		}
		return stored, nil
	}
	from := func(stored storedChess) (*chess.Game, error) {
		start, err := chess.FEN(stored.Start)
		if err != nil {
			return nil, err
		}
		g := chess.NewGame(start, chess.TagPairs(stored.Tags), chess.UseNotation(notation))
		stored.end(g)
		for _, text := range stored.Moves {
			move, err := chess.UCINotation{}.Decode(g.Position(), text)
			if err != nil {
				return nil, err
			}
			if err := g.Move(move); err != nil {
				return nil, err
			}
			stored.end(g)
		}
		if g.Outcome() != stored.Outcome {
			return nil, fmt.Errorf("its moves lead to the result %s, but %s is stored", g.Outcome(), stored.Outcome)
		}
		return g, nil
	}
	return keep.Convert(to, from)
}

// end repeats a resignation, or a draw that was agreed or claimed, if the position allows it. The
// library accepts moves after those, so the last position may not.
func (s storedChess) end(g *chess.Game) {
	switch {
	case s.Method == chess.Resignation && s.Outcome == chess.WhiteWon:
		g.Resign(chess.Black)
	case s.Method == chess.Resignation:
		g.Resign(chess.White)
	case s.Outcome == chess.Draw:
		_ = g.Draw(s.Method) // It fails too for the draws that Move declares by itself.
	}
}

// hasComments reports whether a move of g has a comment. Early versions of the library have none.
func hasComments(g any) bool {
	commented, ok := g.(interface{ Comments() [][]string })
	return ok && len(slices.Concat(commented.Comments()...)) > 0
}
