package enginetest

import (
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// testChanges checks that a ChangeTracker reports the machine after every type of write, and does
// not report machines that were not written.
func testChanges(s *subject) {
	tracker, ok := s.e.(engine.ChangeTracker)
	if !ok {
		s.t.Skip("the engine is not a ChangeTracker")
	}
	first, err := tracker.Changes(s.ctx(), "g/", "")
	require.NoError(s.t, err)
	require.True(s.t, first.Unknown)
	bookmark := first.Mark
	expect := func(what string, want ...string) {
		s.t.Helper()
		got, err := tracker.Changes(s.ctx(), "g/", bookmark)
		require.NoError(s.t, err, what)
		require.False(s.t, got.Unknown, what)
		require.NotEmpty(s.t, got.Mark, what)
		require.True(s.t, slices.Equal(want, got.Machines), "%s: want %q, got %q", what, want, got.Machines)
		bookmark = got.Mark
	}
	expect("an empty database")
	pos := s.store(grow("g/c", 0, 2), grow("g/a", 0, 2), grow("g/b", 0, 2), grow("g", 0, 1), grow("h/a", 0, 1))
	expect("new machines", "g/a", "g/b", "g/c")
	expect("no write")

	s.store(grow("g/c", 2, 1), grow("h/a", 1, 1))
	s.store(grow("g/a", 2, 1))
	s.store(grow("g/c", 3, 1))
	expect("events", "g/a", "g/c")

	s.store(with(growTo("g/a", 3, 4, 0), 4))
	expect("a snapshot without an event", "g/a")
	s.store(growTo("g/a", 4, 5, 0))
	expect("a seq without an event", "g/a")
	s.store(growTo("g/a", 5, 5, 0))
	expect("only the head", "g/a")
	s.store(growTo("g/d", 0, 1, 0))
	expect("a new machine without an event", "g/d")

	trim := grow("g/b", 2, 1)
	trim.TrimTo = 3
	s.store(trim)
	expect("an event that is trimmed by its own write", "g/b")
	restore := growTo("g/b", 3, 3, 0)
	restore.Restore = []engine.StoredEvent{{Event: grow("g/b", 1, 1).Events[0], Seq: 2, Pos: pos[2]}}
	s.store(restore)
	expect("a restored event", "g/b")

	s.store(purge("g/c", 4))
	s.store(growTo("g/c", 0, 1, 0))
	expect("a purged machine that is created again", "g/c")
	require.NoError(s.t, s.e.SetNote(s.ctx(), "note", []byte("x")))
	expect("a note")
}
