package savepoint_test

import (
	"context"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
)

// The hoard game exists in two versions. Version 2 renames a field and both phases.

type hoard struct {
	Gold  int
	Names []string
}

type hoard2 struct {
	Coins int
	Names []string
}

// dug adds gold, and the name of the finder if there is one.
type dug struct {
	N    int
	Name string
}

func (e dug) Apply(h *hoard, _ savepoint.Meta) error {
	if h.Gold += e.N; e.Name != "" {
		h.Names = append(h.Names, e.Name)
	}
	return nil
}

type dug2 dug

func (e dug2) Apply(h *hoard2, m savepoint.Meta) error {
	old := hoard{h.Coins, h.Names}
	err := dug(e).Apply(&old, m)
	*h = hoard2{old.Gold, old.Names}
	return err
}

// hoardFull is the amount at which a hoard enters its second phase.
const hoardFull = 1000

var hoardOne, hoardTwo = savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)

func hoardKind() savepoint.Kind[hoard] {
	return savepoint.Kind[hoard]{
		Name:   "hoard",
		Events: savepoint.Events[hoard]{"dug": dug{}},
		Phase:  func(h *hoard) string { return []string{"open", "over"}[min(h.Gold/hoardFull, 1)] },
		Legal:  map[string][]string{"open": {"over"}},
	}
}

func hoardKind2() savepoint.Kind[hoard2] {
	return savepoint.Kind[hoard2]{
		Name: "hoard", Version: hoardTwo,
		Events: savepoint.Events[hoard2]{"dug": dug2{}},
		Phase:  func(h *hoard2) string { return []string{"lobby", "done"}[min(h.Coins/hoardFull, 1)] },
		Migrations: []savepoint.Migration{{From: hoardOne, To: hoardTwo,
			Up:   savepoint.StructMigration(func(h hoard) (hoard2, error) { return hoard2{h.Gold, h.Names}, nil }),
			Down: savepoint.StructMigration(func(h hoard2) (hoard, error) { return hoard{h.Coins, h.Names}, nil }),
		}},
	}
}

func newPath(t *testing.T) string { return filepath.Join(t.TempDir(), "game.db") }

// openKind opens a database and registers a kind. The database is closed when the test ends.
func openKind[S any](t *testing.T, path string, o savepoint.Options, k savepoint.Kind[S]) *savepoint.Store[S] {
	t.Helper()
	s, err := savepoint.Register(open(t, path, &o), k)
	require.NoError(t, err)
	return s
}

// withKind runs fn on a database that it opens before and closes afterwards.
func withKind[S any](t *testing.T, path string, o savepoint.Options, k savepoint.Kind[S], fn func(*savepoint.Store[S])) {
	t.Helper()
	s := openKind(t, path, o, k)
	fn(s)
	require.Empty(t, s.DB().Quarantined())
	require.NoError(t, s.DB().Close())
}

// succeeds returns a function that checks the results of a call and returns the first:
// succeeds[savepoint.Head](t)(s.Append(...)).
func succeeds[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		require.NoError(t, err)
		return v
	}
}

// must checks the error of a call whose other result does not matter: must(t)(s.Append(...)).
func must(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
}

func loadState[S any](t *testing.T, s *savepoint.Store[S], id string) savepoint.State[S] {
	t.Helper()
	return succeeds[savepoint.State[S]](t)(s.Load(t.Context(), id))
}

// renameFinder redacts the name in record seq of hoard "a".
func renameFinder(s *savepoint.Store[hoard], seq uint64) error {
	return s.Redact(context.Background(), "a", []uint64{seq}, func(r *savepoint.Record[hoard]) error {
		r.Event = dug{N: r.Event.(dug).N, Name: "gone"}
		return nil
	})
}

// interrupted is an engine that runs a function once, between two reads of an operation.
type interrupted struct {
	engine.Engine
	left atomic.Int64 // how many more calls of Load return before fn runs
	fn   func()
}

// after makes fn run when the nth Load from now is about to return.
func (e *interrupted) after(n int, fn func()) {
	e.fn = fn
	e.left.Store(int64(n))
}

func (e *interrupted) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	head, err := e.Engine.Load(ctx, machine, want, fn)
	if e.left.Add(-1) == 0 {
		e.fn()
	}
	return head, err
}
