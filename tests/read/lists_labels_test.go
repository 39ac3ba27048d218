//go:build slow

package read_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// TestStore_List_Label compares a List by label with a scan of all states: while games change,
// after reopening, and in a file whose heads have no labels yet.
func TestStore_List_Label(t *testing.T) {
	t.Parallel()
	ctx, path, r := t.Context(), filepath.Join(t.TempDir(), "game.db"), rand.New(rand.NewPCG(1, 2))
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s := lobby.Register(t, db, nil) // the previous release
	change := func(n int) {
		for range n {
			id, player := fmt.Sprintf("g%03d", r.IntN(700)), fmt.Sprint("p", r.IntN(20))
			_, err := s.Update(ctx, id, func(m *savepoint.Machine[lobby.State]) error {
				switch {
				case r.IntN(5) == 0:
					return m.Append(lobby.Begun{})
				case slices.Contains(m.State().Players, player):
					return m.Append(lobby.Left{Player: player})
				}
				return m.Append(lobby.Entered{Player: player})
			})
			require.NoError(t, err)
		}
	}
	compare := func() {
		want := map[string][]string{}
		for h, err := range s.List(ctx, savepoint.ListOptions{}) {
			require.NoError(t, err)
			st, err := s.Load(ctx, h.ID)
			require.NoError(t, err)
			for _, l := range lobby.Labels(&st.Value) {
				want[l] = append(want[l], h.ID)
			}
		}
		require.Greater(t, len(want), 10)
		for l, ids := range want {
			require.Equal(t, ids, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: l}), l)
		}
		some := slices.DeleteFunc(slices.Clone(want["open"]), func(id string) bool { return id[:2] != "g1" })
		assert.Equal(t, some, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "open", Prefix: "g1"}))
		assert.Empty(t, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "player:nobody"}))
	}
	change(long.Pick(600, 1500))
	require.NoError(t, db.Close())

	for range long.Pick(2, 3) {
		db, err = savepoint.Open(path, nil)
		require.NoError(t, err)
		s = lobby.Register(t, db, lobby.Labels)
		change(long.Pick(60, 300))
		compare()
		change(long.Pick(60, 300))
		compare()
		require.NoError(t, db.Close())
	}
}

// TestStore_List_Label_Follows checks that labels follow the state through changes other than
// appends: a fork, an undo, a redaction, a deletion, a purge, and a version with different labels.
func TestStore_List_Label_Follows(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s := lobby.Register(t, db, lobby.Labels)
	find := func(label string) []string { return dbtest.ListIDs(t, s, savepoint.ListOptions{Label: label}) }
	for _, p := range []string{"ann", "bob"} {
		_, err := s.Append(ctx, "a", lobby.Entered{Player: p})
		require.NoError(t, err)
	}
	assert.Equal(t, []string{"a"}, find("player:bob"))
	_, err = s.Fork(ctx, "a", savepoint.Latest(), "b")
	require.NoError(t, err)
	_, err = s.Fork(ctx, "a", savepoint.AtSeq(1), "c")
	require.NoError(t, err)
	assert.Equal(t, []string{"a", "b"}, find("player:bob"))
	assert.Equal(t, []string{"a", "b", "c"}, find("player:ann"))
	_, err = s.Update(ctx, "a", func(m *savepoint.Machine[lobby.State]) error { return m.RevertTo(savepoint.BeforeLast()) })
	require.NoError(t, err)
	assert.Equal(t, []string{"b"}, find("player:bob"))
	_, err = s.Append(ctx, "d", lobby.Entered{Player: "eve"})
	require.NoError(t, err)
	require.NoError(t, s.Redact(ctx, "d", []uint64{1}, func(r *savepoint.Record[lobby.State]) error { r.Event = lobby.Entered{Player: "somebody"}; return nil }))
	assert.Empty(t, find("player:eve"))
	assert.Equal(t, []string{"d"}, find("player:somebody"))
	_, err = s.Delete(ctx, "b")
	require.NoError(t, err)
	require.NoError(t, s.Purge(ctx, "c"))
	assert.Equal(t, []string{"a"}, find("player:ann"))
	require.NoError(t, db.Close())

	db = dbtest.Open(t, path, nil)
	s, err = savepoint.Register(db, savepoint.Kind[lobby.State]{Name: "lobby", Version: savepoint.V(1, 1, 0),
		Labels: func(l *lobby.State) []string { return l.Players },
		Events: savepoint.Events[lobby.State]{"entered": lobby.Entered{}, "left": lobby.Left{}, "begun": lobby.Begun{}}, Unrecorded: true})
	require.NoError(t, err)
	assert.Equal(t, []string{"a"}, find("ann"))
	assert.Equal(t, []string{"d"}, find("somebody"))
	assert.Empty(t, find("player:ann"))
}

// TestStore_List_Label_Queued queries a label for the first time while a write that adds it is
// queued. List must find the machine once the write has returned.
func TestStore_List_Label_Queued(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f, gate := faulty.New(), make(chan struct{})
		db, err := savepoint.Open("faulty", &savepoint.Options{Engine: f})
		require.NoError(t, err)
		s := lobby.Register(t, db, lobby.Labels)
		f.Inject(faulty.Gate(gate))
		ack := s.Go(ctx, "a", lobby.Entered{Player: "ann"})
		assert.Empty(t, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "open"}))
		close(gate)
		require.NoError(t, ack.Err())
		assert.Equal(t, []string{"a"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "open"}))
		require.NoError(t, db.Close())
	})
}

// TestStore_List_Label_Without checks that writes by a release without Labels clear the labels, and
// that a List that omits deleted machines does not hide them from the next List. It also checks the
// result of DB.List.
func TestStore_List_Label_Without(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	for i, labels := range []func(*lobby.State) []string{lobby.Labels, nil, lobby.Labels} {
		db, err := savepoint.Open(path, nil)
		require.NoError(t, err)
		s := lobby.Register(t, db, labels)
		switch i {
		case 0:
			for _, id := range []string{"a", "b"} {
				_, err = s.Append(ctx, id, lobby.Entered{Player: "ann"})
				require.NoError(t, err)
			}
			assert.Equal(t, []string{"a", "b"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "open"}))
		case 1:
			_, err = s.Append(ctx, "a", lobby.Begun{})
			require.NoError(t, err)
			assert.ErrorIs(t, dbtest.OnlyError(s.List(ctx, savepoint.ListOptions{Label: "open"})), savepoint.ErrUnsupported)
			assert.ErrorIs(t, dbtest.OnlyError(db.List(ctx, "nothing", savepoint.ListOptions{Label: "open"})), savepoint.ErrUnsupported)
		case 2:
			assert.Equal(t, []string{"b"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "open"}))
			_, err = s.Delete(ctx, "b")
			require.NoError(t, err)
			assert.Empty(t, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "open"}))
			assert.Equal(t, []string{"b"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "open", Deleted: true}))
			for h, err := range db.List(ctx, "lobby", savepoint.ListOptions{Label: "player:ann"}) {
				require.NoError(t, err)
				assert.Equal(t, "a", h.ID)
			}
		}
		require.NoError(t, db.Close())
	}
}

// TestKind_Labels_Refused checks that a faulty Labels function rejects the write that calls it, but
// no operation that leaves the state unchanged.
func TestKind_Labels_Refused(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	_, err = lobby.Register(t, db, nil).Append(ctx, "a", lobby.Entered{Player: "ann"})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	db = dbtest.Open(t, path, nil)
	s := lobby.Register(t, db, func(l *lobby.State) []string {
		if slices.Contains(l.Players, "ann") {
			panic("not ann")
		}
		return l.Players
	})
	_, err = s.Append(ctx, "a", lobby.Entered{Player: "bob"})
	dbtest.AssertError(t, err, nil, "panic in Labels: not ann")
	_, err = s.Append(ctx, "b", lobby.Entered{Player: "\n"})
	dbtest.AssertError(t, err, nil, "Labels returned an invalid label", "control character")
	assert.Empty(t, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "ann"}))
	_, err = s.Mark(ctx, "a", 1, nil)
	require.NoError(t, err)
	_, err = s.Snapshot(ctx, "a")
	require.NoError(t, err)
	_, err = s.Delete(ctx, "a")
	require.NoError(t, err)
}
