package dbtest

import (
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/faulty"
)

// Places lists storage for databases that a test opens several times. Each entry provides the path
// and options for Open.
var Places = map[string]func(t *testing.T) func(o savepoint.Options) (string, *savepoint.Options){
	"memory": func(*testing.T) func(savepoint.Options) (string, *savepoint.Options) {
		e := faulty.New(faulty.KeepOpen())
		return func(o savepoint.Options) (string, *savepoint.Options) { o.Engine = e; return "kept", &o }
	},
	"file": func(t *testing.T) func(savepoint.Options) (string, *savepoint.Options) {
		path := filepath.Join(t.TempDir(), "duel.db")
		return func(o savepoint.Options) (string, *savepoint.Options) { return path, &o }
	},
	"journal": func(t *testing.T) func(savepoint.Options) (string, *savepoint.Options) {
		path := filepath.Join(t.TempDir(), "duel.db")
		return func(o savepoint.Options) (string, *savepoint.Options) { o.Journal = 1 << 20; return path, &o }
	},
}

// A Place returns the path and options that open one database, based on o.
type Place func(o savepoint.Options) (string, *savepoint.Options)

// Somewhere returns a place in memory.
func Somewhere(t *testing.T) Place { return Place(Places["memory"](t)) }

// OnEachPlace runs a test on each of places.
func OnEachPlace(t *testing.T, fn func(t *testing.T, at Place)) {
	for _, name := range slices.Sorted(maps.Keys(Places)) {
		t.Run(name, func(t *testing.T) { fn(t, Place(Places[name](t))) })
	}
}

// Use opens the place, registers the kind, runs fn and closes it.
func Use[S any](t *testing.T, at Place, k savepoint.Kind[S], fn func(s *savepoint.Store[S])) {
	t.Helper()
	UseWith(t, at, savepoint.Options{}, k, fn)
}

// UseWith is use with options.
func UseWith[S any](t *testing.T, at Place, o savepoint.Options, k savepoint.Kind[S], fn func(s *savepoint.Store[S])) {
	t.Helper()
	path, opts := at(o)
	db, err := savepoint.Open(path, opts)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	fn(s)
}

func FileAt(path string) Place {
	return func(o savepoint.Options) (string, *savepoint.Options) { return path, &o }
}
