package core

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file supports the kinds of package keep, whose events are patches: the differences
// between two saved states. Other events are migrated and then applied to the migrated state. A
// patch cannot be migrated, so it is applied to the state of its own version, which is migrated
// afterwards. A state that was migrated in memory therefore carries its "origin", which is the same
// state as it is stored, before migration. See patch.WithOrigin.

// Untyped reports whether k is a kind of package keep that was registered without its game type.
func (k *Kind) Untyped() bool { return k.Patched != nil && k.Patched.Untyped }

// WithoutOrigin returns an encoded state in the form that callers see. It removes the unmigrated
// copy (the origin) that a state of package keep may carry; see patch.WithOrigin.
func (k *Kind) WithoutOrigin(enc []byte) []byte {
	if k.Patched != nil {
		enc, _ = patch.SplitOrigin(enc)
	}
	return enc
}

// CheckSaved returns an error if st is the empty state that a game of package keep has before its
// first save. No game can be loaded from that state, so a fork or a revert must not restore it.
func (k *Kind) CheckSaved(st any) error {
	if k.Patched == nil {
		return nil
	}
	enc, err := k.Encode(k.Value(st))
	if err == nil && bytes.Equal(k.WithoutOrigin(enc), patch.Empty) {
		err = fmt.Errorf("%w: there is no game before the first save", savepoint.ErrNoPoint)
	}
	return err
}

// patchedState runs the migrations c on b, a stored state of package keep. The result also carries
// b itself, so that later patches of the old version can still be applied; see patch.WithOrigin.
func (u *Upcaster) patchedState(seq, version uint64, c course, b []byte) ([]byte, error) {
	if u.Kind.Patched.Untyped {
		return patch.WithOrigin(b, b), nil
	}
	up, err := u.run(seq, c, b, "")
	if err != nil {
		return nil, err
	}
	if up, err = u.Kind.Patched.Normalize(up); err != nil {
		return nil, u.Failed(seq, version, "", fmt.Errorf("the result of Up does not fit the game type: %w", err))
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
func (r *Replay) applyOlderPatch(seq uint64, e *record.Envelope) error {
	o := &r.older
	doc := o.doc
	if doc == nil {
		enc, err := r.kind.Encode(r.kind.Value(r.State))
		if err != nil {
			return err
		}
		_, doc = patch.SplitOrigin(enc)
		if doc == nil && r.kind.Untyped() { // It may be a minor version without a migration.
			doc = enc
		} else if doc == nil {
			return fmt.Errorf("the record holds changes saved by version %s, but the state that they apply to has a different version", savepoint.UnpackVersion(e.Version))
		}
	}
	doc, err := patch.Apply(doc, e.Payload)
	if err != nil {
		return err
	}
	o.doc = doc
	o.seq = seq
	o.version = e.Version
	if o.deferred {
		return nil
	}
	return r.upcastOlder()
}

// upcastOlder migrates the older version's state, to which applyOlderPatch has applied patches, and
// stores the result in r.st. It does nothing if r.st is up to date.
func (r *Replay) upcastOlder() error {
	o := &r.older
	doc := o.doc
	o.doc = nil
	if doc == nil {
		return nil
	}
	enc, err := r.Upcaster().State(o.seq, o.version, doc)
	if err != nil {
		return err
	}
	st, err := r.kind.Decode(enc)
	if err == nil {
		r.State = st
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
		a.out.State = nil
		return a.corrupt("event", a.replay.older.seq, err)
	}
	a.out.State = a.replay.State
	return nil
}

// FoldPatches applies the patches in t.Records to t.State, and removes them from t.Records. Unlike
// other events, patches can be applied without the code of the version that wrote them.
func FoldPatches(t *record.StateTail) error {
	if record.IsStateTail(t.State) {
		return errors.New("the state was written by a kind with events, so the changes saved by package keep cannot be applied to it")
	}
	err := codec.Scan(t.State, codec.Limits{})
	for err == nil && len(t.Records) > 0 {
		var env record.Envelope
		err = env.Parse(t.Records[0], nil)
		if err == nil && env.Name == record.Changed {
			t.State, err = patch.Apply(t.State, env.Payload)
			t.Version = env.Version
		}
		t.Seq++
		t.Records = t.Records[1:]
	}
	return err
}

// UnknownGraph is stored in place of the game type's shape when a kind of package keep is imported
// without its Go types.
const UnknownGraph = "?"

// Tolerant reports whether the doubts about a kind of package keep are only warnings.
func (k *Kind) Tolerant() bool { return k.Patched.Repairs || !k.IsNew }

// RegisteredPatched tells package keep that its kind u has been accepted, and reports the warnings
// about it. first is u, or the earlier registration of the same kind.
func (db *DB) RegisteredPatched(u, first *Kind) {
	if u.Patched == nil || u.Patched.Untyped || first.Patched == nil {
		return
	}
	warn := func(text string) {
		text = fmt.Sprintf("games of kind %q may not come back intact: %s", u.Name, text)
		db.Log.Warn(text)
		db.Metrics.losses.add(text)
	}
	u.Patched.Registered(first.Patched, first.Tolerant(), warn)
	for _, w := range slices.Compact(u.Warnings) {
		if w.Severity == graph.Notable {
			db.Log.Warn(w.Problem, "kind", u.Name)
		} else {
			warn(w.Problem)
		}
	}
}

// TellKeepRemoving tells package keep that a locked machine is about to be deleted or purged.
func (k *Kind) TellKeepRemoving(id string) {
	if k.Patched != nil && k.Patched.Removing != nil {
		k.Patched.Removing(id)
	}
}

// unsavedGames describes the games of package keep that are being played without being saved.
func (db *DB) unsavedGames() (texts []string) {
	for _, k := range db.Kinds.All() {
		if k.Patched != nil && k.Patched.Unsaved != nil {
			texts = append(texts, k.Patched.Unsaved()...)
		}
	}
	return texts
}

// The code below checks the games of package keep that were not encoded from the application's
// struct, such as those that an import has changed.

// Adopt prepares an encoded state for being stored under the kind's current version. For a kind of
// package keep, it removes the unmigrated copy (the origin) that the state may carry. Without the
// game type, it fails if the state needs a conversion or contradicts the stored schema.
func (k *Kind) Adopt(enc []byte) ([]byte, error) {
	if k.Untyped() {
		if err := k.checkCurrent(enc); err != nil {
			return nil, err
		}
		for _, m := range k.Misfits(enc) {
			if m.Certain {
				return nil, fmt.Errorf("the state does not fit the game's type: %s: correct it, or choose another state", m.Problem)
			}
		}
	}
	return k.WithoutOrigin(enc), nil
}

// checkCurrent fails if the kind's version has not saved the encoded game.
func (k *Kind) checkCurrent(enc []byte) error {
	enc, origin := patch.SplitOrigin(enc)
	upcast := origin != nil
	version, _ := savedBy(enc)
	otherVersion := version != k.Version.String() && !bytes.Equal(enc, patch.Empty)
	if upcast || otherVersion {
		return fmt.Errorf("%w: the state was not saved by version %s of kind %q, and converting it needs the game's types: run this command from your own binary, with cli.KeepKind", savepoint.ErrUnsupported, k.Version, k.Name)
	}
	return nil
}

// savedBy returns the version of the kind that computed the phase and the labels in doc, an encoded
// game. It is "" if a rollback wrote doc. saved is false if doc does not come from package keep.
func savedBy(doc []byte) (version string, saved bool) {
	i, ok := codec.Lookup(doc, 0, patch.MetaKey)
	if !ok {
		return "", false
	}
	if i, ok = codec.Lookup(doc, i, "version"); !ok {
		return "", true
	}
	text, _, _ := codec.ReadString(doc, i)
	return string(text), true
}

// checkUntypedWrite rejects a record for a game whose phase cannot be computed without its types.
func (d *Draft) checkUntypedWrite() error {
	k := d.Machine.Kind
	if !k.Untyped() || d.Head.Deleted {
		return nil
	}
	enc, err := k.Encode(d.Value())
	if err != nil {
		return err
	}
	return k.checkCurrent(enc)
}

// ChangeIfFits calls change, and fails if that adds something to a game of package keep that could
// not be loaded. What was wrong before may stay, so that faults can be repaired one at a time.
func (d *Draft) ChangeIfFits(change func() error) error {
	k := d.Machine.Kind
	if k.Patched == nil {
		return change()
	}
	before, err := k.Encode(d.Value())
	if err == nil {
		err = change()
	}
	if err != nil || d.Head.Deleted {
		return err
	}
	after, err := k.Encode(d.Value())
	if err != nil {
		return err
	}
	misfits := k.Misfits(after)
	if len(misfits) == 0 {
		return nil
	}
	known := map[graph.Misfit]bool{}
	for _, m := range k.Misfits(before) {
		known[m] = true
	}
	for _, m := range misfits {
		if !known[m] {
			return fmt.Errorf("the result does not fit the game's type: %s: correct the record%s", m.Problem, k.IfTypesDiffer(m))
		}
	}
	return nil
}

// IfTypesDiffer ends the advice on a misfit that the application's types may allow.
func (k *Kind) IfTypesDiffer(m graph.Misfit) string {
	if m.Certain || !k.Untyped() {
		return ""
	}
	return "; if your types allow it, run this command from your own binary, with cli.KeepKind"
}

// Misfits returns what would keep an encoded game from being loaded. The game type decides if it is
// known, and otherwise the stored schema.
func (k *Kind) Misfits(enc []byte) (misfits []graph.Misfit) {
	var failure error
	if !k.Untyped() {
		st, err := k.Decode(enc)
		failure = err
		if err == nil {
			_, failure = k.Patched.Game(k.Value(st))
		}
		if failure == nil {
			return nil
		}
	}
	doc := k.WithoutOrigin(enc)
	if schema := k.schemaFor(doc); schema != nil {
		misfits = schema.Misfits(doc)
	}
	if failure != nil && len(misfits) == 0 {
		return []graph.Misfit{{Problem: failure.Error()}}
	}
	return misfits
}

// schemaFor returns the stored schema of the version that saved doc and of the later versions with
// its major number. It returns nil if that version's schema is unknown.
func (k *Kind) schemaFor(doc []byte) *graph.Schema {
	name, saved := savedBy(doc)
	if !saved {
		name = k.Version.String()
	}
	if schema, ok := k.schemas.Load(name); ok {
		return schema.(*graph.Schema)
	}
	graphs := slices.DeleteFunc(slices.Clone(k.Fields.Stored), func(s kindnote.Shape) bool {
		return s.Event != record.GraphShape || s.Text == UnknownGraph
	})
	var version uint64
	for _, s := range graphs {
		if i := slices.IndexFunc(s.Versions, func(v uint64) bool { return savepoint.UnpackVersion(v).String() == name }); i >= 0 {
			version = s.Versions[i]
		}
	}
	if version == 0 {
		return nil
	}
	covers := func(v uint64) bool {
		return v >= version && savepoint.UnpackVersion(v).Major == savepoint.UnpackVersion(version).Major
	}
	var shapes []string
	for _, s := range graphs {
		if slices.ContainsFunc(s.Versions, covers) {
			shapes = append(shapes, s.Text)
		}
	}
	schema, _ := graph.NewSchema(shapes) // Register reports a corrupt schema to the application.
	k.schemas.Store(name, schema)
	return schema
}

// The code below tells package keep whether a game has changed since a struct was loaded or saved.

func StampOf(seq uint64, h *record.Head) bridge.Stamp {
	return bridge.Stamp{Seq: seq, Digest: h.Digest, Life: h.Life, Created: h.Created, Active: h.Active(), Deleted: h.Deleted, Origins: h.Origins}
}

// isLaterInSameLife reports whether a machine has gained records between the stamps then and now,
// without being deleted or created again.
func isLaterInSameLife(now, then bridge.Stamp) bool {
	return now.Seq > then.Seq && now.Life == then.Life && now.Created == then.Created
}

// AssignedBetween returns the paths in the records between two stamps. ok is false unless the log
// shows that only the command set and maintenance have written those records.
func (db *DB) AssignedBetween(ctx context.Context, k *Kind, id string, from, to bridge.Stamp) (paths []string, ok bool) {
	if !isLaterInSameLife(to, from) || !savepoint.KeepsEvents(k.Strategy) {
		return nil, false
	}
	digest := record.Digest(from.Digest)
	_, err := db.LogOf(k, id).Walk(ctx, machinelog.Records(from.Seq, to.Seq), func(e *machinelog.Entry) error {
		if e.Err != nil {
			return engine.Stop
		}
		assigned := e.Record.Assigned
		changedOtherwise := len(assigned) == 0 && mayChangeGame(e.Record)
		placeUnknown := slices.Contains(assigned, "") // A redaction has left an empty path.
		if changedOtherwise || placeUnknown {
			return engine.Stop
		}
		paths = append(paths, assigned...)
		digest = digest.Next(e.Bytes)
		return nil
	})
	return paths, err == nil && digest == to.Digest
}

// mayChangeGame reports whether a record is a move, or returns to an earlier state.
func mayChangeGame(r *record.Envelope) bool {
	_, restores := RestoredSeq(r)
	isMove := !r.IsMaintenance() && r.IsActivity()
	return isMove || restores
}

// keepWrite implements [bridge.KeepWrite].
type keepWrite struct{ *Borrowed }

func (b *Borrowed) ForKeep() keepWrite {
	b.Draft.byKeep = true
	return keepWrite{b}
}

func (w keepWrite) Stamp() bridge.Stamp { return StampOf(w.Draft.Seq, &w.Draft.Head) }

func (w keepWrite) LeavesNewerPhase(from, to string) bool {
	return w.Draft.Machine.Kind.leavesNewerPhase(from, to)
}

func (w keepWrite) TagNewGame() {
	if o := *w.Draft.Options; !slices.Contains(o.Tags, record.TagNewGame) {
		o.Tags = append(slices.Clip(o.Tags), record.TagNewGame)
		w.Draft.Options = &o
	}
}

func (w keepWrite) OriginsOf(id string) (record.Origins, error) {
	db := w.Draft.DB
	k := w.Draft.Machine.Kind
	stored, h, err := db.LogOf(k, id).ReadHead(w.Ctx)
	if errors.Is(err, savepoint.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return db.OriginsOf(w.Ctx, k, id, stored.Seq, h)
}

func (w keepWrite) OnlyMaintainedSince(then bridge.Stamp) (bool, error) {
	return w.Draft.OnlyMaintainedSince(w.Ctx, then)
}

// OnlyMaintainedSince reports whether the machine has had no move since it had the stamp then, and
// has not been returned to an earlier state. It returns ErrCompacted if those records are gone.
func (d *Draft) OnlyMaintainedSince(ctx context.Context, then bridge.Stamp) (bool, error) {
	m := d.Machine
	now := StampOf(m.Seq, &m.Head)
	if !isLaterInSameLife(now, then) {
		return now == then, nil
	}
	if !savepoint.KeepsEvents(m.Kind.Strategy) { // Only the time of the last activity tells, if the clock has moved.
		if now.Active != then.Active {
			return false, nil
		}
		lastWasMaintenance := m.Head.Updated != now.Active
		return lastWasMaintenance || m.Kind.Upcasts(m.Head.Version), nil
	}
	if then.Seq < m.Head.Base {
		return false, savepoint.ErrCompacted
	}
	if err := m.AwaitQueued(ctx); err != nil {
		return false, err
	}
	if m.failed.Load() {
		return false, errEarlierFailed
	}
	digest := record.Digest(then.Digest) // It also reveals a redaction of earlier records.
	_, err := d.DB.LogOf(m.Kind, m.ID).Walk(ctx, machinelog.Records(then.Seq, now.Seq), func(e *machinelog.Entry) error {
		if e.Err != nil || mayChangeGame(e.Record) {
			return engine.Stop
		}
		digest = digest.Next(e.Bytes)
		return nil
	})
	return digest == now.Digest, WrapEngineError(m.Kind, m.ID, err)
}

// ChangedOutsideKeep tells package keep that something other than its own writes may have changed a
// locked machine. repair means that it was not maintenance or a deletion.
func (k *Kind) ChangedOutsideKeep(id string, repair bool) {
	if k.Patched != nil && k.Patched.Changed != nil {
		k.Patched.Changed(id)
		if repair {
			k.Patched.Corrected(id)
		}
	}
}
