package assembly

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sort"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/internal/upcast"
	"github.com/liap-tui/savepoint/keystore"
)

// difference describes how u, a kind that is being registered a second time, differs from its first
// registration, k. Functions are compared only by their code, because the variables that a closure
// captures cannot be inspected.
func difference(k, u *core.Kind) []string {
	if k.State != u.State {
		return []string{fmt.Sprintf("it is already registered with state type %s, not %s", k.State, u.State)}
	}
	if k.Patched != nil && u.Patched != nil && k.Patched.Shape != u.Patched.Shape {
		return []string{"it is already registered with a different game type, or with different fields skipped"}
	}
	if k.Version != u.Version {
		return []string{fmt.Sprintf("it is already registered with version %s, not %s", k.Version, u.Version)}
	}
	var problems []string
	for name, t := range u.Types {
		if old := k.Types[name]; old == nil || old.Typ != t.Typ {
			problems = append(problems, fmt.Sprintf("it is already registered with a different type, or none, for event %q", name))
		}
	}
	if len(problems) == 0 && len(k.Types) != len(u.Types) {
		problems = append(problems, "it is already registered with more events")
	}
	for _, field := range slices.Sorted(maps.Keys(k.Given)) {
		if !reflect.DeepEqual(k.Given[field], u.Given[field]) {
			problems = append(problems, fmt.Sprintf("it is already registered with a different %s", field))
		}
	}
	return problems
}

// compareAndNote checks a kind against its note in the file, and sets the kind's number. Changes to
// the note are stored with the first write to a machine of the kind.
func compareAndNote(ctx context.Context, r *core.KindRegister, u *core.Kind) error {
	n, there, err := findNote(ctx, r, u)
	if next := r.Probe[u.Stored]; err == nil && next != nil {
		n, err = kindnote.Parse(next)
	}
	if err == nil && n.Number == 0 {
		n.Number, err = kindnote.NextNumber(ctx, r.Notes, r.ReadOnly)
	}
	if err != nil {
		if _, refused := errors.AsType[*savepoint.KindError](err); refused {
			return err
		}
		return savepoint.Outwardf("register %q: %w", u.Name, err)
	}
	u.Number = n.Number
	u.IsNew = !there
	u.RolledBack = n.Version > u.Packed || core.ImportedUntyped(&n)
	u.Fields.Old = n.Old
	u.Fields.Log = r.Log
	u.Fields.Waiver = waiverFor(r, u, &n)
	u.Fields.Accept = r.Accepted.All || r.Accepted.Mentions(u.Name) || u.Fields.Waiver != nil
	u.Fields.AnyPhase = r.Accepted.All
	trimmed := withoutObsolete(ctx, r, u, n)
	retired := trimmed != nil && !r.Shared
	if retired {
		n = *trimmed
	}
	u.Fields.Stored = n.Shapes
	var problems []string
	for _, check := range []func(context.Context, *core.Kind, *kindnote.Note) ([]string, error){func(ctx context.Context, u *core.Kind, n *kindnote.Note) ([]string, error) {
		return checkVersions(ctx, r, u, n)
	}, func(ctx context.Context, u *core.Kind, n *kindnote.Note) ([]string, error) {
		return checkEvents(ctx, r, u, n)
	}, func(ctx context.Context, u *core.Kind, n *kindnote.Note) ([]string, error) {
		return checkSuccession(ctx, r, u, n)
	}, func(arg0 context.Context, u *core.Kind, n *kindnote.Note) ([]string, error) {
		return checkFields(arg0, r, u, n)
	}, func(arg0 context.Context, u *core.Kind, n *kindnote.Note) ([]string, error) {
		return checkGraphs(arg0, r, u, n)
	}, func(ctx context.Context, u *core.Kind, n *kindnote.Note) ([]string, error) {
		return checkPhases(ctx, r, u, n)
	}, func(arg0 context.Context, u *core.Kind, n *kindnote.Note) ([]string, error) {
		return checkWaived(arg0, r, u, n)
	}} {
		found, err := check(ctx, u, &n)
		if err != nil {
			return savepoint.Outwardf("register %q: %w", u.Name, err)
		}
		sort.Strings(found)
		problems = append(problems, found...)
	}
	if len(problems) > 0 {
		completeAdvice(r, u, problems)
		if trimmed != nil && r.Shared {
			problems[len(problems)-1] += ifSharedAndEmpty
		}
		return &savepoint.KindError{Kind: u.Name, Problems: problems, Mismatch: !u.IsNew}
	}
	if u.RollbackTime, err = recordRollbackTime(ctx, r, u, &n); err != nil { // The checks must not rely on kind.readsAs.
		return savepoint.Outwardf("register %q: %w", u.Name, err)
	}
	setDroppers(u)
	var changed bool
	u.Shape, changed = addShapes(u, &n)
	if !u.Untyped() {
		changed = n.SetWriter(ownShapes(u), u.Fields.Lost, migration.Consent(u)) || changed
	} else if !there {
		n.AddGraph(core.UnknownGraph, u.Packed)
	}
	u.Fields.Stored = n.Shapes
	if r.ReadOnly {
		return nil
	}
	if changed || retired || !there {
		err = r.Unnoted.Add(u.Stored, &n)
		if err == nil && r.Shared {
			err = r.Unnoted.StoreKind(ctx, r.Notes.Engine, u.Number)
		}
	}
	if err == nil {
		err = noteRenamed(ctx, r, u)
	}
	if err != nil {
		return savepoint.Outwardf("register %q: %w", u.Name, err)
	}
	return nil
}

// addShapes adds the kind's version and types to a note. It returns the number of the state's shape
// and reports whether the note changed.
func addShapes(k *core.Kind, n *kindnote.Note) (shape uint32, changed bool) {
	events := map[string]reflect.Type{}
	for name, t := range k.Types {
		events[name] = t.Typ
	}
	shape, changed = n.Add(k.Packed, k.State, events)
	if k.Patched != nil && !k.Patched.Untyped {
		changed = n.AddGraph(k.Patched.Shape, k.Packed) || changed
	}
	return shape, changed
}

// ownShapes returns a note with only the kind's current version and types.
func ownShapes(k *core.Kind) *kindnote.Note {
	n := &kindnote.Note{Events: map[string]string{}, Last: map[string]uint64{}}
	addShapes(k, n)
	return n
}

// checkVersions rejects a kind if stored machines have a newer version than the kind, or an older
// version from which there is no migration path.
func checkVersions(ctx context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note) (problems []string, err error) {
	counts, err := engine.Versions(ctx, r.Eng, u.Number, u.Packed)
	for _, v := range core.InOrder(counts) {
		_, err := u.Path(savepoint.UnpackVersion(v))
		if errors.Is(err, savepoint.ErrNewer) && u.Fields.Waiver.Probes() { // The running release will convert them.
			continue
		}
		if errors.Is(err, savepoint.ErrNewer) {
			if savepoint.UnpackVersion(v).Major > u.Version.Major {
				err = fmt.Errorf(`%w; to roll back, %s, or run "migrate <file.db> -kind %s -to %s" with the newer binary`, err, kindnote.CommandAdvice, u.Name, u.Version)
			} else {
				err = newerMinor(ctx, r, u, n, savepoint.UnpackVersion(v))
			}
			return nil, fmt.Errorf("the database has %s of version %s: %w", plural.Count(counts[v], "machine"), savepoint.UnpackVersion(v), err)
		}
		if err != nil {
			advice := "add a migration, or keep the major version if you only added fields"
			if last, ok := u.Migrations.LastStartBefore(savepoint.UnpackVersion(v)); ok {
				advice = fmt.Sprintf("add a migration, or change From from %s to %s, which covers both, even if that version was rolled back", last, savepoint.UnpackVersion(v))
			}
			problems = append(problems, fmt.Sprintf("the database has %s of version %s, but the application declares %s, and there is no migration path between them: %s", plural.Count(counts[v], "machine"), savepoint.UnpackVersion(v), u.Version, advice))
		}
	}
	return problems, err
}

// checkEvents rejects a kind that lacks an event for which records are stored, unless a migration
// renames or drops the event. It reads all records of the kind only if a previously registered
// event is missing and has no migration.
func checkEvents(ctx context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note) (problems []string, err error) {
	counts := map[string]int{}
	for name := range n.Events {
		if u.Types[name] != nil {
			continue
		}
		outgrown := u.Outgrown(name, n.Last[name])
		if waived := (!outgrown || n.Last[name] > u.Packed) && u.Fields.Waiver.Event(name); !outgrown && !waived {
			counts[name] = 0
		}
	}
	if len(counts) == 0 {
		return nil, nil
	}
	var keys []string
	prefix := u.KeyOf("")
	if err := r.Eng.Scan(ctx, prefix, "", 0, func(key string, _ engine.Head) error {
		keys = append(keys, key)
		return nil
	}); err != nil {
		return nil, err
	}
	there := map[string]bool{}
	complete := true // False if a machine was skipped for lack of its key; it could contain the event.
	for _, key := range keys {
		log := machinelog.Log{Source: r.Eng, Key: key}
		if _, err := log.Walk(ctx, machinelog.Records(0, engine.All).DespiteHead(), func(e *machinelog.Entry) error {
			if env := e.Record; env != nil {
				if _, lost := counts[env.Name]; lost {
					there[env.Name] = true
					if !u.Takes(env.Version, env.Name) {
						counts[env.Name]++
					}
				}
			}
			return nil
		}); errors.Is(err, keystore.ErrNoKey) {
			complete = false
		} else if err != nil {
			return nil, err
		}
	}
	for name, c := range counts {
		if c > 0 {
			u.Fields.LacksEvent = true
			problems = append(problems, fmt.Sprintf("the database has %s of event %q, which the kind does not list: list it, or add migrations that rename or drop it; if this is a rollback, %s", plural.Count(c, "record"), name, kindnote.CommandAdvice))
		} else if complete && !there[name] {
			delete(n.Events, name)
			delete(n.Last, name)
		}
	}
	return problems, nil
}

// checkPhases rejects a kind whose Legal omits a phase that machines are in, because they could
// never leave it. After a rollback to this version, it ignores the machines of this and older
// versions, because the engine may still count them under the newer version's phase names.
func checkPhases(ctx context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note) (problems []string, err error) {
	if u.Legal == nil {
		return nil, nil
	}
	u.InPhases.Store(engine.OtherPhases, true)
	for from, tos := range u.Legal {
		u.InPhases.Store(from, true)
		for to := range tos {
			u.InPhases.Store(to, true)
		}
	}
	if phase, err := u.FirstPhase(); err == nil {
		u.InPhases.Store(phase, true)
	}
	if w := u.Fields.Waiver; w != nil && !w.Probes() {
		for _, phase := range slices.DeleteFunc(slices.Clone(w.Given.Phases), u.KnowsPhase) {
			w.Phase(phase) // No machine may be in it now, but an undo can return there.
		}
	}
	counts, err := r.Eng.Counts(ctx)
	if err != nil {
		return nil, err
	}
	stuck := map[string]int64{}
	for _, c := range counts {
		if c.Kind != u.Number || c.Deleted || u.KnowsPhase(c.Phase) || u.Upcasts(c.Schema) {
			continue
		}
		if !u.Fields.Waiver.Phase(c.Phase) && !(u.RolledBack && c.Schema <= u.Packed) {
			stuck[c.Phase] += c.Machines
		}
	}
	for phase, n := range stuck {
		if u.Fields.AnyPhase {
			r.Log.Warn("machines are in a phase that the application does not know, so they cannot leave it: list the phase in Kind.Legal, or rename it in a state migration", "kind", u.Name, "phase", phase, "machines", n)
			continue
		}
		problems = append(problems, fmt.Sprintf("the database has %s in phase %q, which Legal does not list, so %s: list the phase, or add a state migration that renames it", plural.Count(n, "machine"), phase, plural.Pick(n, "it could never leave that phase", "they could never leave it")))
		problems[len(problems)-1] += "; if this is a rollback, " + kindnote.CommandAdvice
		if u.Fields.Accept && !u.Fields.LacksEvent {
			problems[len(problems)-1] += ", or also set " + kindnote.AcceptVariable + "=true"
		}
	}
	return problems, nil
}

// readsUnchanged returns the name and the Go type with which this build decodes an event that the
// given version stored. If event is empty, it returns the type of the state instead. The type is
// nil if a migration transforms or drops the value, or if this build cannot read it.
func readsUnchanged(k *core.Kind, event string, version uint64) (string, reflect.Type) {
	path, err := k.Path(savepoint.UnpackVersion(version))
	if err != nil {
		return "", nil
	}
	if event == "" {
		if slices.ContainsFunc(path, func(h *upcast.Hop) bool { return h.State != nil }) {
			return "", nil
		}
		return "", k.State
	}
	for _, h := range path {
		m := h.Events[event]
		switch {
		case m == nil:
		case m.Drop || m.Up != nil:
			return "", nil
		case m.Rename != "":
			event = m.Rename
		}
	}
	if t := k.Types[event]; t != nil {
		return event, t.Typ
	}
	return "", nil
}

// readsMessages is like readsUnchanged for the protobuf messages in a value. It also returns the
// type of the state for a newer major version: that version's Down functions have only its own
// generated types, so the states that they roll back keep the fields that it has added.
func readsMessages(k *core.Kind, event string, version uint64) (string, reflect.Type) {
	if event == "" && savepoint.UnpackVersion(version).Major > k.Version.Major {
		return "", k.State
	}
	return readsUnchanged(k, event, version)
}

// setDroppers configures which fields may be skipped when states and events are decoded.
func setDroppers(k *core.Kind) {
	k.Fields.Drop = k.Fields.Dropper(k.Name, "")
	for name, t := range k.Types {
		t.Drop = k.Fields.Dropper(k.Name, name)
	}
}

// withoutObsolete returns the note of a kind without the stored shapes that conflict with its
// types, if the kind has no machines, and otherwise nil. The other shapes stay, because a rollback
// uses them. The command rollback keeps all of them, because the running release may yet create a
// machine.
func withoutObsolete(ctx context.Context, r *core.KindRegister, u *core.Kind, n kindnote.Note) *kindnote.Note {
	if len(n.Shapes) == 0 || r.Probe != nil || u.Untyped() || !isEmpty(ctx, r, u) {
		return nil
	}
	if retired := n.Retire(func(n *kindnote.Note) bool { return conflictsWith(u, n) }); !retired {
		return nil
	}
	return &n
}

// isEmpty reports whether a kind is known to have no machines. Deleted and archived machines count,
// because their records can still be read.
func isEmpty(ctx context.Context, r *core.KindRegister, u *core.Kind) bool {
	counts, err := r.Eng.Counts(ctx)
	mayBelong := func(c engine.Count) bool { return c.Kind == u.Number || c.Kind == 0 } // Kind 0 counts corrupt heads.
	if err != nil || slices.ContainsFunc(counts, mayBelong) {
		return false
	}
	found := false // A corrupt head may not be counted at all.
	err = r.Eng.Scan(ctx, u.KeyOf(""), "", 1, func(string, engine.Head) error {
		found = true
		return nil
	})
	return err == nil && !found
}

// conflictsWith reports whether Register would object to a note with one shape of one version. A
// shape that cannot be read is left for Register to report.
func conflictsWith(k *core.Kind, n *kindnote.Note) bool {
	if s := n.Shapes[0]; s.Event == record.GraphShape {
		if k.Patched == nil { // The kind no longer belongs to package keep.
			return true
		}
		losses, _ := k.GraphLosses(s.Versions[0], []string{s.Text})
		return len(losses) > 0
	}
	fields, _ := n.LostFields(func(event string, version uint64) (string, reflect.Type) { return readsUnchanged(k, event, version) }, k.Fields.Without)
	inMessages, _ := n.LostMessageFields(func(event string, version uint64) (string, reflect.Type) { return readsMessages(k, event, version) }, k.Fields.Without)
	return len(fields)+len(inMessages) > 0
}

// ifSharedAndEmpty ends the problems of a kind that has no machines in a shared database.
const ifSharedAndEmpty = "; the kind has no machines, but its stored types apply because of Options.Shared (see savepoint.Register)"

// The code below checks which stored fields a kind would lose, or would take for fields of its own.

// checkFields rejects a kind that would lose fields that may be stored in the file.
func checkFields(_ context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note) (problems []string, err error) {
	lost, err := n.LostFields(func(event string, version uint64) (string, reflect.Type) { return readsUnchanged(u, event, version) }, u.Fields.Without)
	if err != nil {
		return nil, err
	}
	for _, f := range lost {
		if f.What != codec.Gone || !acceptLoss(r, u, f.String(), "type", f.From) {
			problems = append(problems, f.Problem())
		}
	}
	inMessages, err := n.LostMessageFields(func(event string, version uint64) (string, reflect.Type) { return readsMessages(u, event, version) }, u.Fields.Without)
	for _, f := range inMessages {
		if !acceptLoss(r, u, f.Path, "name", f.Name) {
			problems = append(problems, f.Problem()+ifRollback)
		}
	}
	return problems, err
}

// ifRollback ends a problem about a lost field that may have been either removed by this release or
// added by a newer one.
const ifRollback = "; if this is a rollback, " + kindnote.RollbackAdvice

// acceptLoss records that a kind lacks a stored field, and reports whether the operator has
// accepted that. If so, it lets the kind drop the field, and logs the consequences with attrs.
func acceptLoss(r *core.KindRegister, u *core.Kind, field string, attrs ...any) bool {
	u.Fields.Lost = migration.AppendNew(u.Fields.Lost, field)
	waived, why := u.Fields.Waiver.Field(field), "AcceptLossOf is set"
	switch {
	case waived:
		why = "the command rollback has accepted that"
	case !r.Accepted.Covers(u.Name, field):
		return false
	case r.Accepted.Blanket(u.Name):
		why = "AcceptLostFields is set"
	}
	u.Fields.Without[field], u.Fields.Lossy = true, true
	key, text := "field", "this release lacks a stored field; "+why+", so machines lose the field at their next write"
	if !isField(u, field) {
		key, text = "name", "this release lacks a registered type or external value; "+why+", so it loads as nil, and machines lose it at their next write"
	}
	if u.Patched == nil && savepoint.KeepsEvents(u.Strategy) && !waived {
		text += ", and replays are wrong if the newer Apply used it"
	}
	r.Log.Warn(text, append([]any{"kind", u.Name, key, field}, attrs...)...)
	return true
}

// completeAdvice adds the setting that accepts all of a kind's lost fields to the last problem that
// suggests accepting one. If the kind would not start with that setting, it removes the suggestions.
func completeAdvice(r *core.KindRegister, u *core.Kind, problems []string) {
	for i, problem := range slices.Backward(problems) {
		if u.Fields.LacksEvent {
			problems[i] = strings.Replace(problem, kindnote.RollbackAdvice, kindnote.CommandAdvice, 1)
		} else if strings.HasSuffix(problem, kindnote.RollbackAdvice) {
			problems[i] += r.Accepted.Advice(u.Name, u.Fields.Lost)
			return
		}
	}
}

// newerMinor returns the error for machines of a newer minor version. To find the fields that the
// operator would have to accept, it changes u, which must not be registered afterwards.
func newerMinor(ctx context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note, stored savepoint.Version) error {
	u.Fields.Accept = true
	// The version is the reason to report. Any others follow once it is accepted.
	_, _ = checkEvents(ctx, r, u, n)
	_, _ = checkFields(ctx, r, u, n)
	_, _ = checkGraphs(ctx, r, u, n)
	advice := kindnote.CommandAdvice
	if !u.Fields.LacksEvent {
		advice = kindnote.RollbackAdvice + " of any added fields" + r.Accepted.Advice(u.Name, u.Fields.Lost)
	}
	return fmt.Errorf("%w: the data has version %s, but the application has %s: to roll back, %s", savepoint.ErrNewer, stored, u.Version, advice)
}

// checkSuccession compares a kind with the previous release. It rejects fields that take the names
// of retired ones, and records the new losses that a blanket acceptance hides. It must run before
// any loss is accepted.
func checkSuccession(ctx context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note) (problems []string, err error) {
	if u.Untyped() {
		return nil, nil
	}
	for _, s := range n.Successions(ownShapes(u), func(event string, version uint64) (string, reflect.Type) { return readsUnchanged(u, event, version) }) {
		if r.Accepted.Blanket(u.Name) {
			for _, field := range slices.DeleteFunc(goneSince(u, s.Previous), s.Accepted) {
				u.Fields.Hidden = migration.AppendNew(u.Fields.Hidden, field)
			}
		}
		what := "the state"
		if s.Now.Event != "" && s.Now.Event != record.GraphShape {
			what = fmt.Sprintf("event %q", s.Now.Event)
		}
		for _, field := range slices.DeleteFunc(reusedIn(u, &s), s.Accepted) {
			problems = append(problems, fmt.Sprintf("%s: the new field %s would get the stored values of an earlier field of that name: "+
				"choose a different name, or add a migration of %[1]s", what, field))
		}
	}
	if len(problems) > 0 && !r.Shared && isEmpty(ctx, r, u) {
		return nil, nil
	}
	return problems, nil
}

// reusedIn returns the new fields that would be decoded from retired ones. A shape that cannot be
// read is left for the other checks to report.
func reusedIn(k *core.Kind, s *kindnote.Succession) (fields []string) {
	for _, earlier := range s.Earlier {
		var paths []string
		if s.Now.Event == record.GraphShape {
			if _, t := readsUnchanged(k, "", earlier.Versions[0]); t != nil {
				paths, _ = k.Patched.Codec.ReusedFields(earlier.Text, s.Previous.Text)
			}
		} else if !strings.HasPrefix(s.Now.Event, record.MessagesShape) { // Messages store no names.
			paths, _ = codec.ReusedFields(earlier.Text, s.Previous.Text, s.Now.Text)
		}
		for _, path := range paths {
			fields = migration.AppendNew(fields, s.Field(path))
		}
	}
	return fields
}

// goneSince returns the fields of a shape with one version that the kind would lose. A shape that
// cannot be read is left for the other checks to report.
func goneSince(k *core.Kind, s kindnote.Shape) (fields []string) {
	if s.Event == record.GraphShape {
		losses, _ := k.GraphLosses(s.Versions[0], []string{s.Text})
		for _, loss := range losses {
			if loss.Severity == graph.Fatal {
				fields = append(fields, loss.Name)
			}
		}
		return fields
	}
	n := kindnote.Note{Shapes: []kindnote.Shape{s}}
	lost, _ := n.LostFields(func(event string, version uint64) (string, reflect.Type) { return readsUnchanged(k, event, version) }, k.Fields.Without)
	for _, f := range lost {
		fields = append(fields, f.String())
	}
	inMessages, _ := n.LostMessageFields(func(event string, version uint64) (string, reflect.Type) { return readsMessages(k, event, version) }, k.Fields.Without)
	for _, f := range inMessages {
		fields = append(fields, f.Path)
	}
	return fields
}

// checkGraphs checks a kind of package keep against the stored shapes of its game type. It returns
// a problem for each piece of stored data that the current types would lose.
func checkGraphs(_ context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note) (problems []string, err error) {
	if u.Patched == nil || u.Patched.Untyped {
		return nil, nil
	}
	u.Warnings = nil
	if u.Tolerant() {
		for _, doubt := range u.Patched.Doubts {
			u.Warnings = append(u.Warnings, graph.Loss{Problem: doubt, Severity: graph.Tolerated})
		}
	} else {
		problems = slices.Clone(u.Patched.Doubts)
	}
	shapes := map[uint64][]string{}
	for _, s := range n.Shapes {
		for _, version := range s.Versions {
			if s.Event == record.GraphShape && s.Text != core.UnknownGraph {
				shapes[version] = append(shapes[version], s.Text)
			}
		}
	}
	for _, version := range slices.Sorted(maps.Keys(shapes)) {
		losses, err := u.GraphLosses(version, shapes[version])
		if err != nil {
			return nil, fmt.Errorf("%w: cannot read the stored schema of the games: %w", savepoint.ErrCorrupt, err)
		}
		for _, loss := range losses {
			if loss.Severity == graph.Fatal && loss.Name != "" {
				loss.Problem += ifRollback
			}
			switch {
			case loss.Severity == graph.Unnamed:
				u.Patched.Codec.WatchExternal(loss.Name)
			case loss.Severity == graph.Notable && version != u.Packed:
			case loss.Severity != graph.Fatal:
				u.Warnings = append(u.Warnings, loss)
			case loss.Name != "" && acceptLoss(r, u, loss.Name):
				u.Patched.AcceptLoss(loss.Name)
			case !slices.Contains(problems, loss.Problem):
				problems = append(problems, loss.Problem)
			}
		}
	}
	return problems, nil
}

// The code below lets a release register its kinds without what a newer release has added, once the
// command rollback has stored the operator's consent; see [kindnote.Consent].

func (b Bridged) Probe(notes map[string][]byte, register func() error) (all []repair.PreviousKind, err error) {
	r := &b.DB.Kinds
	r.Probe = map[string][]byte{}
	maps.Copy(r.Probe, notes)
	defer func() { r.Probe = nil }()
	if err := register(); err != nil {
		return nil, err
	}
	kinds, err := r.Named(nil)
	for _, k := range kinds {
		p := repair.PreviousKind{Name: k.Stored, Final: slices.Sorted(maps.Keys(k.Final)), Lacks: k.Fields.Waiver.Needed}
		p.Nil = slices.DeleteFunc(slices.Clone(p.Lacks.Fields), func(name string) bool { return isField(k, name) })
		p.Replays, p.NewerMajor = k.ReplaysApply(), savepoint.KeepsEvents(k.Strategy) && hadNewerMajor(k)
		all = append(all, p)
	}
	return all, err
}

// hadNewerMajor reports whether the kind's note lists a newer major version.
func hadNewerMajor(k *core.Kind) bool {
	newer := func(version uint64) bool { return savepoint.UnpackVersion(version).Major > k.Version.Major }
	return slices.ContainsFunc(k.Fields.Stored, func(s kindnote.Shape) bool { return slices.ContainsFunc(s.Versions, newer) })
}

// isField reports whether a name from Kind.Without refers to a field, and not to a registered type
// or an external value.
func isField(k *core.Kind, name string) bool {
	_, isType := codec.VariantOfPath(name[max(0, strings.LastIndex(name, ".(")+1):]) // It may follow an event's name.
	return !isType && !slices.ContainsFunc(k.Fields.Stored, func(s kindnote.Shape) bool {
		return s.Event == record.GraphShape && graph.NilIfLost(s.Text, name)
	})
}

func (b Bridged) LackedUnused(ctx context.Context, notes map[string][]byte) map[string][]string {
	all := map[string][]string{}
	kinds, _ := b.DB.Kinds.Named(nil) // fails only for a name
	for _, k := range kinds {
		n, _, err := kindnote.Read(ctx, b.DB.Eng, k.Stored)
		if next := notes[k.Stored]; next != nil {
			n, err = kindnote.Parse(next)
		}
		if err != nil { // Register has read the note.
			continue
		}
		var lacked []string
		for _, name := range slices.Sorted(maps.Keys(n.Events)) {
			if k.Types[name] == nil && !k.Outgrown(name, n.Last[name]) && !k.Fields.Waiver.LacksEvent(name) {
				lacked = append(lacked, fmt.Sprintf("the event %q", name))
			}
		}
		for _, s := range n.Shapes {
			for _, version := range s.Versions {
				s.Versions = []uint64{version}
				unreadableGraph := s.Event == record.GraphShape && (k.Patched == nil || s.Text == core.UnknownGraph)
				if notes[k.Stored] == nil || unreadableGraph {
					continue
				}
				for _, field := range goneSince(k, s) {
					lacked = migration.AppendNew(lacked, cmp.Or(field, "a type"))
				}
			}
		}
		if notes[k.Stored] != nil && n.Version > k.Packed && !k.RolledBack {
			lacked = append(lacked, "version "+savepoint.UnpackVersion(n.Version).String())
		}
		if len(lacked) > 0 {
			all[k.Name] = lacked
		}
	}
	return all
}

// nextNotes returns the notes that will be stored before the next write to their kinds. A rollback
// is such a write, so its consent has to cover them.
func nextNotes(r *core.KindRegister) map[string][]byte {
	notes := map[string][]byte{}
	kinds, _ := r.Named(nil) // fails only for a name
	for _, k := range kinds {
		if b := r.Unnoted.Encoded(k.Number); b != nil {
			notes[k.Stored] = b
		}
	}
	return notes
}

// waiverFor returns what a kind with the note n may lack, or nil.
func waiverFor(r *core.KindRegister, u *core.Kind, n *kindnote.Note) *kindnote.Waiver {
	if r.Probe != nil {
		return &kindnote.Waiver{Needed: kindnote.Consent{Version: u.Packed}}
	}
	return n.WaiverFor(u.Packed)
}

// recordRollbackTime returns the time up to which a rollback has declared that records may follow
// other rules. If u is the release that a rollback waits for, that covers all records so far, and
// is stored. So a rollback that fails or is abandoned declares nothing.
func recordRollbackTime(ctx context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note) (int64, error) {
	note := kindnote.RollbackTime.Of(u.Stored)
	earlier, err := note.Read(ctx, r.Notes)
	u.PriorRollbackTime = earlier
	if err != nil || !completesRollback(ctx, r, u, n) {
		return earlier, err
	}
	latest, err := lastRecordTime(ctx, r, u)
	if err == nil && latest > earlier && !r.ReadOnly {
		err = note.Write(ctx, r.Notes, latest)
	}
	if err != nil { // A full disk must not keep the previous release from starting.
		r.Log.Warn("cannot record the rollback: if the newer release had other rules and the same minor version, its games may be reported until you raise the minor version", "kind", u.Name, "error", err)
	}
	return max(earlier, latest), nil
}

// lastRecordTime returns a time after which u's kind has no record. A rollback by a running server
// has noted one when it began, so that the previous release need not read all heads.
func lastRecordTime(ctx context.Context, r *core.KindRegister, u *core.Kind) (int64, error) {
	if releases, err := kindnote.ReadReleases(ctx, r.Notes, u.Stored); err == nil && releases.Rollback != nil {
		return max(releases.Rollback.Time, core.Micros(r.Catalog.Now())), nil
	}
	return kindnote.LatestRecordTime(ctx, r.Eng, u.KeyOf(""))
}

// completesRollback reports whether a rollback waits for u, be it one of the command or of Migrate.
// A release counts as the previous one unless its version or its types show that it is newer.
func completesRollback(ctx context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note) bool {
	if u.Untyped() || u.Patched != nil || r.Probe != nil || r.Resumed {
		return false
	}
	if c := n.Consent(); c != nil && c.AnyPhase {
		return migration.Consent(u) != nil || !migration.AwaitsPrevious(u, c)
	}
	if !u.RolledBack {
		return false
	}
	releases, err := kindnote.ReadReleases(ctx, r.Notes, u.Stored) // DB.noteRelease reports an error.
	return err == nil && releases.Rollback != nil && u.Packed < releases.Rollback.From
}

// checkWaived lets a kind with a waiver drop the fields and registered types of newer major
// versions, because Down may pass them on. It rejects a waiver that would cost the values of a
// field that the kind has.
func checkWaived(_ context.Context, r *core.KindRegister, u *core.Kind, n *kindnote.Note) (problems []string, err error) {
	w := u.Fields.Waiver
	if w == nil || u.Untyped() {
		return nil, nil
	}
	lacked, err := lacksOfNewerMajor(u, n)
	for _, name := range lacked {
		if !w.Field(name) {
			continue
		}
		u.Fields.Without[name] = true
		if u.Patched != nil {
			u.Patched.AcceptLoss(name)
		}
	}
	if !w.Probes() && u.Patched == nil && len(w.Given.Fields) > 0 && !returnsToMajor(u, n) {
		if _, t := readsUnchanged(u, "", w.Given.Version); t == nil {
			r.Log.Warn("machines of an older version may still have the fields of a release that was rolled back: make sure that Up accepts them, with migrate -dry-run",
				"kind", u.Name, "version", savepoint.UnpackVersion(w.Given.Version), "fields", w.Given.Fields)
		}
	}
	if w.Probes() {
		for _, name := range n.RenamedFields(func(event string, version uint64) (string, reflect.Type) { return readsUnchanged(u, event, version) }) {
			problems = append(problems, fmt.Sprintf("the newer release has renamed the field %s, so this one would read it as zero: build this release with the new name as the field's alias, and roll back to that", name))
		}
	}
	return problems, err
}

// returnsToMajor reports whether the kind has the major version that was rolled back. Its Up has
// then already read what Down passes on.
func returnsToMajor(k *core.Kind, n *kindnote.Note) bool {
	major := k.Version.Major
	return major > savepoint.UnpackVersion(k.Fields.Waiver.Given.Version).Major && savepoint.UnpackVersion(n.Version).Major == major
}

// lacksOfNewerMajor returns the fields and registered types in the states of newer major versions
// that the kind's own state lacks.
func lacksOfNewerMajor(k *core.Kind, n *kindnote.Note) (names []string, err error) {
	newer := func(version uint64) bool { return savepoint.UnpackVersion(version).Major > k.Version.Major }
	if k.Patched == nil {
		fields, err := n.LostFields(func(event string, version uint64) (string, reflect.Type) {
			if event != "" || !newer(version) {
				return "", nil
			}
			return "", k.State
		}, k.Fields.Without)
		for _, f := range fields {
			if f.What == codec.Gone {
				names = append(names, f.String())
			}
		}
		return names, err
	}
	var shapes []string
	for _, s := range n.Shapes {
		if s.Event == record.GraphShape && s.Text != core.UnknownGraph && slices.ContainsFunc(s.Versions, newer) {
			shapes = append(shapes, s.Text)
		}
	}
	losses, err := k.Patched.Losses(shapes, 0, 0)
	for _, loss := range losses {
		if loss.Severity == graph.Fatal && loss.Name != "" {
			names = append(names, loss.Name)
		}
	}
	return names, err
}
