package keep

import (
	"bytes"
	"context"
	"errors"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/codec/graphdoc"
)

// reload implements [Store.Reload].
func (s *store) reload(ctx context.Context, id string, game any) (savepoint.Head, error) {
	if game == nil {
		return savepoint.Head{}, s.errorf("reload", id, errNilGame)
	}
	return s.restore(ctx, id, game, version{}, false)
}

// restore gives a struct the stored game, and logs the changes since saved that it takes back,
// unless saved is zero. For keepUnsaved, see graph.Reload.
func (s *store) restore(ctx context.Context, id string, game any, saved version, keepUnsaved bool) (savepoint.Head, error) {
	state, b, err := s.document(ctx, id)
	if err != nil {
		return savepoint.Head{}, err
	}
	t := s.track(game)
	doc, now := state.Value.current(), b.seen.durable.stamp
	how := graph.Reload{Past: s.past(ctx, id, t, now, doc), Saved: saved.doc, KeepUnsaved: keepUnsaved}
	if saved.doc == nil && saved.stamp.Seq > 0 { // A later save released it, and then failed. Any difference may be unsaved.
		how.Saved, how.KeepUnsaved = doc, false
	}
	losses, err := s.typ.codec.Restore(doc, game, &t.ids, how)
	if err != nil {
		return savepoint.Head{}, s.misfit(id, err)
	}
	s.logLosses(id, t, losses)
	t.ids.Stored(versionOf(now), now.Seq)
	s.typ.rooms.locked(func() {
		b.seen.durable.read = t.reads.Load()
		t.bindings.set(b)
		b.room = b.serial
	})
	t.attempt.Store(nil)
	s.attach(id, game)
	s.holdValues(game)
	s.emptyOutbox(id, &t.outbox)
	return state.Head, nil
}

// logLosses logs what a reload has cost without being asked to. It names no paths, because the keys
// of a map may be names that have just been redacted.
func (s *store) logLosses(id string, t *tracked, losses graph.Losses) {
	if len(losses.Fields) > 0 {
		s.bridge.Logger().Warn("a repair or an undo has taken back unsaved changes of a game: "+
			"if these fields point to an account or anything else outside the game, check that, and keep it out of the game with Kind.Skip",
			"kind", s.typ.Name, "id", id, "fields", losses.Fields)
	}
	if losses.Namesakes != "" && !t.warnedOfNamesakes.Swap(true) {
		s.bridge.Logger().Warn("a reload has replaced a struct because it has no names or the same names as another one, so a pointer to it no longer leads into the game: "+
			"if it is a player, give each a unique ID or Token, or look the pointer up again in Kind.Attach",
			"kind", s.typ.Name, "id", id, "type", losses.Namesakes)
	}
}

// past returns how doc, the stored game at the stamp now, has come from what a struct has last
// seen. It returns nil if that is unknown, or if someone else has played the game since.
func (s *store) past(ctx context.Context, id string, t *tracked, now exchange.Stamp, doc []byte) *graphdoc.Past {
	var seen version
	var interrupted interruption
	sameOpening := false
	s.typ.rooms.locked(func() {
		if i := t.bindings.find(id); i >= 0 {
			b := (*t.bindings)[i]
			seen, sameOpening = b.seen.latest(), b.opening == s.opening
			interrupted = b.interrupted
		}
	})
	if seen.doc == nil && seen.stamp == now { // A later save released the document, and then failed.
		seen.doc = doc
	}
	past := &graphdoc.Past{Doc: seen.doc, Version: versionOf(seen.stamp)}
	explained := func(from exchange.Stamp) bool { return s.bridge.Explain(ctx, s.typ.Name, id, from, now, past, doc) }
	switch {
	case seen.doc == nil:
		return nil
	case bytes.Equal(seen.doc, doc):
		return past
	case !explained(seen.stamp) && !(seen.stamp == interrupted.from && explained(interrupted.to)):
		return nil
	case past.Redacted && !sameOpening: // The file may have been exchanged for one with another timeline.
		return nil
	}
	return past
}

func versionOf(at exchange.Stamp) graphdoc.Version {
	return graphdoc.Version{Seq: at.Seq, Sum: at.Digest}
}

// revert implements [Store.Revert].
func (s *store) revert(ctx context.Context, id string, game any, p savepoint.Point, opts ...savepoint.WriteOption) (savepoint.Head, error) {
	if game == nil {
		return savepoint.Head{}, s.errorf("revert", id, errNilGame)
	}
	v, r := saving{store: s}, s.typ.rooms
	head, err := s.machines.Update(ctx, id, func(m *savepoint.Machine[Document]) (err error) {
		r.finish(v.outcome, nil, errEvaluatedAgain)
		v.outcome = nil
		v.visit, err = s.visit(m, s.track(game))
		switch {
		case err != nil:
			return err
		case v.situation == unstored && v.sent: // The history is its predecessor's.
			return classified{errors.New("there is nothing to undo"), errNoGame}
		case v.situation != removed && refusals[v.situation] != nil:
			return refusals[v.situation]
		}
		before := v.Stamp()
		if err := m.RevertTo(p); err != nil {
			return err
		}
		if m.State().empty() {
			return classified{errors.New("there is nothing to undo"), errNoGame}
		}
		if _, err = s.decode(id, m.State(), new(graph.Identities)); err != nil {
			return err
		}
		if v.situation == unstored {
			r.locked(func() { r.played(v.binding) })
		} else { // If Revert fails although this is stored, it is not someone else's change.
			v.remember(before, m.State().current())
		}
		return nil
	}, opts...)
	r.finish(v.outcome, bridge.UnfinishedAck(err), err)
	if errors.Is(err, errNoGame) {
		err = classified{err, savepoint.ErrNoPoint}
	}
	if err == nil { // It is stored, so the game in memory must follow even if ctx is canceled now.
		_, err = s.restore(context.WithoutCancel(ctx), id, game, v.seen, false)
	}
	return head, err
}
