package savepoint

import (
	"reflect"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// The packages below this one have no type parameter for the state. This file converts a Kind to
// their untyped form, and their records back. It is compiled for each state type, so keep it small.

// kindSpec describes k without its type parameter.
func kindSpec[S any](k *Kind[S]) *core.KindSpec {
	return &core.KindSpec{
		Given:     reflect.ValueOf(k).Elem(),
		StateType: reflect.TypeFor[S](),
		Funcs:     kindFuncs(k),
		Patched:   bridge.PatchedOf(k.Events[record.Changed]),

		Name:          k.Name,
		Version:       k.Version,
		Migrations:    convertEach(k.Migrations, Migration.internal),
		Snapshot:      config.SnapshotPolicy(k.Snapshot),
		Retention:     config.RetentionPolicy(k.Retention),
		Without:       k.Without,
		FormerNames:   k.FormerNames,
		Legal:         k.Legal,
		Strategy:      k.Strategy,
		Revisions:     k.Revisions,
		OnConflict:    k.OnConflict,
		Final:         k.Final,
		FinalAsStored: k.FinalAsStored,
		Erasable:      k.Erasable,
		Recorded:      k.Recorded,
		Normalized:    k.Normalized,
	}
}

// kindFuncs wraps the functions of k so that they take states, values and events as any.
func kindFuncs[S any](k *Kind[S]) core.KindFuncs {
	f := core.KindFuncs{
		HasPhase:    k.Phase != nil,
		HasValidate: k.Validate != nil,
		StateIsDoc:  reflect.TypeFor[S]() == reflect.TypeFor[Doc](),

		NewState: func() any { return new(State[S]) },
		ValueOf:  func(st any) any { return &st.(*State[S]).Value },
		SetHead:  func(st any, h *Head) { st.(*State[S]).Head = *h },
		Head:     func(st any) *Head { return &st.(*State[S]).Head },
		Initial: func(value any) {
			if k.New != nil {
				*value.(*S) = k.New()
				return
			}
			var zero S
			*value.(*S) = zero
		},
		Phase:    func(any) string { return "" },
		Validate: func(any) error { return nil },
		Check: func(ev, value any, m *Meta) (err error) {
			c, ok := ev.(Checker[S])
			if !ok {
				return nil
			}
			defer values.Guard("Check", &err)
			return c.Check(value.(*S), *m)
		},
		Apply: func(ev, value any, m *Meta) (err error) {
			defer values.Guard("Apply", &err)
			return ev.(Event[S]).Apply(value.(*S), *m)
		},
		Update: func(fn any, b core.Borrowed) error {
			callback := fn.(func(*Machine[S]) error)
			m := &Machine[S]{b}
			return m.core.Run(callback == nil, func() error { return callback(m) })
		},
		View: func(fn, st any) (err error) {
			defer values.Guard("the callback", &err)
			return fn.(func(*State[S]) error)(st.(*State[S]))
		},
		ContentOf: contentOf,
		Plain:     func(value any) any { return *value.(*S) },
		Replaced:  func(st any) any { return &Replaced[S]{State: st.(*State[S]).Value} },
		Unchanged: func() any { return new(Unchanged[S]) },
	}
	if k.Phase != nil {
		f.Phase = func(value any) string { return k.Phase(value.(*S)) }
	}
	if k.Validate != nil {
		f.Validate = func(value any) (err error) {
			defer values.Guard("Validate", &err)
			return k.Validate(value.(*S))
		}
	}
	if k.Timer != nil {
		f.Timer = func(st any) (at time.Time, _ any, err error) {
			defer values.Guard("Timer", &err)
			at, ev := k.Timer(st.(*State[S]))
			return at, ev, nil
		}
	}
	if k.TimerActor != nil {
		f.TimerActor = func(value any) (_ string, err error) {
			defer values.Guard("TimerActor", &err)
			return k.TimerActor(value.(*S)), nil
		}
	}
	if k.Resume != nil {
		f.Resume = func(value any, paused time.Duration) (err error) {
			defer values.Guard("Resume", &err)
			k.Resume(value.(*S), paused)
			return nil
		}
	}
	if k.Labels != nil {
		f.Labels = func(st any) (texts []string, err error) {
			defer values.Guard("Labels", &err)
			return core.CheckLabels(k.Labels(&st.(*State[S]).Value))
		}
	}
	if k.SnapshotWhen != nil {
		f.SnapshotWhen = func(value any) bool { return k.SnapshotWhen(value.(*S)) }
	}
	if k.Merge != nil {
		f.Merge = func(ancestor, mine, theirs any) (_ any, err error) {
			defer values.Guard("Merge", &err)
			merged, err := k.Merge(*ancestor.(*S), *mine.(*S), *theirs.(*S))
			return &merged, err
		}
	}
	return f
}

// contentOf reports whether event is one of the library's own. For a *Replaced[S], it also returns
// the *S.
func contentOf(event any) (value any, own bool) {
	switch ev := event.(type) {
	case interface{ unchanged() }:
		return nil, true
	case interface{ fullState() any }:
		return ev.fullState(), true
	}
	return nil, false
}

func (r *Replaced[S]) fullState() any { return &r.State }

func (*Unchanged[S]) unchanged() {}

// recordOf converts a record of a registered kind to a typed Record. Like the iterators of Store, it
// is not inlined, because each copy would be compiled again for each state type.
//
//go:noinline
func recordOf[S any](r AnyRecord) Record[S] {
	ev, _ := r.Event.(Event[S]) // nil with an error
	return Record[S]{r.Meta, ev}
}

// recordsOf applies recordOf to each record. It returns nil if there are none.
func recordsOf[S any](records []AnyRecord) (typed []Record[S]) {
	for _, r := range records {
		typed = append(typed, recordOf[S](r))
	}
	return typed
}

// typedYield adapts the body of a loop over typed records to a source of untyped ones.
func typedYield[S any](yield func(Record[S], error) bool) func(AnyRecord, error) bool {
	return func(r AnyRecord, err error) bool { return yield(recordOf[S](r), err) }
}
