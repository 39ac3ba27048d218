package core

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// Kind is a Kind without its type parameter, and what a database keeps in memory for it. It passes
// data as any: a state is a *State[S], a value is a *S, and an event is an Event[S].
type Kind struct {
	// How the kind is identified.
	KindNames
	kindNumbers
	Given map[string]any // the Kind's fields by name, for comparing two registrations

	// Its version, and the data of other versions.
	Version    savepoint.Version
	Packed     uint64 // version in its stored form
	Migrations *upcast.Graph
	Fields     kindnote.Fields
	IsNew      bool // the database had no note of the kind when it was registered
	RolledBack bool // a newer version has written to the database, and may have named phases differently

	RollbackTime      int64 // records up to this time may follow the rules of a release that was rolled back
	PriorRollbackTime int64 // its value before this process started

	Rollback  atomic.Pointer[Rollback] // set by a Migrate to an older version
	Suspended atomic.Pointer[SuspendedRollback]

	// The application's types and functions.
	KindFuncs
	State    reflect.Type
	byType   map[reflect.Type]*EventType
	Types    map[string]*EventType
	decoders sync.Pool       // of *eventDecoder
	Patched  *bridge.Patched // nil unless the kind belongs to package keep
	schemas  sync.Map        // such a kind's *graph.Schema by version; see schemaFor
	Doubted  sync.Once       // warns that games may not fit those schemas
	Warnings []graph.Loss    // what Register has found about such a kind, short of a problem
	// settler normalizes a state that the application built to the form that it has after encoding
	// and decoding. It is nil if every state already has that form.
	settler *codec.Settler
	Cloner  *codec.Copier // nil if only a round trip can copy a state

	// Its phases.
	Final    map[string]bool
	AsStored bool                       // see Kind.FinalAsStored
	Legal    map[string]map[string]bool // nil allows all
	InPhases sync.Map                   // keys: the phases that machines may be in, if legal is not nil

	// What is stored, and for how long.
	Strategy   savepoint.Strategy
	Policy     config.SnapshotPolicy
	Spread     bool // pruning keeps some older snapshots besides the latest ones
	Adaptive   bool // policy.Events is the default, which adapts to large states
	revisions  savepoint.RevisionNaming
	onConflict savepoint.ConflictPolicy
	Retention  config.RetentionPolicy
	Erasable   bool
	derive     []func(*Draft) error // what each write computes from its new state; see planWrites

	// The checks of the application's code.
	Normal      normalization
	audit       kindAudit
	Mutations   kindMutations
	Determinism kindDeterminism
	order       atomic.Int32 // whether the encoding order is stable; see changed
	hints       kindHints
	Digests     sampling.DigestBudget
	AllRules    atomic.Bool // a test demands the same rules for all versions

	// Its part of the database that it is registered with.
	Callbacks *callback.Marks
	Timeout   *engineTimeout
	Seed      *fixedSeed
	Machines  *MachineTable
	Prepared  *sync.Map     // by ID, the preparedState that no load has used yet; nil without a warm start
	Viewed    atomic.Int32  // how many subscriptions package view has
	Tails     *tails.Keeper // nil unless Close stores the snapshots of all machines

	Expiring sync.Map // by ID, the *firing that may call the function of keep.Store.RunTimers

	Timers  scheduler.Queue
	Catalog *catalog.Kind
	Stale   staleChecks
}

// KindNames holds the current and former names of a kind.
type KindNames struct {
	Name   string
	Stored string   // the name used in the file and the archive: name, or a former one
	Former []string // see Kind.FormerNames
}

// kindNumbers holds the numbers that the file stores in place of names. Register sets them.
type kindNumbers struct {
	Number uint32 // identifies the kind
	Shape  uint32 // identifies the state's schema in snapshots and state digests
}

// KeyOf returns the engine key of the machine with the given ID.
func (k *KindNames) KeyOf(id string) string { return record.MachineKey(k.Stored, id) }

// At returns the address of a machine of the kind.
func (k *Kind) At(id string) Address { return Address{Kind: k, ID: id} }

// ReplaysApply reports whether loading a machine may run the application's Apply methods.
func (k *Kind) ReplaysApply() bool { return k.Patched == nil && savepoint.KeepsEvents(k.Strategy) }

func setOf(texts []string) map[string]bool {
	set := map[string]bool{}
	for _, text := range texts {
		set[text] = true
	}
	return set
}

// deriveFields computes the derived fields of the kind and returns any reasons why it cannot be
// registered.
func (k *Kind) deriveFields(given reflect.Value, legal map[string][]string, migrations []upcast.Migration) (problems []string) {
	k.byType = map[reflect.Type]*EventType{}
	k.Types = map[string]*EventType{}
	k.Given = fieldsOf(given)
	if k.Version == (savepoint.Version{}) {
		k.Version = savepoint.V(1, 0, 0)
	}
	k.Packed = savepoint.PackVersion(k.Version)
	if legal != nil {
		k.Legal = map[string]map[string]bool{}
		for from, tos := range legal {
			k.Legal[from] = setOf(tos)
		}
	}

	problem := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	k.validate(problem)
	for events := given.FieldByName("Events").MapRange(); events.Next(); {
		k.addEvent(events.Key().String(), events.Value().Interface(), problem)
	}
	problems = append(problems, k.examineTypes()...)
	k.Migrations = upcast.NewGraph(migrations, problem)
	k.Migrations.Check(k.Version, func(event string) bool { return k.Types[event] != nil }, problem)
	return problems
}

// fieldsOf returns the fields of a Kind except Name, Version, Events and Migrations. A function is
// represented by the address of its code.
func fieldsOf(v reflect.Value) map[string]any {
	fields := map[string]any{}
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		f := v.Field(i)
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
func (k *Kind) validate(problem func(string, ...any)) {
	if err := checkName(k.Name); err != nil {
		problem("kind name %q: %v: %s", k.Name, err, nameRule)
	}
	for _, name := range k.Former {
		if err := checkName(name); err != nil {
			problem("FormerNames: %q: %v: %s", name, err, nameRule)
		}
	}
	if err := savepoint.ValidateStrategy(k.Strategy); err != nil {
		problem("%v", err)
	}
	if !k.Phases && len(k.Final) > 0 {
		problem("Final lists phases, but the kind has no Phase function: set Kind.Phase, or remove Final")
	}
	if err := validateConflictPolicy(k.onConflict, k.Merge != nil); err != nil {
		problem("%v", err)
	}
	if k.revisions > savepoint.HashedRevisions {
		problem("unknown revision naming %d: set Kind.Revisions to one of the RevisionNaming constants", uint8(k.revisions))
	}
}

// examineTypes returns one line for each reason why the state or the events cannot be stored. If
// there is none, it sets the kind's settler.
func (k *Kind) examineTypes() []string {
	var found []codec.Problem
	examine := func(in string, t reflect.Type) {
		for _, p := range codec.Examine(t) {
			p.In = in
			found = append(found, p)
		}
	}
	examine("state", k.State)
	for _, name := range slices.Sorted(maps.Keys(k.Types)) {
		t := k.Types[name].Typ
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		examine(fmt.Sprintf("event %q:", name), t)
	}
	if len(found) == 0 {
		k.settler = codec.SettlerOf(k.State)
		k.Cloner = codec.CopierOf(k.State)
	}
	return codec.Describe(found)
}

// PlanWrites decides what the writes of a kind need, so that each write does not have to ask.
// Register calls it once the kind's settings and audits are known.
func (k *Kind) PlanWrites() {
	surface := codec.SurfaceOf(k.State)
	for _, t := range k.Types {
		switch {
		case k.Patched != nil:
			t.direct = true // A patch is immutable.
		case flat(t.Typ):
			t.copier = codec.FlatCopierOf(t.Typ) // The caller may reuse the memory of its strings.
			t.direct = t.copier == nil
		default:
			t.copier = codec.SliceCopierOf(t.Typ)
		}
		if k.Patched == nil && !t.settled {
			t.sharing.surface = surface
		}
		t.audited = t.audit.auditor != nil || t.audit.sharing != nil || k.audit.state != nil
	}
	if k.Labels != nil {
		k.derive = append(k.derive, (*Draft).setLabels)
	}
	if k.Timer != nil {
		k.derive = append(k.derive, func(d *Draft) error {
			d.askTimer()
			return nil
		})
	}
}

// staleChecks decides which rebuilds of a kind are checked for a stale head.
type staleChecks struct {
	Watching  atomic.Bool // set once Register has corrected the phases that a rollback left
	Rebuilds  sampling.Counter
	Migrating atomic.Int32 // running calls of Migrate, which load stale machines to correct them
}

// KindFuncs holds the functions of a kind that depend on its type parameter. Those that return an
// error convert a panic in the application's function to an error.
type KindFuncs struct {
	Fresh    func() any                                           // a new *State[S] with the zero value
	Value    func(st any) any                                     // the *S of a state
	SetHead  func(st any, h *savepoint.Head)                      // sets the public head of a state
	Head     func(st any) *savepoint.Head                         // the public head of a state
	Initial  func(value any)                                      // sets *S to what New returns
	Phase    func(value any) string                               // may panic: see phaseOf
	Valid    func(value any) error                                // returns nil if there is no Validate
	Snapshot func(value any) bool                                 // nil if there is no SnapshotWhen; may panic: see wantsSnapshot
	Rules    func(ev, value any, m *savepoint.Meta) error         // calls Check: see check
	Change   func(ev, value any, m *savepoint.Meta) error         // calls Apply: see apply
	Merge    func(base, mine, theirs any) (merged any, err error) // nil if there is no Merge
	Timer    func(st any) (at time.Time, ev any, err error)       // nil if there is no Timer
	Actor    func(value any) (string, error)                      // nil if there is no TimerActor
	Resume   func(value any, paused time.Duration) error          // nil if there is no Resume
	Labels   func(st any) (texts []string, err error)             // nil if there is no Labels
	Plain    func(value any) any                                  // the S of a *S

	// the callbacks of Store.Update and Store.View
	Update func(fn any, b Borrowed) error // calls a func(*Machine[S]) error through b.Run
	View   func(fn, st any) error         // calls a func(*State[S]) error

	// the library's own events
	Replaced  func(st any) any                   // *Replaced[S]
	Unchanged func() any                         // *Unchanged[S]
	ContentOf func(ev any) (value any, own bool) // the *S of a *Replaced[S], or nil for an *Unchanged[S]

	Phases, Validates bool // whether the Kind has a Phase and a Validate
	StateIsDoc        bool // whether S is the root package's Doc
}

// check calls the event's Check method, if it has one.
func (k *Kind) check(ev, value any, m *savepoint.Meta) error {
	if fixed := k.Seed.get(); fixed != nil {
		savepoint.SetDraws(m, new(savepoint.Draws))
		savepoint.DrawsOf(m).Again(savepoint.DeriveSeed(*fixed, "Check", m))
		defer savepoint.DrawsOf(m).State.Store(savepoint.DrawsEnded)
	}
	return k.Rules(ev, value, m)
}

// apply calls Apply, both when an event is appended and when it is replayed. The caller normalizes
// the result.
func (k *Kind) apply(ev, value any, m *savepoint.Meta) error {
	if savepoint.DrawsOf(m) != nil {
		savepoint.DrawsOf(m).Fixed = k.Seed.get()
	}
	return k.Change(ev, value, m)
}

// First returns the encoded state that New returns.
func (k *Kind) First() (b []byte, err error) {
	defer savepoint.Guard("New", &err)
	st := k.Fresh()
	k.Initial(k.Value(st))
	return k.encodeGiven(k.Value(st))
}

// wantsSnapshot calls SnapshotWhen, which must not be nil.
func (k *Kind) wantsSnapshot(value any) (b bool, err error) {
	defer savepoint.Guard("SnapshotWhen", &err)
	return k.Snapshot(value), nil
}

// PhaseOf returns the phase of a value.
func (k *Kind) PhaseOf(value any) (p string, err error) {
	defer savepoint.Guard("Phase", &err)
	return k.Phase(value), nil
}

// FirstPhase returns the phase of the state that New returns.
func (k *Kind) FirstPhase() (phase string, err error) {
	err = k.Callbacks.Run(func() error {
		enc, err := k.First()
		if err != nil {
			return err
		}
		st, err := k.Decode(enc)
		if err == nil {
			phase, err = k.PhaseOf(k.Value(st))
		}
		return err
	})
	return phase, err
}

// Allowed reports whether Legal allows a phase transition.
func (k *Kind) Allowed(from, to string) bool {
	return from == to || k.Legal == nil || k.Legal[from][to] || k.leavesNewerPhase(from, to)
}

// leavesNewerPhase reports whether a transition leads from a phase of a release that was rolled back
// to one that Legal lists.
func (k *Kind) leavesNewerPhase(from, to string) bool {
	return k.Fields.Waiver != nil && !k.KnowsPhase(from) && k.KnowsPhase(to)
}

// KnowsPhase reports whether Legal mentions a phase.
func (k *Kind) KnowsPhase(phase string) bool {
	_, known := k.InPhases.Load(phase)
	return known
}

// setUpcastPhase updates the phase in the head of an upcast state, because migrations may rename
// phases.
func (k *Kind) setUpcastPhase(h *savepoint.Head, value any) {
	if phase, err := k.PhaseOf(value); err == nil {
		h.Phase = phase
	}
}

// checkUpcastPhase returns an error if migrations have left a value in a phase that Legal does
// not know.
func (k *Kind) checkUpcastPhase(value any) error {
	if k.Legal == nil {
		return nil
	}
	phase, err := k.PhaseOf(value)
	if err != nil {
		return err
	}
	if k.KnowsPhase(phase) {
		return nil
	}
	if k.Fields.AnyPhase {
		_, logged := k.InPhases.LoadOrStore(phase, true)
		if !logged {
			k.Fields.Log.Warn("migrations leave machines in a phase that the application does not know, so those machines are stuck in that phase: list the phase in Kind.Legal, or rename it in the state migration", "kind", k.Name, "phase", phase)
		}
		return nil
	}
	return fmt.Errorf("the migrated state is in phase %q, which Legal does not list, so the machine could never leave that phase: list the phase, or rename it in the state migration", phase)
}

// RenamePhase recomputes the phase in h if the state was upcast, because migrations may rename
// phases.
func (db *DB) RenamePhase(k *Kind, h *savepoint.Head, st *any) {
	if !h.Upcast {
		return
	}
	if phase, err := db.PhaseOfRebuilt(k, h.ID, st); err == nil {
		h.Phase = phase
	}
}

const maxLabels = 64 // per machine

// CheckLabels returns the labels sorted and without duplicates, or an error if they cannot be
// stored.
func CheckLabels(labels []string) ([]string, error) {
	labels = slices.Compact(slices.Sorted(slices.Values(labels)))
	if len(labels) > maxLabels {
		return nil, fmt.Errorf("%w: Labels returned %d labels, more than %d", savepoint.ErrTooLarge, len(labels), maxLabels)
	}
	for _, l := range labels {
		if err := checkName(l); err != nil {
			return nil, fmt.Errorf("Kind.Labels returned the invalid label %.60q: %w", l, err)
		}
	}
	if labels == nil {
		labels = []string{} // known to be empty, as opposed to unknown
	}
	return labels, nil
}

// setLabels stores the labels of the state in the draft's head. In the following cases it stores
// none, and List computes them when it needs them:
//   - The kind has no Labels function.
//   - A different version of the kind wrote the state. With Kind.FinalAsStored, a finished
//     machine keeps that version's labels.
//   - Labels fails on a state that this write did not change. The write is not at fault, so it is
//     not rejected.
func (d *Draft) setLabels() error {
	k := d.M.Kind
	if d.Seq == d.M.Seq && k.Catalog.TrustsOlder(&d.H) {
		d.H.Labels = d.M.H.Labels
		return nil
	}
	if d.M.Live == nil || d.H.Version != k.Packed {
		return nil
	}
	var err error
	d.H.Labels, err = d.DB.LabelsOfState(k, d.M.ID, &d.M.Live)
	if !d.state.touched || d.H.Deleted {
		return nil
	}
	return err
}

// LabelsOfState calls Kind.Labels for *st. If Labels is caught modifying the state, *st is replaced
// by an unmodified copy.
func (db *DB) LabelsOfState(k *Kind, id string, st *any) (labels []string, err error) {
	lent := db.LendToDerive(k, id, st, &k.Mutations.labels)
	lent.To(Borrower{Function: "Labels"}, func() { labels, err = k.Labels(*st) })
	return labels, err
}

// InOrder returns the versions that were counted, oldest first.
func InOrder(counts map[uint64]int64) []uint64 { return slices.Sorted(maps.Keys(counts)) }

// A KindSpec is a Kind of the root package without its type parameter.
type KindSpec struct {
	Given   reflect.Value // the Kind itself
	State   reflect.Type
	Funcs   KindFuncs
	Patched *bridge.Patched

	Name                                string
	FormerNames, Without, Final         []string
	Version                             savepoint.Version
	Migrations                          []upcast.Migration
	Legal                               map[string][]string
	Strategy                            savepoint.Strategy
	Snapshot                            config.SnapshotPolicy
	Retention                           config.RetentionPolicy
	Revisions                           savepoint.RevisionNaming
	OnConflict                          savepoint.ConflictPolicy
	Erasable, Normalized, FinalAsStored bool
}

// NewKind also returns any reasons why the kind cannot be registered.
func NewKind(k *KindSpec) (u *Kind, problems []string) {
	u = &Kind{
		KindNames:  KindNames{Name: k.Name, Stored: k.Name, Former: k.FormerNames},
		Version:    k.Version,
		Strategy:   k.Strategy,
		Policy:     k.Snapshot,
		Retention:  k.Retention,
		revisions:  k.Revisions,
		onConflict: k.OnConflict,
		Erasable:   k.Erasable,
		Final:      setOf(k.Final),
		AsStored:   k.FinalAsStored,
		State:      k.State,
		KindFuncs:  k.Funcs,
		Patched:    k.Patched,
	}
	u.Normal.declared = k.Normalized
	u.Fields.Without = setOf(k.Without)
	return u, u.deriveFields(k.Given, k.Legal, k.Migrations)
}
