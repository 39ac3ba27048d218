package savepoint

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file lets a release register its kinds without what a newer release has added, once the
// command rollback has stored the operator's consent; see [kindnote.Consent].

func (b bridged) Probe(notes map[string][]byte, register func() error) (all []repair.PreviousKind, err error) {
	r := &b.db.kinds
	r.probe = map[string][]byte{}
	maps.Copy(r.probe, notes)
	defer func() { r.probe = nil }()
	if err := register(); err != nil {
		return nil, err
	}
	kinds, err := r.named(nil)
	for _, k := range kinds {
		p := repair.PreviousKind{Name: k.stored, Final: slices.Sorted(maps.Keys(k.final)), Lacks: k.fields.Waiver.Needed}
		p.Nil = slices.DeleteFunc(slices.Clone(p.Lacks.Fields), k.isField)
		all = append(all, p)
	}
	return all, err
}

// isField reports whether a name from Kind.Without refers to a field, and not to a registered type
// or an external value.
func (k *kind) isField(name string) bool {
	_, isType := codec.VariantOfPath(name[max(0, strings.LastIndex(name, ".(")+1):]) // It may follow an event's name.
	return !isType && !slices.ContainsFunc(k.fields.Stored, func(s kindnote.Shape) bool {
		return s.Event == record.GraphShape && graph.NilIfLost(s.Text, name)
	})
}

func (b bridged) LackedUnused(ctx context.Context, notes map[string][]byte) map[string][]string {
	all := map[string][]string{}
	kinds, _ := b.db.kinds.named(nil) // fails only for a name
	for _, k := range kinds {
		n, _, err := kindnote.Read(ctx, b.db.eng, k.stored)
		if next := notes[k.stored]; next != nil {
			n, err = kindnote.Parse(next)
		}
		if err != nil { // Register has read the note.
			continue
		}
		var lacked []string
		for _, name := range slices.Sorted(maps.Keys(n.Events)) {
			if k.types[name] == nil && !k.outgrown(name, n.Last[name]) && !k.fields.Waiver.LacksEvent(name) {
				lacked = append(lacked, fmt.Sprintf("the event %q", name))
			}
		}
		for _, s := range n.Shapes {
			for _, version := range s.Versions {
				s.Versions = []uint64{version}
				if notes[k.stored] == nil || s.Event == record.GraphShape && (k.patched == nil || s.Text == unknownGraph) {
					continue
				}
				for _, field := range k.goneSince(s) {
					lacked = appendNew(lacked, cmp.Or(field, "a type"))
				}
			}
		}
		if notes[k.stored] != nil && n.Version > k.packed && !k.rolledBack {
			lacked = append(lacked, "version "+unpackVersion(n.Version).String())
		}
		if len(lacked) > 0 {
			all[k.name] = lacked
		}
	}
	return all
}

// nextNotes returns the notes that will be stored before the next write to their kinds. A rollback
// is such a write, so its consent has to cover them.
func (r *kindRegister) nextNotes() map[string][]byte {
	notes := map[string][]byte{}
	kinds, _ := r.named(nil) // fails only for a name
	for _, k := range kinds {
		if b := r.unnoted.Encoded(k.number); b != nil {
			notes[k.stored] = b
		}
	}
	return notes
}

// waiverFor returns what a kind with the note n may lack, or nil.
func (r *kindRegister) waiverFor(u *kind, n *kindnote.Note) *kindnote.Waiver {
	if r.probe != nil {
		return &kindnote.Waiver{Needed: kindnote.Consent{Version: u.packed}}
	}
	return n.WaiverFor(u.packed)
}

// consent returns the consent that the kind needs, or nil.
func (k *kind) consent() *kindnote.Consent { return k.fields.Waiver.Remaining(k.rolledBack) }

// checkWaived lets a kind with a waiver drop the fields and registered types of newer major
// versions, because Down may pass them on. It rejects a waiver that would cost the values of a
// field that the kind has.
func (r *kindRegister) checkWaived(_ context.Context, u *kind, n *kindnote.Note) (problems []string, err error) {
	w := u.fields.Waiver
	if w == nil || u.untyped() {
		return nil, nil
	}
	lacked, err := u.lacksOfNewerMajor(n)
	for _, name := range lacked {
		if !w.Field(name) {
			continue
		}
		if u.fields.Without[name] = true; u.patched != nil {
			u.patched.AcceptLoss(name)
		}
	}
	if !w.Probes() && u.patched == nil && len(w.Given.Fields) > 0 && !u.returnsToMajor(n) {
		if _, t := u.readsUnchanged("", w.Given.Version); t == nil {
			r.log.Warn("machines of an older version may still have the fields of a release that was rolled back: make sure that Up accepts them, with migrate -dry-run",
				"kind", u.name, "version", unpackVersion(w.Given.Version), "fields", w.Given.Fields)
		}
	}
	if w.Probes() {
		for _, name := range n.RenamedFields(u.readsUnchanged) {
			problems = append(problems, fmt.Sprintf("the newer release has renamed the field %s, so this one would read it as zero: build this release with the new name as the field's alias, and roll back to that", name))
		}
	}
	return problems, err
}

// returnsToMajor reports whether the kind has the major version that was rolled back. Its Up has
// then already read what Down passes on.
func (k *kind) returnsToMajor(n *kindnote.Note) bool {
	major := k.version.Major
	return major > unpackVersion(k.fields.Waiver.Given.Version).Major && unpackVersion(n.Version).Major == major
}

// lacksOfNewerMajor returns the fields and registered types in the states of newer major versions
// that the kind's own state lacks.
func (k *kind) lacksOfNewerMajor(n *kindnote.Note) (names []string, err error) {
	newer := func(version uint64) bool { return unpackVersion(version).Major > k.version.Major }
	if k.patched == nil {
		fields, err := n.LostFields(func(event string, version uint64) (string, reflect.Type) {
			if event != "" || !newer(version) {
				return "", nil
			}
			return "", k.state
		}, k.fields.Without)
		for _, f := range fields {
			if f.What == codec.Gone {
				names = append(names, f.String())
			}
		}
		return names, err
	}
	var shapes []string
	for _, s := range n.Shapes {
		if s.Event == record.GraphShape && s.Text != unknownGraph && slices.ContainsFunc(s.Versions, newer) {
			shapes = append(shapes, s.Text)
		}
	}
	losses, err := k.patched.Losses(shapes, 0, 0)
	for _, loss := range losses {
		if loss.Severity == graph.Fatal && loss.Name != "" {
			names = append(names, loss.Name)
		}
	}
	return names, err
}

// storeConsent replaces the consent in the note of the kind with the given stored name.
func (db *DB) storeConsent(ctx context.Context, kind string, c *kindnote.Consent) error {
	r := &db.kinds
	if err := r.registering.Acquire(ctx, db.callbacks, callback.Call); err != nil {
		return err
	}
	defer r.registering.Release()
	return r.unnoted.StoreConsent(ctx, r.eng, r.notes.Engine, kind, c)
}

// withdrawConsent reduces the stored consent of a kind to what this release needs itself.
func (db *DB) withdrawConsent(ctx context.Context, k *kind) error {
	n, _, err := kindnote.Read(ctx, db.eng, k.stored)
	if err != nil || k.untyped() || n.Consent() == nil || reflect.DeepEqual(n.Consent(), k.consent()) {
		return err
	}
	return db.storeConsent(ctx, k.stored, k.consent())
}

// pendingRollbacks names the registered kinds that wait for an older release. It skips a note that
// it cannot read. See [repair.Result].
func (db *DB) pendingRollbacks(ctx context.Context) map[string]string {
	names := map[string]string{}
	kinds, _ := db.kinds.named(nil) // fails only for a name
	for _, k := range kinds {
		pending := k.rollback.Load() != nil
		if r, err := kindnote.ReadReleases(ctx, db.notes, k.stored); err == nil && r.Rollback != nil {
			pending = pending || r.Rollback.From <= k.packed
		}
		if n, _, err := kindnote.Read(ctx, db.eng, k.stored); err == nil && !k.untyped() {
			pending = pending || k.awaitsPrevious(n.Consent())
		}
		if pending {
			names[k.stored] = k.name
		}
	}
	return names
}

// awaitsPrevious reports whether c is the consent for an older release that has not written yet.
func (k *kind) awaitsPrevious(c *kindnote.Consent) bool {
	own := cmp.Or(k.consent(), &kindnote.Consent{})
	return c != nil && c.AnyPhase && (c.Version < k.packed || len(c.Fields) > len(own.Fields) || len(c.Events) > len(own.Events))
}

// leftByRollback reports whether the operator has accepted that this release lacks a stored kind.
func (db *DB) leftByRollback(ctx context.Context, kind string) bool {
	n, _, err := kindnote.Read(ctx, db.eng, kind)
	return err == nil && n.Consent() != nil && n.Consent().Kind
}

// newerEvent returns an error that matches ErrNewer if only a release that was rolled back has the
// event, and otherwise nil.
func (k *kind) newerEvent(name string) error {
	if !k.fields.Waiver.LacksEvent(name) {
		return nil
	}
	return fmt.Errorf("%w: only a release that was rolled back has the event %q", ErrNewer, name)
}

// lacksFields reports whether the kind drops stored fields because of a rollback, in states that it
// decodes and replays.
func (k *kind) lacksFields() bool {
	return (k.fields.Lossy || k.fields.Waiver.LacksFields()) && k.patched == nil
}

// dropsFieldsOf reports whether the latest stored state of a machine with the head h may have
// fields that the kind drops.
func (k *kind) dropsFieldsOf(h *record.Head) bool {
	return k.lacksFields() &&
		(h.HandedBack || k.fields.Lossy && (h.Version > k.packed || h.StateSeq > 0 && h.State.Shape != k.shape))
}

// restates reports whether the next write to such a machine begins with the full state. That stores
// the loss, so a release that has the fields again does not get them back from a replay.
func (k *kind) restates(h *record.Head) bool { return k.dropsFieldsOf(h) && k.strategy.keepsEvents() }
