package savepoint

import (
	"reflect"

	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/recovery"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// A struct that applications fill in is declared twice: in this package with its documentation, and
// in the internal package that uses it. Most need only a Go conversion, which the compiler checks.
// This file converts the others field by field, and TestConvert_CopiesEveryField checks that.

// internal returns a copy of o, or nil if o is nil.
func (o *Options) internal() *config.Options {
	if o == nil {
		return nil
	}
	c := &config.Options{Hooks: convertEach(o.Hooks, Hooks.internal), Provenance: o.provenance}
	copyFields(c, o)
	return c
}

// publicOptions is the inverse of Options.internal.
func publicOptions(o *config.Options) *Options {
	if o == nil {
		return nil
	}
	p := &Options{Hooks: convertEach(o.Hooks, publicHooks), provenance: o.Provenance}
	copyFields(p, o)
	return p
}

func (h Hooks) internal() config.Hooks {
	c := config.Hooks{Violations: convertViolations[values.Doc](h.Violations)}
	copyFields(&c, &h)
	return c
}

// publicHooks is the inverse of Hooks.internal.
func publicHooks(h config.Hooks) Hooks {
	p := Hooks{Violations: convertViolations[Doc](h.Violations)}
	copyFields(&p, &h)
	return p
}

// copyFields copies each field of the struct *from to the field of the same name in *to, if their
// types differ at most in name. The caller sets the others; TestConvert_CopiesEveryField fails if it
// misses one.
func copyFields(to, from any) {
	target := reflect.ValueOf(to).Elem()
	for f, v := range reflect.ValueOf(from).Elem().Fields() {
		// Go also converts between kinds, such as from int64 to int32, which can change the value.
		twin := target.FieldByName(f.Name)
		if twin.CanSet() && twin.Kind() == v.Kind() && v.CanConvert(twin.Type()) {
			twin.Set(v.Convert(twin.Type()))
		}
	}
}

// convertViolations converts Hooks.Violations to the other Doc type. A nil function stays nil.
func convertViolations[To, From Doc | values.Doc](fn func(State[From]) []string) func(State[To]) []string {
	if fn == nil {
		return nil
	}
	return func(st State[To]) []string { return fn(State[From]{Head: st.Head, Value: From(st.Value)}) }
}

func (m Migration) internal() upcast.Migration {
	return upcast.Migration{
		From:   m.From,
		To:     m.To,
		Event:  m.Event,
		Up:     internalDocFunc(m.Up),
		Down:   internalDocFunc(m.Down),
		Rename: m.Rename,
		Drop:   m.Drop,
	}
}

// internalDocFunc converts the Up or Down function of a Migration. A nil function stays nil.
func internalDocFunc(fn func(Doc) (Doc, error)) func(values.Doc) (values.Doc, error) {
	if fn == nil {
		return nil
	}
	return func(d values.Doc) (values.Doc, error) {
		result, err := fn(Doc(d))
		return values.Doc(result), err
	}
}

func (o RecoverOptions) internal() recovery.Options {
	return recovery.Options{
		To:        o.To.internal(),
		Else:      convertEach(o.Else, Point.internal),
		Partial:   o.Partial,
		TakeBack:  o.TakeBack,
		IfSeq:     o.IfSeq,
		DryRun:    o.DryRun,
		Reason:    o.Reason,
		Actor:     o.Actor,
		MaxReplay: o.MaxReplay,
	}
}

func (p Point) internal() history.Point {
	return history.Point{What: p.what, Seq: p.seq, At: p.at, Name: p.name, Recovering: p.recovering}
}

// convertEach applies f to each element. A nil slice stays nil.
func convertEach[A, B any](from []A, f func(A) B) []B {
	if from == nil {
		return nil
	}
	to := make([]B, len(from))
	for i, a := range from {
		to[i] = f(a)
	}
	return to
}

// publicDoc implements [values.PublicDoc].
type publicDoc struct{}

func (publicDoc) Wrap(d values.Doc) any { return Doc(d) }

func (publicDoc) Unwrap(v any) values.Doc {
	d, _ := v.(Doc)
	return values.Doc(d)
}
