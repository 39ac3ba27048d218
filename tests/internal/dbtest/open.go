package dbtest

import (
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// Engines lists the engines that the API tests run on. Each function returns a path for Open.
var Engines = map[string]func(t *testing.T) string{
	"memory": func(*testing.T) string { return savepoint.Memory },
	"file":   NewPath,
}

// FeedEngines lists the configurations that store the order of records differently: in memory, in a
// file without a journal, with a journal, and with a journal too small for any group.
var FeedEngines = map[string]func(t *testing.T) (string, *savepoint.Options){
	"memory": func(*testing.T) (string, *savepoint.Options) { return savepoint.Memory, nil },
	"direct": func(t *testing.T) (string, *savepoint.Options) {
		return NewPath(t), &savepoint.Options{Journal: -1}
	},
	"journal": func(t *testing.T) (string, *savepoint.Options) { return NewPath(t), nil },
	"small journal": func(t *testing.T) (string, *savepoint.Options) {
		return NewPath(t), &savepoint.Options{Journal: 16 << 10}
	},
}

// Strategies lists all strategies.
var Strategies = []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly, savepoint.Versioned}

// EventStrategies are the strategies that keep events.
var EventStrategies = []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned}

// NewPath returns the path of a database file that does not exist yet, in a temporary directory.
func NewPath(t *testing.T) string { return filepath.Join(t.TempDir(), "game.db") }

// OnEach runs a test on each engine.
func OnEach(t *testing.T, fn func(t *testing.T, db *savepoint.DB)) {
	for _, name := range slices.Sorted(maps.Keys(Engines)) {
		t.Run(name, func(t *testing.T) {
			fn(t, Open(t, Engines[name](t), nil))
		})
	}
}

// Open opens a database that is closed when the test ends.
func Open(t testing.TB, path string, o *savepoint.Options) *savepoint.DB {
	t.Helper()
	db, err := savepoint.Open(path, o)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

// AcceptRules lets db register a kind with changed rules, as if the sample at the start had missed
// the change. The tests of what then happens to the stored games need that.
func AcceptRules(db *savepoint.DB) *savepoint.DB {
	bridge.Of(db).AcceptRules()
	return db
}

// OpenKind opens a database and registers a kind, with AcceptRules. The database is closed when the
// test ends.
func OpenKind[S any](t *testing.T, path string, o savepoint.Options, k savepoint.Kind[S]) *savepoint.Store[S] {
	t.Helper()
	s, err := savepoint.Register(AcceptRules(Open(t, path, &o)), k)
	require.NoError(t, err)
	return s
}

// WithKind opens a database, registers a kind, runs fn and closes the database. Unlike Use, it also
// checks that no machine is quarantined.
func WithKind[S any](t *testing.T, path string, o savepoint.Options, k savepoint.Kind[S], fn func(*savepoint.Store[S])) {
	t.Helper()
	s := OpenKind(t, path, o, k)
	fn(s)
	require.Empty(t, s.DB().Quarantined())
	require.NoError(t, s.DB().Close())
}
