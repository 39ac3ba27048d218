package dbtest

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// A Place returns the path and options that open one database, based on o. A test can open it
// several times.
type Place func(o savepoint.Options) (string, *savepoint.Options)

// Places lists the kinds of storage. Each function returns a new, empty place.
var Places = map[string]func(t *testing.T) Place{
	"memory": Somewhere,
	"file":   func(t *testing.T) Place { return FileAt(NewPath(t)) },
	"journal": func(t *testing.T) Place {
		path := NewPath(t)
		return func(o savepoint.Options) (string, *savepoint.Options) { o.Journal = 1 << 20; return path, &o }
	},
}

// Somewhere returns a place in memory.
func Somewhere(*testing.T) Place { return OnEngine(faulty.New(faulty.KeepOpen())) }

// OnEngine returns the place on an engine, which must survive Close.
func OnEngine(e engine.Engine) Place {
	return func(o savepoint.Options) (string, *savepoint.Options) { o.Engine = e; return "kept", &o }
}

// FileAt returns the place in the file at path.
func FileAt(path string) Place {
	return func(o savepoint.Options) (string, *savepoint.Options) { return path, &o }
}

// OnEachPlace runs a test on each of Places.
func OnEachPlace(t *testing.T, fn func(t *testing.T, at Place)) {
	for _, name := range slices.Sorted(maps.Keys(Places)) {
		t.Run(name, func(t *testing.T) { fn(t, Places[name](t)) })
	}
}

// Use opens the place, registers the kind, runs fn and closes it.
func Use[S any](t *testing.T, at Place, k savepoint.Kind[S], fn func(s *savepoint.Store[S])) {
	t.Helper()
	UseWith(t, at, savepoint.Options{}, k, fn)
}

// UseWith is like Use, with options.
func UseWith[S any](t *testing.T, at Place, o savepoint.Options, k savepoint.Kind[S], fn func(s *savepoint.Store[S])) {
	t.Helper()
	path, opts := at(o)
	db, err := savepoint.Open(path, opts)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	s, err := savepoint.Register(AcceptRules(db), k)
	require.NoError(t, err)
	fn(s)
}
