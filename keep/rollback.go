package keep

import (
	"bytes"
	"context"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/graph"
	"github.com/liap-tui/savepoint/internal/record"
)

// During a rollback, a game is stored through Down and read through Up. The objects that these
// create have other IDs than those of the game in memory; see graph.Identities.

// converted reports whether the stored game with head h is the result of migrations, and the game
// in memory was not decoded from that result.
func (t *tracked) converted(h savepoint.Head) bool { return h.Upcast && t.decoded.Load() != h.Seq }

// unconverted returns the state that a rollback passed to Down to get state. It returns state itself
// if there is no such state, or if it cannot be read.
func (s *Store[T]) unconverted(ctx context.Context, state savepoint.State[Document]) savepoint.State[Document] {
	for r, err := range s.machines.Events(ctx, state.ID, savepoint.EventRange{After: state.Seq - 1, To: state.Seq}) {
		if err != nil || r.Reason != record.Migrated || strings.Contains(r.Cause, record.CauseRestored) {
			break
		}
		if before, err := s.machines.At(ctx, state.ID, savepoint.AtSeq(state.Seq-1)); err == nil && !before.Upcast {
			return before
		}
	}
	return state
}

// sameGame reports whether two documents are equal apart from the IDs of their objects.
func (g *gameType[T]) sameGame(a, b []byte) bool {
	docs := [][]byte{a, b}
	for i, doc := range docs {
		game, err := g.decode(doc, new(graph.Identities))
		if err == nil {
			docs[i], err = g.codec.Encode(nil, game, nil, &graph.Identities{Anonymous: true})
		}
		if err != nil {
			return false
		}
	}
	return bytes.Equal(docs[0], docs[1])
}
