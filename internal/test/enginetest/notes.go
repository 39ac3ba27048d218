package enginetest

import (
	"context"
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"
)

func testNotes(s *subject) {
	get := func(name string) []byte {
		s.t.Helper()
		b, err := s.e.Note(s.ctx(), name)
		require.NoError(s.t, err)
		own := append([]byte(nil), b...)
		overwrite(b) // The caller owns the bytes.
		if b != nil && own == nil {
			own = []byte{}
		}
		return own
	}
	set := func(name string, value []byte) {
		s.t.Helper()
		require.NoError(s.t, s.e.SetNote(s.ctx(), name, value))
		overwrite(value)
	}
	require.Nil(s.t, get("never"))
	set("never", nil) // removing a note that does not exist
	require.Nil(s.t, get("never"))

	// Names that are prefixes of one another, or keys of machines.
	names := []string{"n", "n\x00", "nn", "\x00", "\xff", "kind/1", "kind/10", "a", strings.Repeat("n", 255)}
	pos := s.store(grow("a", 0, 2))
	for i, name := range names {
		set(name, fmt.Appendf(nil, "value %d", i))
	}
	for range 2 {
		for i, name := range names {
			require.Equal(s.t, fmt.Sprint("value ", i), string(get(name)))
			require.Equal(s.t, fmt.Sprint("value ", i), string(get(name)), "a second read must return the same value")
		}
		require.Nil(s.t, get("kind/"))
		s.reopen()
	}
	set("n", []byte("other, and longer"))
	set("nn", []byte{})
	set("a", nil)
	set("big", block(100_000, 1))
	for range 2 {
		require.Equal(s.t, "other, and longer", string(get("n")))
		require.Equal(s.t, "value 1", string(get("n\x00")))
		require.Equal(s.t, []byte{}, get("nn"), "an empty value is different from a missing note")
		require.Nil(s.t, get("a"))
		require.Equal(s.t, block(100_000, 1), get("big"))
		h, items := s.load("a", everything)
		require.Equal(s.t, headAt("a", h.Number, 2, pos[0]), h)
		require.Equal(s.t, eventItems("a", 1, 2, pos[0]), items)
		require.Equal(s.t, []string{"a"}, s.scanKeys("", "", 0), "Scan must not deliver notes")
		s.reopen()
	}
}

func testSwapNote(s *subject) {
	swap := func(old, value []byte) bool {
		s.t.Helper()
		did, err := s.e.SwapNote(s.ctx(), "n", old, value)
		require.NoError(s.t, err)
		return did
	}
	get := func() []byte {
		s.t.Helper()
		value, err := s.e.Note(s.ctx(), "n")
		require.NoError(s.t, err)
		return value
	}
	require.False(s.t, swap([]byte{}, []byte("x")), "the note is not set")
	require.True(s.t, swap(nil, []byte("one")))
	require.False(s.t, swap(nil, []byte("two")))
	require.False(s.t, swap([]byte("on"), []byte("two")))
	require.False(s.t, swap([]byte("one "), []byte("two")))
	require.Equal(s.t, "one", string(get()))
	s.reopen()
	require.True(s.t, swap([]byte("one"), []byte{}))
	require.False(s.t, swap(nil, []byte("two")), "an empty value is different from a missing note")
	require.Equal(s.t, []byte{}, get())
	require.True(s.t, swap([]byte{}, nil))
	require.Nil(s.t, get())
	require.True(s.t, swap(nil, nil))
	require.NoError(s.t, s.e.SetNote(s.ctx(), "n", []byte("set")))
	require.True(s.t, swap([]byte("set"), []byte("swapped")))
	s.reopen()
	require.Equal(s.t, "swapped", string(get()))
}

func testContents(s *subject) {
	c := s.e
	require.Empty(s.t, must(s, c.Notes))
	w := grow("a", 0, 1)
	w.Kind, w.Schema = 3, 5
	s.store(w, grow("b", 0, 1))
	for _, name := range []string{"n", "b", "n\x00", "gone"} {
		require.NoError(s.t, s.e.SetNote(s.ctx(), name, []byte{}))
	}
	require.NoError(s.t, s.e.SetNote(s.ctx(), "gone", nil))
	for range 2 {
		require.Equal(s.t, []string{"b", "n", "n\x00"}, must(s, c.Notes))
		for machine, want := range map[string][2]uint64{"a": {3, 5}, "b": {7, 1<<40 + 3}, "c": {}} {
			kind, schema, err := c.Written(s.ctx(), machine)
			require.NoError(s.t, err)
			require.Equal(s.t, want, [2]uint64{uint64(kind), schema}, machine)
		}
		s.reopen()
		c = s.e
	}
}

func must[T any](s *subject, fn func(context.Context) (T, error)) T {
	s.t.Helper()
	v, err := fn(s.ctx())
	require.NoError(s.t, err)
	return v
}
