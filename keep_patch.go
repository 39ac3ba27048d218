package savepoint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file supports the kinds of package keep, whose events are patches: the differences between
// two saved states. Other events are migrated and then applied to the migrated state. A patch
// cannot be migrated, so it is applied to the state of its own version, which is migrated
// afterwards. A state that was migrated in memory therefore carries its "origin", which is the same
// state as it is stored, before migration. See patch.WithOrigin.

// untyped reports whether k is a kind of package keep that was registered without its game type.
func (k *kind) untyped() bool { return k.patched != nil && k.patched.Untyped }

// shown returns an encoded state in the form that callers see. It removes the unmigrated copy (the
// origin) that a state of package keep may carry; see patch.WithOrigin.
func (k *kind) shown(enc []byte) []byte {
	if k.patched != nil {
		enc, _ = patch.SplitOrigin(enc)
	}
	return enc
}

// checkSaved returns an error if st is the empty state that a game of package keep has before its
// first save. No game can be loaded from that state, so a fork or a revert must not restore it.
func (k *kind) checkSaved(st any) error {
	if k.patched == nil {
		return nil
	}
	enc, err := k.encode(k.value(st))
	if err == nil && bytes.Equal(k.shown(enc), patch.Empty) {
		err = fmt.Errorf("%w: there is no game before the first save", ErrNoPoint)
	}
	return err
}

// patchedState runs the migrations c on b, a stored state of package keep. The result also carries
// b itself, so that later patches of the old version can still be applied; see patch.WithOrigin.
func (u *upcaster) patchedState(seq, version uint64, c course, b []byte) ([]byte, error) {
	if u.kind.patched.Untyped {
		return patch.WithOrigin(b, b), nil
	}
	up, err := u.run(seq, c, b, "")
	if err != nil {
		return nil, err
	}
	if up, err = u.kind.patched.Normalize(up); err != nil {
		return nil, u.failed(seq, version, "", fmt.Errorf("the result of Up does not fit the game type: %w", err))
	}
	return patch.WithOrigin(up, b), nil
}

// olderState is the state of a replay while it applies the patches of an older version.
type olderState struct {
	// deferred postpones the migration of doc into replay.st until upcastOlder is called, so that
	// consecutive patches need only one migration.
	deferred bool

	doc          []byte // nil if replay.st is current
	seq, version uint64 // of the latest patch
}

// applyOlderPatch applies record seq, a patch that was written by an older version of the kind. It
// applies the patch to the unmigrated state, and then migrates the result unless r.older.deferred
// is set.
func (r *replay) applyOlderPatch(seq uint64, e *record.Envelope) error {
	o := &r.older
	doc := o.doc
	if doc == nil {
		enc, err := r.kind.encode(r.kind.value(r.st))
		if err != nil {
			return err
		}
		if _, doc = patch.SplitOrigin(enc); doc == nil && r.kind.untyped() { // It may be a minor version without a migration.
			doc = enc
		} else if doc == nil {
			return fmt.Errorf("the record holds changes saved by version %s, but the state that they apply to has a different version", unpackVersion(e.Version))
		}
	}
	doc, err := patch.Apply(doc, e.Payload)
	if err != nil {
		return err
	}
	o.doc, o.seq, o.version = doc, seq, e.Version
	if o.deferred {
		return nil
	}
	return r.upcastOlder()
}

// upcastOlder migrates the older version's state, to which applyOlderPatch has applied patches, and
// stores the result in r.st. It does nothing if r.st is up to date.
func (r *replay) upcastOlder() error {
	o := &r.older
	doc := o.doc
	o.doc = nil
	if doc == nil {
		return nil
	}
	enc, err := r.upcasterFor().state(o.seq, o.version, doc)
	if err != nil {
		return err
	}
	st, err := r.kind.decode(enc)
	if err == nil {
		r.st = st
	}
	return err
}

// catchUp calls upcastOlder on the attempt's replay, and makes the migrated state the attempt's
// result. If the migration fails, the attempt is left without a state.
func (a *attempt) catchUp() error {
	if a.replay.older.doc == nil {
		return nil
	}
	if err := a.replay.upcastOlder(); err != nil {
		a.out.st = nil
		return a.corrupt("event", a.replay.older.seq, err)
	}
	a.out.st = a.replay.st
	return nil
}

// foldPatches applies the patches in t.Records to t.State, and removes them from t.Records. Unlike
// other events, patches can be applied without the code of the version that wrote them.
func foldPatches(t *record.StateTail) error {
	if record.IsStateTail(t.State) {
		return errors.New("the state was written by a kind with events, so the changes saved by package keep cannot be applied to it")
	}
	err := codec.Scan(t.State, codec.Limits{})
	for ; err == nil && len(t.Records) > 0; t.Records = t.Records[1:] {
		var env record.Envelope
		t.Seq++
		if err = env.Parse(t.Records[0], nil); err == nil && env.Name == record.Changed {
			t.State, err = patch.Apply(t.State, env.Payload)
			t.Version = env.Version
		}
	}
	return err
}

// unknownGraph is stored in place of the game type's shape when a kind of package keep is imported
// without its Go types.
const unknownGraph = "?"

// importedUntyped reports whether a kind of package keep was created by an import that did not have
// its Go types. The imported games may have been rolled back from a newer version, and then have
// that version's phase names. Such an import can neither detect nor correct this.
func importedUntyped(n *kindnote.Note) bool {
	return slices.ContainsFunc(n.Shapes, func(s kindnote.Shape) bool {
		return s.Event == record.GraphShape && s.Text == unknownGraph
	})
}

// checkGraphs checks a kind of package keep against the stored shapes of its game type. It returns
// a problem for each piece of stored data that the current types would lose.
func (r *kindRegister) checkGraphs(_ context.Context, u *kind, n *kindnote.Note) (problems []string, err error) {
	if u.patched == nil || u.patched.Untyped {
		return nil, nil
	}
	u.warnings = nil
	if u.tolerant() {
		for _, doubt := range u.patched.Doubts {
			u.warnings = append(u.warnings, graph.Loss{Problem: doubt, Severity: graph.Tolerated})
		}
	} else {
		problems = slices.Clone(u.patched.Doubts)
	}
	shapes := map[uint64][]string{}
	for _, s := range n.Shapes {
		for _, version := range s.Versions {
			if s.Event == record.GraphShape && s.Text != unknownGraph {
				shapes[version] = append(shapes[version], s.Text)
			}
		}
	}
	for _, version := range slices.Sorted(maps.Keys(shapes)) {
		losses, err := u.graphLosses(version, shapes[version])
		if err != nil {
			return nil, fmt.Errorf("%w: cannot read the stored schema of the games: %w", ErrCorrupt, err)
		}
		for _, loss := range losses {
			if loss.Severity == graph.Fatal && loss.Name != "" {
				loss.Problem += ifRollback
			}
			switch {
			case loss.Severity == graph.Unnamed:
				u.patched.Codec.WatchExternal(loss.Name)
			case loss.Severity == graph.Notable && version != u.packed:
			case loss.Severity != graph.Fatal:
				u.warnings = append(u.warnings, loss)
			case loss.Name != "" && r.acceptLoss(u, loss.Name):
				u.patched.AcceptLoss(loss.Name)
			case !slices.Contains(problems, loss.Problem):
				problems = append(problems, loss.Problem)
			}
		}
	}
	return problems, nil
}

// graphLosses returns what a kind of package keep would lose of the games that a version has stored
// in the given shapes. Of a newer major version, only the messages count; see readsMessages.
func (k *kind) graphLosses(version uint64, shapes []string) ([]graph.Loss, error) {
	if unpackVersion(version).Major > k.version.Major {
		rolledBack := make([]string, len(shapes))
		for i, newer := range shapes {
			var err error
			if rolledBack[i], err = graph.WithMessagesOf(k.patched.Shape, newer); err != nil {
				return nil, err
			}
		}
		return k.patched.Losses(rolledBack, 0, 0)
	}
	path, err := k.path(unpackVersion(version))
	if err != nil {
		return nil, nil // checkVersions reports the machines that have this version.
	}
	var from, to uint64
	if len(path) > 0 {
		from, to = path[0].from.pack(), path[0].to.pack()
	}
	return k.patched.Losses(shapes, from, to)
}

// tolerant reports whether the doubts about a kind of package keep are only warnings.
func (k *kind) tolerant() bool { return k.patched.Repairs || !k.isNew }

// registeredPatched tells package keep that its kind u has been accepted, and reports the warnings
// about it. first is u, or the earlier registration of the same kind.
func (db *DB) registeredPatched(u, first *kind) {
	if u.patched == nil || u.patched.Untyped || first.patched == nil {
		return
	}
	warn := func(text string) {
		text = fmt.Sprintf("games of kind %q may not come back intact: %s", u.name, text)
		db.log.Warn(text)
		db.metrics.losses.add(text)
	}
	u.patched.Registered(first.patched, first.tolerant(), warn)
	for _, w := range slices.Compact(u.warnings) {
		if w.Severity == graph.Notable {
			db.log.Warn(w.Problem, "kind", u.name)
		} else {
			warn(w.Problem)
		}
	}
}

// removing tells package keep that a locked machine is about to be deleted or purged.
func (k *kind) removing(id string) {
	if k.patched != nil && k.patched.Removing != nil {
		k.patched.Removing(id)
	}
}

// purged tells package keep that a locked machine has been purged.
func (k *kind) purged(id string) {
	if k.patched != nil && k.patched.Purged != nil {
		k.patched.Purged(id)
	}
}

func (bridged) UnfinishedAck(err error) any {
	if doubt, ok := errors.AsType[*InDoubtError](err); ok {
		return doubt.ack
	}
	return (*Ack)(nil)
}
