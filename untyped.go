package savepoint

import (
	"reflect"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/core"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// The packages below this one have no type parameter for the state. This file converts a Kind to
// their untyped form, and their records back. It is compiled for each state type, so keep it small.

// kindSpec describes k without its type parameter.
func kindSpec[S any](k *Kind[S]) *core.KindSpec {
	spec := specOf(k, reflect.TypeFor[S](), k.Events[record.Changed], k.Migrations)
	setKindFuncs(&spec.Funcs, k)
	return spec
}

// specOf does the part of kindSpec that is the same for all state types. kind is a *Kind[S].
func specOf(kind any, state reflect.Type, changed any, migrations []Migration) *core.KindSpec {
	spec := &core.KindSpec{
		Given:      reflect.ValueOf(kind).Elem(),
		StateType:  state,
		Funcs:      core.KindFuncs{StateIsDoc: state == reflect.TypeFor[Doc](), ContentOf: contentOf},
		Patched:    exchange.PatchedOf(changed),
		Migrations: convertEach(migrations, Migration.internal),
	}
	copyFields(spec, kind)
	return spec
}

// setKindFuncs wraps the functions of k so that they take states, values and events as any.
func setKindFuncs[S any](f *core.KindFuncs, k *Kind[S]) {
	setPointerFuncs(f, k.Phase, k.Validate, k.TimerActor, k.Resume, k.SnapshotWhen)
	f.NewState = func() any { return new(State[S]) }
	f.ValueOf = func(st any) any { return &st.(*State[S]).Value }
	f.SetHead = func(st any, h *Head) { st.(*State[S]).Head = *h }
	f.Head = func(st any) *Head { return &st.(*State[S]).Head }
	f.Initial = func(value any) {
		if k.New != nil {
			*value.(*S) = k.New()
			return
		}
		var zero S
		*value.(*S) = zero
	}
	f.Update = func(fn any, b core.Borrowed) error {
		callback := fn.(func(*Machine[S]) error)
		m := &Machine[S]{b}
		return m.core.Run(callback == nil, func() error { return callback(m) })
	}
	f.View = func(fn, st any) (err error) {
		defer values.Guard("the callback", &err)
		return fn.(func(*State[S]) error)(st.(*State[S]))
	}
	f.Plain = func(value any) any { return *value.(*S) }
	f.Replaced = func(st any) any { return &Replaced[S]{State: st.(*State[S]).Value} }
	f.Unchanged = func() any { return new(Unchanged[S]) }
	if k.Timer != nil {
		f.Timer = func(st any) (at time.Time, _ any, err error) {
			defer values.Guard("Timer", &err)
			at, ev := k.Timer(st.(*State[S]))
			return at, ev, nil
		}
	}
	if k.Labels != nil {
		f.Labels = func(st any) (texts []string, err error) {
			defer values.Guard("Labels", &err)
			return core.CheckLabels(k.Labels(&st.(*State[S]).Value))
		}
	}
	if k.Merge != nil {
		f.Merge = func(ancestor, mine, theirs any) (_ any, err error) {
			defer values.Guard("Merge", &err)
			merged, err := k.Merge(*ancestor.(*S), *mine.(*S), *theirs.(*S))
			return &merged, err
		}
	}
}

// setPointerFuncs sets the functions that need only the type *S, which is V. The compiler generates
// one copy of a generic function for all pointer types.
//
//go:noinline
func setPointerFuncs[V any](
	f *core.KindFuncs, phase func(V) string, validate func(V) error, timerActor func(V) string,
	resume func(V, time.Duration), snapshotWhen func(V) bool,
) {
	f.Check = func(ev, value any, m *Meta) (err error) {
		c, ok := ev.(interface{ Check(V, Meta) error }) // Checker[S]
		if !ok {
			return nil
		}
		defer values.Guard("Check", &err)
		return c.Check(value.(V), *m)
	}
	f.Apply = func(ev, value any, m *Meta) (err error) {
		defer values.Guard("Apply", &err)
		return ev.(interface{ Apply(V, Meta) error }).Apply(value.(V), *m) // Event[S]
	}
	f.Phase = func(any) string { return "" }
	if f.HasPhase = phase != nil; f.HasPhase {
		f.Phase = func(value any) string { return phase(value.(V)) }
	}
	f.Validate = func(any) error { return nil }
	if f.HasValidate = validate != nil; f.HasValidate {
		f.Validate = func(value any) (err error) {
			defer values.Guard("Validate", &err)
			return validate(value.(V))
		}
	}
	if timerActor != nil {
		f.TimerActor = func(value any) (_ string, err error) {
			defer values.Guard("TimerActor", &err)
			return timerActor(value.(V)), nil
		}
	}
	if resume != nil {
		f.Resume = func(value any, paused time.Duration) (err error) {
			defer values.Guard("Resume", &err)
			resume(value.(V), paused)
			return nil
		}
	}
	if snapshotWhen != nil {
		f.SnapshotWhen = func(value any) bool { return snapshotWhen(value.(V)) }
	}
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
//
//go:noinline
func recordsOf[S any](records []AnyRecord) (typed []Record[S]) {
	for _, r := range records {
		typed = append(typed, recordOf[S](r))
	}
	return typed
}

// typedYield adapts the body of a loop over typed records to a source of untyped ones.
//
//go:noinline
func typedYield[S any](yield func(Record[S], error) bool) func(AnyRecord, error) bool {
	return func(r AnyRecord, err error) bool { return yield(recordOf[S](r), err) }
}
