package savepoint

import (
	"runtime/debug"
	"time"
)

// kindFuncs holds the functions of a kind that depend on its type parameter. Those that return an
// error convert a panic in the application's function to an error.
type kindFuncs struct {
	fresh    func() any                                           // a new *State[S] with the zero value
	value    func(st any) any                                     // the *S of a state
	setHead  func(st any, h *Head)                                // sets the public head of a state
	initial  func(value any)                                      // sets *S to what New returns
	phase    func(value any) string                               // may panic: see phaseOf
	valid    func(value any) error                                // returns nil if there is no Validate
	snapshot func(value any) bool                                 // nil if there is no SnapshotWhen; may panic: see wantsSnapshot
	rules    func(ev, value any, m *Meta) error                   // calls Check: see check
	change   func(ev, value any, m *Meta) error                   // calls Apply: see apply
	merge    func(base, mine, theirs any) (merged any, err error) // nil if there is no Merge
	timer    func(st any) (at time.Time, ev any, err error)       // nil if there is no Timer
	actor    func(value any) (string, error)                      // nil if there is no TimerActor
	resume   func(value any, paused time.Duration) error          // nil if there is no Resume
	labels   func(st any) (texts []string, err error)             // nil if there is no Labels
	plain    func(value any) any                                  // the S of a *S

	// the library's own events
	replaced  func(st any) any // *Replaced[S]
	unchanged func() any       // *Unchanged[S]

	phases, validates bool // whether the Kind has a Phase and a Validate
}

// eraseFuncs wraps the functions of k so that they take states, values and events as any.
func eraseFuncs[S any](k *Kind[S]) kindFuncs {
	f := kindFuncs{
		phases: k.Phase != nil, validates: k.Validate != nil,
		fresh:   func() any { return new(State[S]) },
		value:   func(st any) any { return &st.(*State[S]).Value },
		setHead: func(st any, h *Head) { st.(*State[S]).Head = *h },
		initial: func(value any) {
			if k.New != nil {
				*value.(*S) = k.New()
				return
			}
			var zero S
			*value.(*S) = zero
		},
		phase: func(any) string { return "" },
		valid: func(any) error { return nil },
		rules: func(ev, value any, m *Meta) (err error) {
			c, ok := ev.(Checker[S])
			if !ok {
				return nil
			}
			defer guard("Check", &err)
			return c.Check(value.(*S), *m)
		},
		change: func(ev, value any, m *Meta) (err error) {
			defer guard("Apply", &err)
			return ev.(Event[S]).Apply(value.(*S), *m)
		},
		plain:     func(value any) any { return *value.(*S) },
		replaced:  func(st any) any { return &Replaced[S]{State: st.(*State[S]).Value} },
		unchanged: func() any { return new(Unchanged[S]) },
	}
	if k.Phase != nil {
		f.phase = func(value any) string { return k.Phase(value.(*S)) }
	}
	if k.Validate != nil {
		f.valid = func(value any) (err error) {
			defer guard("Validate", &err)
			return k.Validate(value.(*S))
		}
	}
	if k.Timer != nil {
		f.timer = func(st any) (at time.Time, _ any, err error) {
			defer guard("Timer", &err)
			at, ev := k.Timer(st.(*State[S]))
			return at, ev, nil
		}
	}
	if k.TimerActor != nil {
		f.actor = func(value any) (_ string, err error) {
			defer guard("TimerActor", &err)
			return k.TimerActor(value.(*S)), nil
		}
	}
	if k.Resume != nil {
		f.resume = func(value any, paused time.Duration) (err error) {
			defer guard("Resume", &err)
			k.Resume(value.(*S), paused)
			return nil
		}
	}
	if k.Labels != nil {
		f.labels = func(st any) (texts []string, err error) {
			defer guard("Labels", &err)
			return checkLabels(k.Labels(&st.(*State[S]).Value))
		}
	}
	if k.SnapshotWhen != nil {
		f.snapshot = func(value any) bool { return k.SnapshotWhen(value.(*S)) }
	}
	if k.Merge != nil {
		f.merge = func(base, mine, theirs any) (_ any, err error) {
			defer guard("Merge", &err)
			merged, err := k.Merge(*base.(*S), *mine.(*S), *theirs.(*S))
			return &merged, err
		}
	}
	return f
}

// guard, when deferred, converts a panic in an application function to a *PanicError.
func guard(in string, err *error) {
	if p := recover(); p != nil {
		*err = &PanicError{In: in, Value: p, Stack: debug.Stack()}
	}
}

// check calls the event's Check method, if it has one.
func (k *kind) check(ev, value any, m *Meta) error {
	if fixed := k.seed.get(); fixed != nil {
		m.draws = new(draws)
		m.draws.again(deriveSeed(*fixed, "Check", m))
		defer m.draws.state.Store(drawsEnded)
	}
	return k.rules(ev, value, m)
}

// apply calls Apply, both when an event is appended and when it is replayed. The caller normalizes
// the result.
func (k *kind) apply(ev, value any, m *Meta) error {
	if m.draws != nil {
		m.draws.fixed = k.seed.get()
	}
	return k.change(ev, value, m)
}

// first returns the encoded state that New returns.
func (k *kind) first() (b []byte, err error) {
	defer guard("New", &err)
	st := k.fresh()
	k.initial(k.value(st))
	return k.encodeGiven(k.value(st))
}

// wantsSnapshot calls SnapshotWhen, which must not be nil.
func (k *kind) wantsSnapshot(value any) (b bool, err error) {
	defer guard("SnapshotWhen", &err)
	return k.snapshot(value), nil
}
