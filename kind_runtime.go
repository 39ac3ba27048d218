package savepoint

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/timers"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// kind is a Kind without its type parameter, and what a database keeps in memory for it. It passes
// data as any: a state is a *State[S], a value is a *S, and an event is an Event[S].
type kind struct {
	// How the kind is identified.
	kindNames
	kindNumbers
	given map[string]any // the Kind's fields by name, for comparing two registrations

	// Its version, and the data of other versions.
	version    Version
	packed     uint64 // version in its stored form
	migrations *migrations
	fields     kindnote.Fields
	isNew      bool // the database had no note of the kind when it was registered
	rolledBack bool // a newer version has written to the database, and may have named phases differently

	rollback  atomic.Pointer[rollback] // set by a Migrate to an older version
	suspended atomic.Pointer[suspendedRollback]

	// The application's types and functions.
	kindFuncs
	state    reflect.Type
	byType   map[reflect.Type]*eventType
	types    map[string]*eventType
	decoders sync.Pool       // of *eventDecoder
	patched  *bridge.Patched // nil unless the kind belongs to package keep
	schemas  sync.Map        // such a kind's *graph.Schema by version; see schemaFor
	doubted  sync.Once       // warns that games may not fit those schemas
	warnings []graph.Loss    // what Register has found about such a kind, short of a problem
	// settler normalizes a state that the application built to the form that it has after encoding
	// and decoding. It is nil if every state already has that form.
	settler *codec.Settler
	cloner  *codec.Copier // nil if only a round trip can copy a state

	// Its phases.
	final    map[string]bool
	asStored bool                       // see Kind.FinalAsStored
	legal    map[string]map[string]bool // nil allows all
	inPhases sync.Map                   // keys: the phases that machines may be in, if legal is not nil

	// What is stored, and for how long.
	strategy   Strategy
	policy     SnapshotPolicy
	spread     bool // pruning keeps some older snapshots besides the latest ones
	adaptive   bool // policy.Events is the default, which adapts to large states
	revisions  RevisionNaming
	onConflict ConflictPolicy
	retention  RetentionPolicy
	erasable   bool
	derive     []func(*draft) error // what each write computes from its new state; see planWrites

	// The checks of the application's code.
	normal      normalization
	audit       kindAudit
	mutations   kindMutations
	determinism kindDeterminism
	order       atomic.Int32 // whether the encoding order is stable; see changed
	hints       kindHints
	digests     sampling.DigestBudget

	// Its part of the database that it is registered with.
	callbacks *callback.Marks
	timeout   *storeTimeout
	seed      *fixedSeed
	machines  *machineTable
	prepared  *sync.Map    // by ID, the preparedState that no load has used yet; nil without a warm start
	viewed    atomic.Int32 // how many subscriptions package view has

	expiring sync.Map // by ID, the *firing that may call the function of keep.Store.RunTimers

	timers  timers.Queue
	catalog *catalog.Kind
	stale   staleChecks
}

// kindNames holds the current and former names of a kind.
type kindNames struct {
	name   string
	stored string   // the name used in the file and the archive: name, or a former one
	former []string // see Kind.FormerNames
}

// kindNumbers holds the numbers that the file stores in place of names. Register sets them.
type kindNumbers struct {
	number uint32 // identifies the kind
	shape  uint32 // identifies the state's schema in snapshots and state digests
}

// keyOf returns the engine key of the machine with the given ID.
func (k *kindNames) keyOf(id string) string { return record.MachineKey(k.stored, id) }

// at returns the address of a machine of the kind.
func (k *kind) at(id string) address { return address{kind: k, id: id} }

// replaysApply reports whether loading a machine may run the application's Apply methods.
func (k *kind) replaysApply() bool { return k.patched == nil && k.strategy.keepsEvents() }

// erase converts k to a kind, which has no type parameter. It also returns any reasons why k cannot
// be registered.
func erase[S any](k *Kind[S]) (u *kind, problems []string) {
	u = &kind{
		kindNames: kindNames{name: k.Name, stored: k.Name, former: k.FormerNames}, version: k.Version, strategy: k.Strategy, policy: k.Snapshot, retention: k.Retention,
		revisions: k.Revisions, onConflict: k.OnConflict, erasable: k.Erasable, final: setOf(k.Final), state: reflect.TypeFor[S](), kindFuncs: eraseFuncs(k),
	}
	u.normal.declared, u.asStored = k.Normalized, k.FinalAsStored
	u.fields.Without, u.patched = setOf(k.Without), bridge.PatchedOf(k.Events[record.Changed])
	return u, u.complete(reflect.ValueOf(k).Elem(), k.Legal, k.Migrations)
}

func setOf(texts []string) map[string]bool {
	set := map[string]bool{}
	for _, text := range texts {
		set[text] = true
	}
	return set
}

// complete computes the derived fields of the kind and returns any reasons why it cannot be
// registered.
func (k *kind) complete(given reflect.Value, legal map[string][]string, migrations []Migration) (problems []string) {
	k.byType, k.types, k.given = map[reflect.Type]*eventType{}, map[string]*eventType{}, fieldsOf(given)
	if k.version == (Version{}) {
		k.version = V(1, 0, 0)
	}
	k.packed = k.version.pack()
	if legal != nil {
		k.legal = map[string]map[string]bool{}
		for from, tos := range legal {
			k.legal[from] = setOf(tos)
		}
	}

	problem := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	k.validate(problem)
	for events := given.FieldByName("Events").MapRange(); events.Next(); {
		k.addEvent(events.Key().String(), events.Value().Interface(), problem)
	}
	problems = append(problems, k.examineTypes()...)
	k.migrations = collectMigrations(migrations, problem)
	k.migrations.check(k.version, func(event string) bool { return k.types[event] != nil }, problem)
	return problems
}

// fieldsOf returns the fields of a Kind except Name, Version, Events and Migrations. A function is
// represented by the address of its code.
func fieldsOf(v reflect.Value) map[string]any {
	fields := map[string]any{}
	for i := range v.NumField() {
		name, f := v.Type().Field(i).Name, v.Field(i)
		switch {
		case name == "Name" || name == "Version" || name == "Events" || name == "Migrations":
		case f.Kind() == reflect.Func:
			fields[name] = f.Pointer()
		default:
			fields[name] = f.Interface()
		}
	}
	return fields
}

var nameRule = fmt.Sprintf("use 1 to %d bytes of UTF-8 without control characters", maxID)

// validate reports problems with the kind. It does not check events or migrations.
func (k *kind) validate(problem func(string, ...any)) {
	if err := checkName(k.name); err != nil {
		problem("kind name %q: %v: %s", k.name, err, nameRule)
	}
	for _, name := range k.former {
		if err := checkName(name); err != nil {
			problem("FormerNames: %q: %v: %s", name, err, nameRule)
		}
	}
	if err := k.strategy.validate(); err != nil {
		problem("%v", err)
	}
	if !k.phases && len(k.final) > 0 {
		problem("Final lists phases, but the kind has no Phase function: set Kind.Phase, or remove Final")
	}
	if err := k.onConflict.validate(k.merge != nil); err != nil {
		problem("%v", err)
	}
	if k.revisions > HashedRevisions {
		problem("unknown revision naming %d: set Kind.Revisions to one of the RevisionNaming constants", uint8(k.revisions))
	}
}

// examineTypes returns one line for each reason why the state or the events cannot be stored. If
// there is none, it sets the kind's settler.
func (k *kind) examineTypes() []string {
	var found []codec.Problem
	examine := func(in string, t reflect.Type) {
		for _, p := range codec.Examine(t) {
			p.In = in
			found = append(found, p)
		}
	}
	examine("state", k.state)
	for _, name := range slices.Sorted(maps.Keys(k.types)) {
		t := k.types[name].typ
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		examine(fmt.Sprintf("event %q:", name), t)
	}
	if len(found) == 0 {
		k.settler, k.cloner = codec.SettlerOf(k.state), codec.CopierOf(k.state)
	}
	return codec.Describe(found)
}

// planWrites decides what the writes of a kind need, so that each write does not have to ask.
// Register calls it once the kind's settings and audits are known.
func (k *kind) planWrites() {
	surface := codec.SurfaceOf(k.state)
	for _, t := range k.types {
		t.direct = k.patched != nil // A patch is immutable.
		if !t.direct && flat(t.typ) {
			t.copier = codec.FlatCopierOf(t.typ) // The caller may reuse the memory of its strings.
			t.direct = t.copier == nil
		} else if !t.direct {
			t.copier = codec.SliceCopierOf(t.typ)
		}
		if k.patched == nil && !t.settled {
			t.sharing.surface = surface
		}
		t.audited = t.audit.auditor != nil || t.audit.sharing != nil || k.audit.state != nil
	}
	if k.labels != nil {
		k.derive = append(k.derive, (*draft).setLabels)
	}
	if k.timer != nil {
		k.derive = append(k.derive, func(d *draft) error { d.askTimer(); return nil })
	}
}
