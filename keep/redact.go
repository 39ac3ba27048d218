package keep

import (
	"bytes"
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/graph"
	"github.com/liap-tui/savepoint/internal/patch"
)

// Redact rewrites the history of a game, to remove a player's name, for example. It calls fn once
// for each record, oldest first. fn gets a copy of the game as it was after the record, and the
// record's metadata. fn may change anything in the game except its phase. It may also change the
// metadata, as [savepoint.Store.Redact] describes. Redact then recomputes the stored patches (see
// [Patch]), so data that fn removes from every state also disappears from the patches.
//
// A game in memory is not saved again until it has the redacted state. Set Kind.Repaired, or hold
// its lock during the call and [Store.Reload] it afterwards. Kind.Attach is not called for the
// copies.
//
// The log of a fork, or of a compacted game, starts with a snapshot that cannot be rewritten. If fn
// would change the state in that snapshot, Redact fails with savepoint.ErrCompacted.
//
// Records that compaction has moved to an archive are not passed to fn. To rewrite them too, first
// copy them back into the log with Machines().Unarchive.
//
// The other errors and limits are the same as for savepoint.Store.Redact.
func (s *Store[T]) Redact(ctx context.Context, id string, fn func(game *T, meta *savepoint.Meta) error) error {
	state, base, err := bridge.Of(s.machines.DB()).LogStart(ctx, s.typ.Name, id)
	if err != nil {
		return s.errorf("redact", id, err)
	}
	start := Document{state}
	r := redaction[T]{store: s, id: id, fn: fn, stored: start, redacted: start.current()}
	if !start.empty() {
		if _, changed, err := r.redact(&savepoint.Meta{Kind: s.typ.Name, ID: id, Seq: base}); err != nil {
			return err
		} else if changed {
			return s.errorf("redact", id, fmt.Errorf("%w: the redaction would change the state at record %d, which cannot be rewritten because the log starts with it: call Unarchive first to restore the earlier records, or save the redacted game and then call Compact without an archive to remove the old states", savepoint.ErrCompacted, base))
		}
	}
	// Saves since LogStart must be rewritten too, because each patch depends on the state before
	// it.
	return bridge.Of(s.machines.DB()).RedactFrom(ctx, s.typ.Name, id, base+1, func(rec any) error {
		return r.record(rec.(*savepoint.AnyRecord))
	})
}

// A redaction is the state of one Redact call. As it goes through a game's records, it keeps both
// the original and the redacted state, so that it can compute each new patch from the previous
// redacted state.
type redaction[T any] struct {
	store    *Store[T]
	id       string
	fn       func(*T, *savepoint.Meta) error
	stored   Document // after the latest record
	redacted []byte
}

// record redacts the game's next record. It applies the record to the original state, redacts the
// result, and replaces the record's event with one that produces the redacted state.
func (r *redaction[T]) record(rec *savepoint.AnyRecord) error {
	if err := rec.Event.(savepoint.Event[Document]).Apply(&r.stored, rec.Meta); err != nil {
		return err
	}
	doc, _, err := r.redact(&rec.Meta)
	if err != nil {
		return err
	}
	switch rec.Event.(type) {
	case Patch:
		rec.Event, r.redacted = Patch{b: patch.Diff(r.redacted, doc)}, doc
	case *savepoint.Replaced[Document]:
		rec.Event, r.redacted = &savepoint.Replaced[Document]{State: Document{doc}}, doc
	}
	return nil
}

// redact calls the caller's function fn on a copy of the game in r.stored. It returns the encoded
// result, and reports whether fn changed the game.
func (r *redaction[T]) redact(meta *savepoint.Meta) (doc []byte, changed bool, err error) {
	ids := &graph.Identities{Deterministic: true}
	game, err := r.store.decode(r.id, &r.stored, ids)
	if err != nil {
		return nil, false, err
	}
	before, err := r.store.typ.encode(nil, game, ids)
	if err == nil {
		err = r.fn(game, meta)
	}
	if err != nil || r.stored.empty() {
		return r.stored.current(), false, err
	}
	doc, err = r.store.typ.encode(nil, game, ids)
	return doc, !bytes.Equal(before, doc), err
}
