package read_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestBeforeLast undoes and redoes the moves of a game, before and after reopening.
func TestBeforeLast(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s := lobby.Register(t, db, nil)
	is := func(want string, points ...savepoint.Point) {
		t.Helper()
		require.NoError(t, dbtest.Revert(t, s, "g", points...))
		st, err := s.Load(ctx, "g")
		require.NoError(t, err)
		assert.Equal(t, want, fmt.Sprint(st.Value.Players))
	}
	enter := func(names ...string) {
		for _, n := range names {
			_, err := s.Append(ctx, "g", lobby.Entered{Player: n})
			require.NoError(t, err)
		}
	}
	enter("a", "b", "c", "d")
	is("[a b c]", dbtest.Undo)
	require.NoError(t, db.Close())
	db = dbtest.Open(t, path, nil)
	s = lobby.Register(t, db, nil)
	is("[a b]", dbtest.Undo)
	is("[a b c]", dbtest.Redo)
	is("[a b c d]", dbtest.Redo)
	dbtest.AssertError(t, dbtest.Revert(t, s, "g", dbtest.Redo), savepoint.ErrNoPoint)
	is("[a b]", dbtest.Undo, dbtest.Undo)
	enter("e")
	dbtest.AssertError(t, dbtest.Revert(t, s, "g", dbtest.Redo), savepoint.ErrNoPoint, "newer than any undo")
	dbtest.AssertError(t, dbtest.Revert(t, s, "g", dbtest.Redo), savepoint.ErrRefused)
	is("[a]", dbtest.Undo, dbtest.Undo)
	is("[a b]", dbtest.Redo)
	_, err = s.Save(ctx, "g", lobby.State{Players: []string{"x"}})
	require.NoError(t, err)
	is("[a b]", dbtest.Undo)
	is("[x]", dbtest.Redo)
	is("[]", dbtest.Undo, dbtest.Undo, dbtest.Undo)
	dbtest.AssertError(t, dbtest.Revert(t, s, "g", dbtest.Undo), savepoint.ErrNoPoint, "no earlier event")
	var no *savepoint.RefusedError
	require.ErrorAs(t, dbtest.Revert(t, s, "g", dbtest.Undo), &no)
	assert.EqualError(t, no.Why, "there is nothing to undo")
	is("[x]", dbtest.Redo, dbtest.Redo, dbtest.Redo)

	_, err = s.Delete(ctx, "g")
	require.NoError(t, err)
	dbtest.AssertError(t, dbtest.Revert(t, s, "g", dbtest.Undo), savepoint.ErrNoPoint, "is not an event")
	_, err = s.Update(ctx, "h", func(m *savepoint.Machine[lobby.State]) error {
		require.NoError(t, m.Append(lobby.Entered{Player: "a"}, lobby.Entered{Player: "b"}))
		return m.RevertTo(dbtest.Undo)
	})
	dbtest.AssertError(t, err, savepoint.ErrNotFound)
}

// slate is a state of one number.
type slate struct{ N int64 }

type chalked struct{ N int64 }

func (e chalked) Apply(s *slate, _ savepoint.Meta) error { s.N = e.N; return nil }

// turnOfPlay is a state with links to the states that an undo and a redo lead to.
type turnOfPlay struct {
	n            int64
	before, redo *turnOfPlay // nil if there is none
}

// to returns the state at a point, or false if there is none.
func (m turnOfPlay) to(p savepoint.Point) (turnOfPlay, bool) {
	switch {
	case p == dbtest.Undo && m.before != nil:
		before := *m.before
		before.redo = &m
		return before, true
	case p == dbtest.Redo && m.redo != nil:
		return *m.redo, true
	}
	return m, false
}

// TestBeforeLast_Model undoes, redoes and makes random moves, several in an Update too, and
// compares each state with a model.
func TestBeforeLast_Model(t *testing.T) {
	t.Parallel()
	ctx, reached, refused := t.Context(), 0, 0
	for seed := range long.Seeds(t, long.N(t, long.Pick(8, 10), 2000)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		s, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), savepoint.Kind[slate]{Name: "slate", Events: savepoint.Events[slate]{"chalked": chalked{}}, Unrecorded: true})
		require.NoError(t, err)
		past := []turnOfPlay{{}} // by seq
		var did []string
		note := func(what string) { did = append(did, fmt.Sprintf("%d %s", len(past)-1, what)) }
		for range 100 {
			now := past
			_, err := s.Update(ctx, "g", func(m *savepoint.Machine[slate]) error {
				for range rng.IntN(4) {
					p := []savepoint.Point{dbtest.Undo, dbtest.Undo, dbtest.Redo}[rng.IntN(3)]
					to, there := now[len(now)-1].to(p)
					note(p.String())
					if err := m.RevertTo(p); !there || err != nil {
						require.Equal(t, there, err == nil, "seed %d: %v: %v", seed, did, err)
						return err
					}
					reached++
					now = append(now, to)
				}
				before, n := now[len(now)-1], rng.Int64()
				switch rng.IntN(4) {
				case 0:
					note("event")
					now = append(now, turnOfPlay{n: n, before: &before})
					return m.Append(chalked{n})
				case 1:
					note("save")
					now = append(now, turnOfPlay{n: n, before: &before})
					return m.Save(slate{n})
				}
				return nil
			}, savepoint.IfSeq(uint64(len(past)-1)))
			if err == nil {
				past = now
			} else {
				refused++
			}
			last := &past[len(past)-1]
			if len(past) == 1 {
				continue
			}
			switch rng.IntN(30) {
			case 0:
				note("mark")
				_, err := s.Mark(ctx, "g", 1, nil)
				require.NoError(t, err)
				past = append(past, *last)
			case 1:
				to := 1 + rng.IntN(len(past)-1)
				note(fmt.Sprint("recover ", to))
				if _, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(uint64(to))}); err == nil {
					past = append(past, turnOfPlay{n: past[to].n, before: past[to].before})
				} else {
					require.ErrorIs(t, err, savepoint.ErrCompacted)
				}
			case 2:
				note("compact")
				_, err := s.Compact(ctx, "g", savepoint.Latest())
				require.NoError(t, err)
				last.before, last.redo = nil, nil
			}
			st, err := s.Load(ctx, "g")
			require.NoError(t, err)
			require.Equal(t, past[len(past)-1].n, st.Value.N, "seed %d: %v", seed, did)
			require.EqualValues(t, len(past)-1, st.Seq, "seed %d: %v", seed, did)
		}
	}
	assert.Greater(t, min(refused, reached), 20)
}

// TestBeforeLast_Damaged corrupts the latest record. Its type is then unknown, so the only possible
// result is a corruption error.
func TestBeforeLast_Damaged(t *testing.T) {
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 5, "a")
	dbfile.CorruptValues(t, path, "events", "a", 5)
	_, s := ledger.Reopen(t, path, k, nil)
	for _, p := range []savepoint.Point{dbtest.Undo, dbtest.Redo} {
		_, err := s.At(t.Context(), "a", p)
		dbtest.AssertError(t, err, savepoint.ErrCorrupt)
	}
}

// TestBeforeLast_AfterMigration checks that an undo skips the record that a migration appended.
func TestBeforeLast_AfterMigration(t *testing.T) {
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, tally.Plain(), func(s *savepoint.Store[tally.State]) { tally.Add(t, s, "g", 2) })
	dbtest.Use(t, at, tally.V2(func(savepoint.Doc) {}), func(s *savepoint.Store[tally.State]) {
		_, err := s.Migrate(t.Context(), savepoint.MigrateOptions{})
		require.NoError(t, err)
		require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo))
		st, err := s.Load(t.Context(), "g")
		require.NoError(t, err)
		assert.Equal(t, 1, st.Value.Count)
	})
}

// TestBeforeLast_QueuedWrite checks that an event can be undone before it is durable.
func TestBeforeLast_QueuedWrite(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Plain())
		defer db.Close()
		tally.Add(t, s, "g", 1)
		f.Inject(faulty.SlowCommits(time.Second))
		s.Go(ctx, "g", tally.Added{N: 2})
		require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo))
		st, err := s.Load(ctx, "g")
		require.NoError(t, err)
		assert.Equal(t, 1, st.Value.Count)
	})
}

// TestBeforeUndo_StoredText pins the strings by which redo recognizes undos and redos in existing
// files.
func TestBeforeUndo_StoredText(t *testing.T) {
	dbtest.Use(t, dbtest.Somewhere(t), tally.Plain(), func(s *savepoint.Store[tally.State]) {
		tally.Add(t, s, "g", 1)
		require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo, dbtest.Redo))
		var stored []string
		for r, err := range s.Recoveries(t.Context(), "g") {
			require.NoError(t, err)
			stored = append(stored, r.Report.To)
		}
		assert.Equal(t, []string{"before the last event", "before the last undo"}, stored)
	})
}
