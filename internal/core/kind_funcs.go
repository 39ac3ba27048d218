package core

import (
	"time"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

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
	Check        func(ev, value any, m *savepoint.Meta) error         // calls the event's Check; see Kind.check
	Apply        func(ev, value any, m *savepoint.Meta) error         // calls the event's Apply
	Merge        func(base, mine, theirs any) (merged any, err error) // nil if there is no Merge
	Timer        func(st any) (at time.Time, ev any, err error)       // nil if there is no Timer
	TimerActor   func(value any) (string, error)                      // nil if there is no TimerActor
	Resume       func(value any, paused time.Duration) error          // nil if there is no Resume
	Labels       func(st any) (texts []string, err error)             // nil if there is no Labels
	Plain        func(value any) any                                  // the S of a *S

	// The callbacks of Store.Update and Store.View.
	Update func(fn any, b Borrowed) error // calls a func(*Machine[S]) error through b.Run
	View   func(fn, st any) error         // calls a func(*State[S]) error

	// The library's own events.
	Replaced  func(st any) any                   // *Replaced[S]
	Unchanged func() any                         // *Unchanged[S]
	ContentOf func(ev any) (value any, own bool) // the *S of a *Replaced[S], or nil for an *Unchanged[S]

	HasPhase, HasValidate bool // whether the public Kind has a Phase and a Validate
	StateIsDoc            bool // whether S is the root package's Doc
}

// Value returns the *S of a state.
func (k *Kind) Value(st any) any { return k.ValueOf(st) }

// check calls the event's Check method, if it has one.
func (k *Kind) check(ev, value any, m *savepoint.Meta) error {
	if fixed := k.seed.get(); fixed != nil {
		draws := new(savepoint.Draws)
		savepoint.SetDraws(m, draws)
		draws.Again(savepoint.DeriveSeed(*fixed, "Check", m))
		defer draws.State.Store(savepoint.DrawsEnded)
	}
	return k.Check(ev, value, m)
}

// EncodeInitial returns the encoded state that the public Kind.New returns.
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
