package keep_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/keep"
	"github.com/stretchr/testify/require"
)

func tempFile(t testing.TB) string { return filepath.Join(t.TempDir(), "games.db") }

// open opens a database that is closed when the test ends.
func open(t testing.TB, path string, o *savepoint.Options) *savepoint.DB {
	t.Helper()
	if o == nil {
		o = &savepoint.Options{}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	db, err := savepoint.Open(path, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func register[T any](t testing.TB, db *savepoint.DB, k keep.Kind[T]) *keep.Store[T] {
	t.Helper()
	s, err := keep.Register(db, k)
	require.NoError(t, err)
	return s
}

// inMemory registers a kind in a new database.
func inMemory[T any](t testing.TB, k keep.Kind[T]) *keep.Store[T] {
	t.Helper()
	k.Name = "game"
	return register(t, open(t, savepoint.Memory, nil), k)
}

func save[T any](t testing.TB, s *keep.Store[T], id string, game *T, opts ...savepoint.WriteOption) savepoint.Head {
	t.Helper()
	head, err := s.Save(t.Context(), id, game, opts...)
	require.NoError(t, err)
	return head
}

func load[T any](t testing.TB, s *keep.Store[T], id string) *T {
	t.Helper()
	state, err := s.Load(t.Context(), id)
	require.NoError(t, err)
	return state.Value
}

// roundTrip saves a game in a new database, and loads it again.
func roundTrip[T any](t testing.TB, k keep.Kind[T], game *T) *T {
	t.Helper()
	s := inMemory(t, k)
	save(t, s, "g", game)
	got := load(t, s, "g")
	require.EqualValues(t, 1, save(t, s, "g", got).Seq, "the loaded game differs from the stored one")
	return got
}

// lastPatch returns the payload of a game's latest record, which must be a patch.
func lastPatch[T any](t testing.TB, s *keep.Store[T], id string) []byte {
	t.Helper()
	state, err := s.Machines().Load(t.Context(), id)
	require.NoError(t, err)
	for rec, err := range s.Machines().Events(t.Context(), id, savepoint.EventRange{After: state.Seq - 1}) {
		require.NoError(t, err)
		require.IsType(t, keep.Patch{}, rec.Event)
		b, err := rec.Event.(keep.Patch).MarshalMsgpack()
		require.NoError(t, err)
		return b
	}
	require.Fail(t, "the game has no records")
	return nil
}

// command runs the stock command, which must succeed, and returns its output.
func command(t testing.TB, args ...string) string {
	t.Helper()
	var out, errs bytes.Buffer
	require.Zero(t, cli.Run(t.Context(), args, nil, &out, &errs), "%v: %s", args, &errs)
	return out.String()
}

// reimport exports a closed database with the stock command, and imports it into a new one.
func reimport(t testing.TB, path string) string {
	t.Helper()
	lines, copied := filepath.Join(t.TempDir(), "games.jsonl"), tempFile(t)
	require.NoError(t, os.WriteFile(lines, []byte(command(t, "export", path)), 0o600))
	command(t, "import", copied, lines)
	return copied
}
