package keep

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// During a rollback, a game is stored through Down and read through Up. The objects that these
// create have other IDs than those of the game in memory; see graph.Identities.

// onlyConverted reports whether the stored document differs from the one that the struct has seen,
// and holds the same game as doc. A save then stores nothing, because migrations have only changed
// the IDs. If the stored game has the current version, the struct must also be unchanged: a swap of
// two equal players changes only IDs too, and must be stored.
func (v *saving[T]) onlyConverted(m *savepoint.Machine[Document], doc []byte) bool {
	g := v.store.typ
	if len(g.migrations) == 0 || !v.upcast && !bytes.Equal(v.seen.doc, doc) {
		return false
	}
	stored := m.State().current()
	return !bytes.Equal(v.seen.doc, stored) && g.sameGame(stored, doc)
}

// ownVersion returns what t's game last saved or was decoded from, if the stored version is still
// that game. Otherwise the result has no document. Unlike unconverted, it also works without a log.
func (s *Store[T]) ownVersion(ctx context.Context, id string, t *tracked, stored version) version {
	var own version
	var sameOpening bool // Another opening may have had another version of the kind.
	s.typ.rooms.locked(func() {
		if i := t.bindings.find(id); i >= 0 {
			b := (*t.bindings)[i]
			own, sameOpening = b.seen.latest(), b.opening == s.opening
		}
	})
	switch {
	case own.doc == nil || len(s.typ.migrations) == 0:
		return version{}
	case bytes.Equal(own.doc, stored.doc):
		return stored
	case s.playedBetween(ctx, id, own.stamp, stored.stamp): // Even an equal game may have other players.
		return version{}
	case s.typ.sameGame(own.doc, stored.doc):
		stored.doc = own.doc
		return stored
	case !sameOpening || own.stamp.Seq >= stored.stamp.Seq || own.stamp.Active != stored.stamp.Active:
		return version{}
	}
	// Down may have dropped values, or someone may have removed them. Decide as a save would, but
	// do not wait for room in the queue of writes.
	var v visit
	var converted bool
	_, err := s.machines.Update(ctx, id, func(m *savepoint.Machine[Document]) (err error) {
		v, err = s.visit(m, t)
		converted = err == nil && v.Stamp() == stored.stamp && s.typ.rollsBackTo(v.maintained.doc, stored.doc)
		return err
	}, savepoint.NoWait())
	if err != nil || !converted {
		return version{}
	}
	// The earlier stamp stays, because a redaction of dropped values need not change the later one.
	stored.stamp, stored.doc = v.maintained.stamp, v.maintained.doc
	return stored
}

// playedBetween reports whether anything but migrations and marks was stored between two stamps.
// Without those records it compares the times of the last activity.
func (s *Store[T]) playedBetween(ctx context.Context, id string, then, now bridge.Stamp) bool {
	if seq := now.Seq; seq > then.Seq {
		for r, err := range s.machines.Events(ctx, id, savepoint.EventRange{To: seq, Newest: true}) {
			if err != nil || r.Seq != seq {
				break
			}
			// A rollback may delete a game. Any other deletion is followed by a record that counts.
			if r.Reason != record.Migrated && r.Name != record.Marked && r.Name != record.Deleted {
				return true
			}
			if seq--; seq == then.Seq {
				return false
			}
		}
	}
	return then.Active != now.Active
}

// unconverted returns the state that t's game last saved or was decoded from, if only migrations and
// marks lead from there to state. Otherwise, or if it cannot be read, it returns state itself. After
// a canceled rollback, state has the current version but is still the result of migrations.
func (s *Store[T]) unconverted(ctx context.Context, t *tracked, state savepoint.State[Document]) savepoint.State[Document] {
	seq, decoded := state.Seq, t.decoded.Load()
	if seq == decoded || len(s.typ.migrations) == 0 {
		return state
	}
	if decoded == 0 && t.reads.Load() == 0 { // The game has no objects to preserve.
		return state
	}
	for r, err := range s.machines.Events(ctx, state.ID, savepoint.EventRange{To: seq, Newest: true}) {
		converts := r.Reason == record.Migrated && !strings.Contains(r.Cause, record.CauseRestored)
		if err != nil || r.Seq != seq || seq == decoded || !converts && r.Name != record.Marked {
			break
		}
		seq--
	}
	if seq == state.Seq {
		return state
	}
	if before, err := s.machines.At(ctx, state.ID, savepoint.AtSeq(seq)); err == nil && (!before.Upcast || seq == decoded) {
		return before
	}
	return state
}

// rollsBackTo reports whether the game in doc is read as the one in result after a rollback to some
// version. doc may be nil.
func (g *gameType[T]) rollsBackTo(doc, result []byte) (same bool) {
	latestFirst := slices.SortedFunc(slices.Values(g.migrations), func(a, b migration) int { return b.From.Compare(a.From) })
	var steps []docFunc
	for i, m := range latestFirst {
		if same || doc == nil || m.Down == nil {
			break
		}
		steps = slices.Insert(steps, i, m.Down, m.Up)
		converted, err := convertDocument(doc, steps)
		same = err == nil && g.sameGame(converted, result)
	}
	return same
}

func convertDocument(doc []byte, steps []docFunc) ([]byte, error) {
	decoded, err := codec.Document(doc)
	if err != nil {
		return nil, err
	}
	fields, _ := decoded.(map[string]any)
	for _, step := range steps {
		if fields, err = step(fields); err != nil {
			return nil, err
		}
	}
	return codec.Marshal(fields)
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
