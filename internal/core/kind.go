package core

import (
	"maps"
	"reflect"
	"slices"
	"strings"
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
	kindNames
	kindNumbers
	given map[string]any // the Kind's fields by name, for comparing two registrations

	// Its version, and the data of other versions.
	Version       savepoint.Version
	PackedVersion uint64 // version in its stored form
	Migrations    *upcast.Graph
	Fields        kindnote.Fields
	IsNew         bool // the database had no note of the kind when it was registered
	RolledBack    bool // a newer version has written to the database, and may have named phases differently

	RollbackTime int64 // records up to this time may follow the rules of a release that was rolled back

	rollback atomic.Pointer[Rollback] // set by a Migrate to an older version

	// The application's types and functions.
	KindFuncs
	StateType reflect.Type
	byType    map[reflect.Type]*EventType
	Events    map[string]*EventType
	decoders  sync.Pool       // of *eventDecoder
	Patched   *bridge.Patched // nil unless the kind belongs to package keep
	schemas   sync.Map        // such a kind's *graph.Schema by version; see schemaFor
	Warnings  []graph.Loss    // what Register has found about such a kind, short of a problem
	// settler normalizes a state that the application built to the form that it has after encoding
	// and decoding. It is nil if every state already has that form.
	settler *codec.Settler
	cloner  *codec.Copier // nil if only a round trip can copy a state

	// Its phases.
	Final         map[string]bool
	FinalAsStored bool                       // see Kind.FinalAsStored
	Legal         map[string]map[string]bool // nil allows all
	inPhases      sync.Map                   // keys: the phases that machines may be in, if legal is not nil

	// What is stored, and for how long.
	Strategy   savepoint.Strategy
	policy     config.SnapshotPolicy
	spread     bool // pruning keeps some older snapshots besides the latest ones
	adaptive   bool // policy.Events is the default, which adapts to large states
	revisions  savepoint.RevisionNaming
	onConflict savepoint.ConflictPolicy
	Retention  config.RetentionPolicy
	Erasable   bool
	derive     []func(*Draft) error // what each write computes from its new state; see PlanWrites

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
	timeout   *EngineTimeout
	seed      *fixedSeed
	machines  *machineTable
	prepared  *sync.Map     // by ID, the preparedState that no load has used yet; nil without a warm start
	viewed    atomic.Int32  // how many subscriptions package view has
	Tails     *tails.Keeper // nil unless Close stores the snapshots of all machines

	Timers  scheduler.Queue
	Catalog *catalog.Kind

	attachments
}

// kindNames holds the current and former names of a kind.
type kindNames struct {
	Name        string
	StoredName  string   // the name used in the file and the archive: name, or a former one
	FormerNames []string // see Kind.FormerNames
}

// kindNumbers holds the numbers that the file stores in place of names. Register sets them.
type kindNumbers struct {
	Number uint32 // identifies the kind
	Shape  uint32 // identifies the state's schema in snapshots and state digests
}

// KeyOf returns the engine key of the machine with the given ID.
func (k *kindNames) KeyOf(id string) string { return record.MachineKey(k.StoredName, id) }

// At returns the address of a machine of the kind.
func (k *Kind) At(id string) Address { return Address{Kind: k, ID: id} }

// Ref is like At, for an address that outlives the call and remembers its machine.
func (k *Kind) Ref(id string) Address {
	at := k.At(strings.Clone(id))
	at.last = new(atomic.Pointer[Machine])
	return at
}

// Value returns the *S of a state.
func (k *Kind) Value(st any) any { return k.KindFuncs.ValueOf(st) }

// KindNamed returns a kind that has only a name, for reporting an error.
func KindNamed(name string) *Kind { return &Kind{kindNames: kindNames{Name: name}} }

// Cached returns the machine with the given ID, unlocked, or nil if it is not in memory.
func (k *Kind) Cached(id string) *Machine { return k.machines.find(id) }

// ReplaysApply reports whether loading a machine may run the application's Apply methods.
func (k *Kind) ReplaysApply() bool { return k.Patched == nil && savepoint.KeepsEvents(k.Strategy) }

// KindFuncs holds the functions of a kind that depend on its type parameter. Those that return an
// error convert a panic in the application's function to an error.
type KindFuncs struct {
	NewState     func() any                                           // a new *State[S] with the zero value
	ValueOf      func(st any) any                                     // the *S of a state
	SetHead      func(st any, h *savepoint.Head)                      // sets the public head of a state
	Head         func(st any) *savepoint.Head                         // the public head of a state
	Initial      func(value any)                                      // sets *S to what New returns
	Phase        func(value any) string                               // may panic: see PhaseOf
	Validate     func(value any) error                                // returns nil if there is no Validate
	SnapshotWhen func(value any) bool                                 // nil if there is no SnapshotWhen; may panic: see wantsSnapshot
	Check        func(ev, value any, m *savepoint.Meta) error         // calls Check: see check
	Apply        func(ev, value any, m *savepoint.Meta) error         // calls Apply: see apply
	Merge        func(base, mine, theirs any) (merged any, err error) // nil if there is no Merge
	Timer        func(st any) (at time.Time, ev any, err error)       // nil if there is no Timer
	TimerActor   func(value any) (string, error)                      // nil if there is no TimerActor
	Resume       func(value any, paused time.Duration) error          // nil if there is no Resume
	Labels       func(st any) (texts []string, err error)             // nil if there is no Labels
	Plain        func(value any) any                                  // the S of a *S

	// the callbacks of Store.Update and Store.View
	Update func(fn any, b Borrowed) error // calls a func(*Machine[S]) error through b.Run
	View   func(fn, st any) error         // calls a func(*State[S]) error

	// the library's own events
	Replaced  func(st any) any                   // *Replaced[S]
	Unchanged func() any                         // *Unchanged[S]
	ContentOf func(ev any) (value any, own bool) // the *S of a *Replaced[S], or nil for an *Unchanged[S]

	HasPhase, HasValidate bool // whether the Kind has a Phase and a Validate
	StateIsDoc            bool // whether S is the root package's Doc
}

// check calls the event's Check method, if it has one.
func (k *Kind) check(ev, value any, m *savepoint.Meta) error {
	if fixed := k.seed.get(); fixed != nil {
		savepoint.SetDraws(m, new(savepoint.Draws))
		savepoint.DrawsOf(m).Again(savepoint.DeriveSeed(*fixed, "Check", m))
		defer savepoint.DrawsOf(m).State.Store(savepoint.DrawsEnded)
	}
	return k.Check(ev, value, m)
}

// apply calls Apply, both when an event is appended and when it is replayed. The caller normalizes
// the result.
func (k *Kind) apply(ev, value any, m *savepoint.Meta) error {
	if savepoint.DrawsOf(m) != nil {
		savepoint.DrawsOf(m).Fixed = k.seed.get()
	}
	return k.Apply(ev, value, m)
}

// EncodeInitial returns the encoded state that New returns.
func (k *Kind) EncodeInitial() (b []byte, err error) {
	defer savepoint.Guard("New", &err)
	st := k.NewState()
	k.Initial(k.Value(st))
	return k.encodeGiven(k.Value(st))
}

// wantsSnapshot calls SnapshotWhen, which must not be nil.
func (k *Kind) wantsSnapshot(value any) (b bool, err error) {
	defer savepoint.Guard("SnapshotWhen", &err)
	return k.SnapshotWhen(value), nil
}

// InOrder returns the versions that were counted, oldest first.
func InOrder(counts map[uint64]int64) []uint64 { return slices.Sorted(maps.Keys(counts)) }
