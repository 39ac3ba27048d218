//go:build slow

package kinds_test

import (
	"errors"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/view"
)

// A webRequest returns strings that are valid until it ends, as some web frameworks do.
type webRequest struct{ buffers [][]byte }

func (r *webRequest) param(s string) string {
	b := []byte(s)
	r.buffers = append(r.buffers, b)
	return unsafe.String(&b[0], len(b))
}

func (r *webRequest) end() {
	for _, b := range r.buffers {
		clear(b)
	}
}

// minutes holds the latest event and the strings of its Meta.
type minutes struct {
	Event minuted
	Meta  []string
}

type minuted struct {
	Card string
	Pair [2]struct {
		Name string
		Rank int16
	}
	N int
}

func (e minuted) Apply(s *minutes, m savepoint.Meta) error {
	*s = minutes{e, append([]string{m.ID, m.Actor, m.Because, m.Cause, m.Correlation, m.Key}, m.Tags...)}
	return nil
}

var minutesKind = savepoint.Kind[minutes]{Name: "k", Events: savepoint.Events[minutes]{"minuted": minuted{}}, Unrecorded: true,
	Labels: func(s *minutes) []string { return []string{"card " + s.Event.Card} }}

func TestReusedStrings(t *testing.T) {
	s, ctx := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, minutesKind), t.Context()
	var r webRequest
	p := r.param
	event := func(p func(string) string) minuted {
		e := minuted{Card: p("9H"), N: 7}
		e.Pair[1].Name, e.Pair[1].Rank = p("ace"), 300
		return e
	}
	ref := s.Ref(p("g"))
	ack := s.Go(ctx, p("g"), event(p), savepoint.By(p("ann")), savepoint.Because(p("why")), savepoint.Cause(p("cause")),
		savepoint.Correlation(p("request")), savepoint.Key(p("key")), savepoint.Tag(p("tag")))
	watch, events := s.Watch(ctx, p("g"), 0), s.Events(ctx, p("g"), savepoint.EventRange{})
	list := s.List(ctx, savepoint.ListOptions{Label: p("card 9H")})
	views := view.New(s, func(_ *minutes, viewer string) string { return viewer }).Watch(ctx, p("g"), p("bob"))
	require.NoError(t, s.DB().SaveFeedPos(ctx, p("reader"), 0))
	r.end()

	require.NoError(t, ack.Err())
	st, err := ref.Load(ctx)
	require.NoError(t, err)
	assert.Equal(t, minutes{event(func(s string) string { return s }), []string{"g", "ann", "why", "cause", "request", "key", "tag"}}, st.Value)
	assert.Equal(t, "g", firstOf(t, watch).ID)
	assert.Equal(t, "g", firstOf(t, events).ID)
	assert.Equal(t, "g", firstOf(t, list).ID)
	assert.Equal(t, "bob", firstOf(t, views).Value)
	assert.Contains(t, s.DB().Stats().Feeds, "reader")
}

func firstOf[T any](t *testing.T, all func(func(T, error) bool)) (first T) {
	t.Helper()
	for v, err := range all {
		require.NoError(t, err)
		return v
	}
	return first
}

// TestReusedStrings_Keep checks that keep still knows which ID a struct was saved under.
func TestReusedStrings_Keep(t *testing.T) {
	type room struct{ Moves int }
	s, err := keep.Register(dbtest.Open(t, savepoint.Memory, nil), keep.Kind[room]{Name: "room"})
	require.NoError(t, err)
	var r webRequest
	old := &room{1}
	dbtest.Must(t)(s.Save(t.Context(), r.param("g"), old))
	r.end()
	loaded, err := s.Load(t.Context(), "g")
	require.NoError(t, err)
	loaded.Value.Moves = 2
	dbtest.Must(t)(s.Save(t.Context(), "g", loaded.Value))
	old.Moves = 3
	_, err = s.Save(t.Context(), "g", old)
	assert.ErrorIs(t, err, keep.ErrStale)
}

// TestIn_Twice checks that a second In adds to the options of the first, for that machine only.
func TestIn_Twice(t *testing.T) {
	s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, minutesKind)
	in := dbtest.Succeeds[*savepoint.Machine[minutes]](t)
	require.NoError(t, s.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
		a := in(s.In(tx, "a", savepoint.By("ann"), savepoint.Because("trade"), savepoint.Tag("a")))
		b := in(s.In(tx, "b", savepoint.Tag("b")))
		in(s.In(tx, "a"))
		in(s.In(tx, "a", savepoint.Because("gift"), savepoint.Tag("a", "again")))
		return errors.Join(a.Append(minuted{}), b.Append(minuted{}))
	}, savepoint.Tag("1", "2"), savepoint.Tag("3")))
	assert.Equal(t, []string{"a", "ann", "gift", "", "", "", "1", "2", "3", "a", "again"}, dbtest.Load(t, s, "a").Value.Meta)
	assert.Equal(t, []string{"b", "", "", "", "", "", "1", "2", "3", "b"}, dbtest.Load(t, s, "b").Value.Meta)
}
