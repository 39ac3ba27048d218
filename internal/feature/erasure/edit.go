package erasure

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// edit calls the application's callback, and puts its changes into r.records.
func (r *redactor) edit() (err error) {
	defer savepoint.Guard("the Redact callback", &err)
	r.called = true
	if r.Game != nil {
		return r.editGame()
	}
	for _, seq := range r.Seqs {
		if err := r.editRecord(r.at(seq)); err != nil {
			return fmt.Errorf("record %d: %w", seq, err)
		}
	}
	return nil
}

// editRecord passes e to the callback, and puts the edited event and metadata into e.now.
func (r *redactor) editRecord(e *redactedRecord) error {
	rec, err := r.Record(e.Seq, e.Pos, &e.now)
	if err != nil {
		return err
	}
	name := rec.Name
	rec.Tags = slices.Clone(rec.Tags)
	before, err := r.payloadOf(name, rec.Event)
	if err == nil {
		err = r.Edit(&rec)
	}
	if err != nil {
		return err
	}
	after, err := r.payloadOf(name, rec.Event)
	switch {
	case err != nil, name == record.Deleted, name == record.Marked:
	case before == nil: // A migration drops the event.
		e.now.Payload, err = carry.Blank(e.was.Payload)
	case after == nil:
	case e.was.Version == r.Kind.PackedVersion && !record.IsStateTail(e.was.Payload):
		e.now.Payload = after
		err = r.changes.Learn(before, after)
	case r.followsTail(e):
	default:
		e.now.Payload = r.redactOlder(r.roleOf(e), "record", e.Seq, e.was, before, after)
	}
	if err != nil {
		return err
	}
	if r.Kind.Patched == nil && !bytes.Equal(e.now.Payload, e.was.Payload) && carry.Loses(e.was.Payload, before) {
		r.dropOlderSums(e.Seq)
	}
	return r.setMeta(e, &rec.Meta)
}

// dropOlderSums removes the digests that other versions have stored of the states from record seq
// on. They may cover text that this version cannot see, and the older release would then find that
// its replay diverges.
func (r *redactor) dropOlderSums(seq uint64) {
	k := r.Kind
	h := r.head
	older := func(version uint64, sum record.StateSum) bool { return k.Upcasts(version) || sum.Shape != k.Shape }
	for e := r.at(seq); e != nil; e = r.at(e.Seq + 1) {
		if older(e.now.Version, e.now.State) {
			e.now.State = record.StateSum{}
		}
	}
	if h.StateSeq >= seq && older(h.Version, h.State) {
		h.State = record.StateSum{}
		h.StateSeq = 0
	}
}

// payloadOf encodes the event of a record with the given name. It returns nil for one without
// content.
func (r *redactor) payloadOf(name string, event any) ([]byte, error) {
	switch value, own := r.Kind.ContentOf(event); {
	case own && value == nil:
		return nil, nil
	case own && name == record.Replaced:
		return r.Kind.Encode(value)
	}
	if t, err := r.Kind.TypeOf(event); err != nil || t.Name != name {
		return nil, errors.Join(err, fmt.Errorf("the event must remain a %q event", name))
	}
	return codec.Append(nil, event)
}

// roleOf returns the role of a record that the caller has named.
func (r *redactor) roleOf(e *redactedRecord) carry.Role {
	if e.was.Name != record.Replaced {
		return carry.Event
	}
	if _, _, follows := r.sourceOf(e); follows {
		return carry.Copy
	}
	return carry.State
}

// inOwnVersion is redactOlder for a state that the library has made from earlier records.
func (r *redactor) inOwnVersion(part string, seq uint64, env record.Envelope, before, after []byte) []byte {
	return r.redactOlder(carry.Copy, part, seq, env, before, after)
}

// redactOlder redacts the payload of env, which this version reads as before, so that it reads as
// after. The payload keeps its version, because a rollback may need it. Migrations need not have an
// inverse, so redactOlder tries the likely results, and checks each by reading it.
func (r *redactor) redactOlder(role carry.Role, part string, seq uint64, env record.Envelope, before, after []byte) []byte {
	k := r.Kind
	stored := env.Payload
	fits := func(b []byte) bool {
		env := env
		env.Payload = b
		rec, err := r.Record(seq, 0, &env)
		if err == nil {
			b, err = r.payloadOf(rec.Name, rec.Event)
		}
		switch {
		case err != nil:
			return false
		case r.Game != nil:
			return k.Patched.Same(b, after)
		case env.Name == record.Replaced:
			return len(compare.Encoded(k, b, after)) == 0
		}
		return len(compare.Documents(b, after)) == 0 || compare.SameDecoded(b, after, k.Events[rec.Name].Decode)
	}
	b, err := r.changes.Into(stored, before, after, false)
	merged := err == nil && fits(b)
	grafted := false
	if !merged && carry.Loses(stored, before) { // The results below lose the dropped fields of all players.
		b, err = carry.Graft(stored, before, after)
		grafted = err == nil && fits(b)
	}
	switch {
	case merged, grafted:
		b, err = r.clearDropped(&env, carry.Older{Role: role, Stored: stored, Redacted: b, Seen: after, Fits: fits, Place: storedPlace{part, seq}}, grafted)
		if err != nil {
			r.listUnredactable(part, seq, err)
			return stored
		}
		return b
	case record.IsStateTail(stored) && fits(stored):
		return stored
	case env.Name == record.Replaced:
		if b, err := r.Downcast(seq, savepoint.UnpackVersion(env.Version), after); err == nil && fits(b) {
			return b
		}
	case !k.Upcasts(env.Version):
		return after
	}
	r.listUnredactable(part, seq, fmt.Errorf("the change cannot be converted to version %s", savepoint.UnpackVersion(env.Version)))
	return stored
}

// setMeta puts the metadata that the callback has left into a record whose payload is redacted.
func (r *redactor) setMeta(e *redactedRecord, m *savepoint.Meta) (err error) {
	env := &e.now
	if m.Actor != env.Actor {
		if m.Actor != "" {
			return errors.New("the actor can be removed but not replaced: the query index is not updated, so a query for the new actor would miss the record")
		}
		r.actors = migration.AppendNew(r.actors, env.Actor)
	}
	byMigration := env.Reason == record.Migrated || (env.Name == record.Deleted && !env.IsActivity())
	if !byMigration { // Undo and timers read a migration's cause.
		env.Cause = m.Cause
	}
	if r.Kind.Patched != nil && slices.Contains(env.Tags, record.TagNewGame) {
		m.Tags = migration.AppendNew(slices.Clip(m.Tags), record.TagNewGame)
	}
	env.Actor = m.Actor
	env.Because = m.Because
	env.Correlation = m.Correlation
	env.Tags = m.Tags
	env.Error = m.Error
	env.Key = m.Key
	if env.Name[0] != '_' {
		env.Reason = reasonRedacted
	}
	if env.Report, err = redactReport(m.Report, env); err == nil && env.KeySum > core.DeletionSum {
		env.KeySum, err = core.KeySum(env.Name, env.Payload)
	}
	return err
}

// redactReport returns the report for env, a redacted record, without the texts that came from the
// application. edited is the report as the Redact callback left it. It is used only if the stored
// one is not a report of the library's, which is possible after an import.
func redactReport(edited string, env *record.Envelope) (string, error) {
	if env.Reason != record.Restored {
		return edited, nil
	}
	rep, err := history.ReportOf(env)
	if err != nil {
		return edited, nil
	}
	rep.Reason = env.Because
	for i := range rep.Violations {
		rep.Violations[i] = reasonRedacted
	}
	for i := range rep.Tried {
		rep.Tried[i].Err = reasonRedacted
	}
	text, err := json.Marshal(&rep)
	return string(text), err
}

// clearKeys removes the idempotency key from all records of each write whose actor was cleared,
// because keys usually contain the player's name.
func (r *redactor) clearKeys() {
	for rest := r.records; len(rest) > 0; {
		key := rest[0].was.Key
		n := 1
		for n < len(rest) && rest[n].was.Key == key && !isKeyedDelete(&rest[n-1].was) {
			n++
		}
		write := rest[:n]
		rest = rest[n:]
		lostOwnerOfKey := func(e redactedRecord) bool {
			return e.now.Actor != e.was.Actor && r.ofClearedActor(key, e.was.ActorOfKey())
		}
		if key == "" || !slices.ContainsFunc(write, lostOwnerOfKey) {
			continue
		}
		for i := range write {
			if e := &write[i]; e.now.Key == key {
				e.now.Key = ""
				r.first = min(r.first, e.Seq)
			}
		}
	}
}

// isKeyedDelete reports whether env ends a Store.Delete with a key, which the next write may reuse.
func isKeyedDelete(env *record.Envelope) bool {
	return env.Name == record.Deleted && env.KeySum == core.DeletionSum
}

// ofClearedActor reports whether a key with the given record.ActorSum belongs to an actor that was
// cleared. If the key was stored without an actor, its text decides.
func (r *redactor) ofClearedActor(key string, sum uint64) bool {
	return slices.ContainsFunc(r.actors, func(actor string) bool {
		return sum == record.ActorSum(key, actor) || (sum == 0 && carry.Mentions(key, actor))
	})
}

// redactKeys updates the keys that a snapshot remembers, and reports whether any has changed.
func (r *redactor) redactKeys(s *record.Snapshot) bool {
	var keys []record.Key
	for _, k := range s.Keys {
		e := r.at(k.Seq)
		if e != nil && core.EndsWrite(&e.was) {
			e = r.at(k.Seq - 1)
		}
		switch {
		case e != nil && e.was.Key == k.Name:
			if e.now.Key != k.Name || e.now.Actor != e.was.Actor {
				k.Actor = e.now.ActorOfKey()
				k.Player = e.now.PlayerOfKey()
			}
			k.Name = e.now.Key
			k.Sum = e.now.KeySum
		case r.ofClearedActor(k.Name, k.Actor):
			continue
		}
		if k.Name != "" {
			keys = append(keys, k)
		}
	}
	changed := !slices.Equal(keys, s.Keys)
	s.Keys = keys
	return changed
}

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
		_, err = early.readHeadAndSnapshots(ctx, r.db.LogOf(r.Kind, r.ID))
	}
	if err != nil { // The read under the lock decides.
		return nil
	}
	return early.edit()
}

// passToCallback passes a state to the callback, but a snapshot's state only once.
func (r *redactor) passToCallback(doc []byte, meta *savepoint.Meta) (before, after []byte, err error) {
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
	if r.amended[base.Seq] && !r.forked() { // Readers notice a redaction by the digest, and no record need change.
		base.Digest = base.Digest.Next(base.State)
	}
	redacted := base.State
	for i := range r.records {
		e := &r.records[i]
		var doc []byte
		var err error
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
				e.now.Payload = patch.Diff(redacted, doc)
				redacted = doc
				if e.now.Payload == nil {
					e.now.Payload = patch.Empty
				}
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
			r.listUnredactable("snapshot", s.Seq, fmt.Errorf("this release cannot read version %s; DeleteSnapshot removes it", savepoint.UnpackVersion(s.Version)))
		}
	}
	return nil
}

// editNewer passes the state in n, if there is one, to the callback. It returns n if nothing changes.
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
			return fmt.Errorf("the result does not fit the game's type: %s: clear only the fields that hold the data%s", m.Problem, k.IfTypesDiffer(m))
		}
	}
	return nil
}
