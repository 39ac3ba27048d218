package erasure

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A ShownState is the state of a snapshot as the callback sees it.
type ShownState struct {
	seq uint64
	doc string
}

// editBaseEarly runs the callback for the base and the earlier snapshots before the game is locked.
// Applications may rely on using the database in those calls.
func (r *redactor) editBaseEarly(ctx context.Context) (err error) {
	if r.Game == nil {
		return nil
	}
	early := redactor{db: r.db, Upcaster: r.Upcaster, Redaction: r.Redaction}
	if _, err = r.db.AwaitDurable(ctx, r.Kind, r.ID); err == nil {
		early.floor = r.floor
		early.first = r.first
		err = early.readHeadAndSnapshots(ctx)
	}
	if err != nil { // The read under the lock decides.
		return nil
	}
	early.stored.head.Seq = early.head.Base // It has no records to edit.
	return early.edit()
}

// passToCallback passes a state to the callback, but a snapshot's state only once.
func (r *redactor) passToCallback(doc []byte, meta *savepoint.Meta) (before, after []byte, err error) {
	if err := r.checkOpen(); err != nil {
		return nil, nil, err
	}
	if meta.Name != "" {
		return r.Game.Edit(doc, meta)
	}
	key := ShownState{meta.Seq, string(doc)}
	if result, ok := r.Edited[key]; ok {
		return result[0], result[1], nil
	}
	if before, after, err = r.Game.Edit(doc, meta); err == nil {
		r.Edited[key] = [2][]byte{before, after}
	}
	return before, after, err
}

// editGame passes every stored state of a game of package keep to the callback, and computes the
// patches between the results.
func (r *redactor) editGame() error {
	base := r.snaps[r.head.Base]
	stored := base.State
	version := base.Version
	var unreadable []*record.Snapshot
	for _, seq := range slices.Sorted(maps.Keys(r.snaps)) {
		s := r.snaps[seq]
		if seq > base.Seq || bytes.Equal(s.State, patch.Empty) {
			continue
		}
		if _, err := r.Hops(s.Version); err != nil {
			unreadable = append(unreadable, s)
			continue
		}
		doc, changed, err := r.editState("snapshot", s.Version, s.State, &savepoint.Meta{Kind: r.Kind.Name, ID: r.ID, Seq: seq})
		newer := s.Newer
		if err == nil {
			s.Newer, err = r.editNewer("snapshot", newer, savepoint.Meta{Kind: r.Kind.Name, ID: r.ID, Seq: seq})
		}
		if err != nil {
			return fmt.Errorf("snapshot %d: %w", seq, err)
		}
		if changed || s.Newer != newer {
			s.State = doc
			r.amended[seq] = true
		}
	}
	if r.amended[base.Seq] && !r.forked() {
		// Readers notice a redaction by the digest, and no record need change.
		base.Digest = base.Digest.Next(base.State)
	}
	redacted := base.State
	for e := range r.all() {
		var doc []byte
		var err error
		previous := stored
		switch e.was.Name {
		case record.Replaced:
			stored = e.was.Payload
			version = e.was.Version
		case record.Changed:
			stored, err = patch.Apply(stored, e.was.Payload)
			version = e.was.Version
		}
		meta := core.MetaOf(r.Kind, r.ID, e.Seq, e.Pos, &e.now)
		meta.Tags = slices.Clone(meta.Tags)
		if err == nil {
			doc, _, err = r.editState("record", version, stored, &meta)
		}
		if err == nil {
			switch e.was.Name {
			case record.Replaced:
				e.now.Payload = doc
				redacted = doc
			case record.Changed:
				e.now.Payload = redactedPatch(e.was.Payload, transition{previous, stored}, transition{redacted, doc})
				redacted = doc
			}
			err = r.setMeta(e, &meta)
		}
		if err == nil {
			e.now.Newer, err = r.editNewer("record", e.was.Newer, core.MetaOf(r.Kind, r.ID, e.Seq, e.Pos, &e.was))
		}
		if err != nil {
			return fmt.Errorf("record %d: %w", e.Seq, err)
		}
	}
	for _, s := range unreadable {
		if r.changes.FoundIn(s.State) {
			r.listUnredactable("snapshot", s.Seq, fmt.Errorf("this release cannot read version %s; DeleteSnapshot removes it",
				savepoint.UnpackVersion(s.Version)))
		}
	}
	return nil
}

// A transition is a pair of states, before and after a record.
type transition struct{ before, after []byte }

// redactedPatch returns the patch for the transition now, which is the redacted form of was. That is
// stored, the patch of was, if the redaction does not concern it. A save may have preferred a whole
// value to its edits, so stored can differ from the result of patch.Diff.
func redactedPatch(stored []byte, was, now transition) []byte {
	change := patch.Diff(now.before, now.after)
	if change == nil {
		return patch.Empty
	}
	if bytes.Equal(change, stored) || !bytes.Equal(change, patch.Diff(was.before, was.after)) {
		return change
	}
	if after, err := patch.Apply(now.before, stored); err != nil || !bytes.Equal(after, now.after) {
		return change
	}
	return stored
}

// followWholeValues keeps e, the next record, from bringing erased data back. Its patch may hold a
// whole list or map, and so repeat what an earlier record has set. It is then reduced to its edits.
func (r *redactedReplay) followWholeValues(e *redactedRecord) error {
	if !r.gameChanged || e.now.Name != record.Changed { // Only a game of package keep sets gameChanged.
		return nil
	}
	original, redacted := r.states()
	original, redacted = r.Kind.WithoutOrigin(original), r.Kind.WithoutOrigin(redacted)
	next, err := patch.Apply(original, e.now.Payload)
	if err != nil {
		return nil // The replay reports it.
	}
	edits := patch.Diff(original, next)
	if edits == nil {
		edits = patch.Empty
	}
	if bytes.Equal(edits, e.now.Payload) {
		return nil
	}
	if edited, err := patch.Apply(redacted, edits); err == nil {
		if asStored, _ := patch.Apply(redacted, e.now.Payload); bytes.Equal(asStored, edited) {
			return nil
		}
	}
	return e.setPayload(edits)
}

// editNewer passes the state in n, if there is one, to the callback. It returns n if nothing
// changes.
func (r *redactor) editNewer(part string, n *record.Newer, meta savepoint.Meta) (*record.Newer, error) {
	if n == nil || !r.canEdit(n) {
		return nil, nil
	}
	meta.Tags = slices.Clone(meta.Tags)
	doc, changed, err := r.editState(part, n.Version, n.State, &meta)
	if changed {
		n = new(*n)
		n.State = doc
	}
	return n, err
}

// editState passes a game that the given version has stored to the callback. It returns the result
// in the form of that version.
func (r *redactor) editState(part string, version uint64, stored []byte, meta *savepoint.Meta) (doc []byte, changed bool, err error) {
	seq := meta.Seq
	up, err := r.State(seq, version, stored)
	if err != nil {
		return nil, false, err
	}
	before, after, err := r.passToCallback(r.Kind.WithoutOrigin(up), meta)
	switch {
	case err != nil || bytes.Equal(stored, patch.Empty):
		return stored, false, err
	case version != r.Kind.PackedVersion:
		doc = r.redactOlder(carry.State, part, seq, envelopeOfFullState(version, stored), before, after)
		return doc, !bytes.Equal(doc, stored), nil
	case bytes.Equal(before, after): // The stored game may have a field that Without lists.
		return after, carry.Loses(stored, after), nil
	}
	return after, true, r.changes.LearnState(before, after)
}

// checkFit fails if an edit of its patches has left a game with something that cannot be loaded.
func (r *redactedReplay) checkFit() error {
	k := r.Kind
	if k.Patched == nil || r.Game != nil {
		return nil
	}
	before, after := r.states()
	for _, m := range k.Misfits(after) {
		if !slices.Contains(k.Misfits(before), m) {
			return fmt.Errorf("the result does not fit the game's type: %s: clear only the fields that hold the data%s",
				m.Problem, k.MisfitAdvice(m))
		}
	}
	return nil
}
