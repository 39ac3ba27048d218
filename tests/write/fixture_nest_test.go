//go:build slow

package write_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// nest is a state whose kind can run test code in each of its functions; see hook.
type nest struct {
	N     int
	Shell shell
}

// shell has a custom encoding.
type shell struct{ n byte }

func (s shell) MarshalBinary() ([]byte, error) {
	nestHook.reached("MarshalBinary")
	return []byte{s.n}, nil
}

func (s *shell) UnmarshalBinary(b []byte) error {
	nestHook.reached("UnmarshalBinary")
	s.n = b[0]
	return nil
}

type egg struct{ N int }

func (egg) Check(*nest, savepoint.Meta) error { nestHook.reached("Check"); return nil }

func (e egg) Apply(n *nest, _ savepoint.Meta) error {
	n.N += e.N
	nestHook.reached("Apply")
	return nil
}

// A hook runs test code once, inside the named function of a nest kind.
type hook struct {
	mu   sync.Mutex
	name string
	do   func()
}

// nestHook is shared by all nest kinds, because an event cannot reach a hook that belongs to its
// kind.
var nestHook hook

func (h *hook) set(name string, do func()) {
	h.mu.Lock()
	h.name, h.do = name, do
	h.mu.Unlock()
}

// armed reports whether the function was not called yet.
func (h *hook) armed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.do != nil
}

func (h *hook) reached(name string) {
	h.mu.Lock()
	do := h.do
	if do == nil || h.name != name {
		h.mu.Unlock()
		return
	}
	h.do = nil
	h.mu.Unlock()
	do()
}

// nestFunctions lists the functions of a nest kind that call the hook.
var nestFunctions = []string{"New", "Phase", "Validate", "SnapshotWhen", "Merge", "Check", "Apply", "Up", "MarshalBinary", "UnmarshalBinary",
	"callback", "loop"} // a method's callback, and the body of a loop over its results

// nestKind returns a nest kind whose functions all call the hook. Up belongs to a migration from
// version 1.
func nestKind(name string, st savepoint.Strategy, version uint16) savepoint.Kind[nest] {
	k := savepoint.Kind[nest]{
		Name: name, Version: savepoint.V(version, 0, 0), Strategy: st, Snapshot: tally.NoPolicy, Events: savepoint.Events[nest]{"egg": egg{}}, Unrecorded: true,
		New:          func() nest { nestHook.reached("New"); return nest{} },
		Phase:        func(*nest) string { nestHook.reached("Phase"); return "" },
		Validate:     func(*nest) error { nestHook.reached("Validate"); return nil },
		SnapshotWhen: func(*nest) bool { nestHook.reached("SnapshotWhen"); return false },
		Merge:        func(_, mine, _ nest) (nest, error) { nestHook.reached("Merge"); return mine, nil },
	}
	if version > 1 {
		up := func(d savepoint.Doc) (savepoint.Doc, error) { nestHook.reached("Up"); return d, nil }
		from, to := savepoint.V(1, 0, 0), savepoint.V(version, 0, 0)
		k.Migrations = []savepoint.Migration{{From: from, To: to, Up: up}, {From: from, To: to, Event: "egg", Up: up}}
	}
	return k
}

// dbMethod is an exported method of DB or Store, with arguments generated from its parameter types.
type dbMethod struct {
	name string
	call func(ctx context.Context, id string) error
}

// methodsOf returns all exported methods of the database and the store. Callbacks do nothing, and
// iterators are read to their end. The error is the last result, or the last error of an iterator.
func methodsOf(t *testing.T, db *savepoint.DB, s *savepoint.Store[nest]) (all []dbMethod) {
	for _, on := range []any{db, s} {
		v := reflect.ValueOf(on)
		for i := range v.NumMethod() {
			name, method := v.Type().Method(i).Name, v.Method(i)
			call := func(ctx context.Context, id string) error { return callVerb(t, method, ctx, id) }
			if name == "In" {
				call = func(ctx context.Context, id string) error {
					return db.Update(ctx, func(tx *savepoint.Tx) error { _, err := s.In(tx, id); return err })
				}
			}
			all = append(all, dbMethod{fmt.Sprintf("%T.%s", on, name), call})
		}
	}
	all = append(all, dbMethod{"Save with IfSeq", func(ctx context.Context, id string) error {
		_, err := s.Save(ctx, id, nest{N: 5}, savepoint.IfSeq(1))
		return err
	}})
	require.Greater(t, len(all), 40)
	return all
}

// callVerb calls a method with generated arguments.
func callVerb(t *testing.T, method reflect.Value, ctx context.Context, id string) (err error) {
	var in []reflect.Value
	for i := range method.Type().NumIn() {
		p := method.Type().In(i)
		switch {
		case method.Type().IsVariadic() && i == method.Type().NumIn()-1 && p.Elem().Kind() != reflect.String:
			continue
		case p == reflect.TypeFor[[]string]():
			p = reflect.TypeFor[string]()
			fallthrough
		case p.Kind() == reflect.String:
			in = append(in, reflect.ValueOf(id).Convert(p))
		case p == reflect.TypeFor[context.Context]():
			in = append(in, reflect.ValueOf(ctx))
		case p == reflect.TypeFor[savepoint.Event[nest]]():
			in = append(in, reflect.ValueOf(egg{1}))
		case p == reflect.TypeFor[error]():
			in = append(in, reflect.ValueOf(errors.New("a mark")))
		case p.Kind() == reflect.Uint64:
			in = append(in, reflect.ValueOf(uint64(1)).Convert(p))
		case p.Kind() == reflect.Func:
			in = append(in, reflect.MakeFunc(p, func([]reflect.Value) (out []reflect.Value) {
				nestHook.reached("callback")
				for i := range p.NumOut() {
					out = append(out, reflect.Zero(p.Out(i)))
				}
				return out
			}))
		default:
			in = append(in, reflect.Zero(p))
		}
	}
	for _, out := range method.Call(in) {
		switch v := out.Interface().(type) {
		case error:
			err = v
		case *savepoint.Ack:
			err = v.Err()
		case func(): // It undoes the call.
			v()
		default:
			if out.Kind() == reflect.Func { // an iterator
				for _, e := range out.Seq2() {
					nestHook.reached("loop")
					err, _ = e.Interface().(error)
				}
			}
		}
	}
	return err
}

// keptMemory returns an in-memory engine that survives the Close of its database.
func keptMemory() *faulty.Memory {
	return faulty.NewMemory(faulty.KeepOpen(), faulty.Fault{Commit: func(c faulty.Commit) error {
		if nestCommit != nil {
			return nestCommit
		}
		return c.Run()
	}})
}

// nestCommit, if not nil, is returned by every Commit of a keptMemory.
var nestCommit error

// openNests opens a database on e and registers a version of the nest kind.
func openNests(t *testing.T, e engine.Engine, st savepoint.Strategy, version uint16) (*savepoint.DB, *savepoint.Store[nest]) {
	db, err := savepoint.Open("nests", &savepoint.Options{Engine: e})
	require.NoError(t, err)
	s, err := savepoint.Register(db, nestKind("nest", st, version))
	require.NoError(t, err)
	return db, s
}

// alive checks that machines can be written and read, and that their seqs are consistent with what
// is stored.
func alive(t *testing.T, ctx context.Context, s *savepoint.Store[nest], ids ...string) bool {
	for _, id := range ids {
		h, err := s.Append(ctx, id, egg{1})
		if !assert.NoError(t, err, id) {
			return false
		}
		st, err := s.Load(ctx, id)
		if !assert.NoError(t, err, id) || !assert.Equal(t, h.Seq, st.Seq, id) {
			return false
		}
	}
	return true
}
