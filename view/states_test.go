package view_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/view"
)

// A replayed is the game "g", in which only ann draws cards.
type replayed struct {
	t      *testing.T
	games  *savepoint.Store[game]
	tables *view.View[game, table]
}

func newReplayed(t *testing.T, o *savepoint.Options) replayed {
	db, err := savepoint.Open(savepoint.Memory, o)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	games, tables := register(t, db)
	return replayed{t, games, tables}
}

func (r replayed) must(_ any, err error) {
	r.t.Helper()
	require.NoError(r.t, err)
}

// draw draws the cards in one write.
func (r replayed) draw(cards ...int) {
	var events []savepoint.Event[game]
	for _, c := range cards {
		events = append(events, drawn{"ann", c})
	}
	r.must(r.games.Update(r.t.Context(), "g", func(m *savepoint.Machine[game]) error { return m.Append(events...) }))
}

func (r replayed) hands(from uint64) (hands [][]int, err error) {
	for st, err := range r.tables.States(r.t.Context(), "g", "ann", savepoint.AtSeq(from)) {
		if err != nil {
			return hands, err
		}
		at, err := r.tables.At(r.t.Context(), "g", "ann", savepoint.AtSeq(st.Seq))
		require.NoError(r.t, err)
		require.Equal(r.t, at, st)
		hands = append(hands, st.Value.Mine)
	}
	return hands, nil
}

func (r replayed) shows(from uint64, want [][]int) {
	r.t.Helper()
	got, err := r.hands(from)
	require.NoError(r.t, err)
	require.Equal(r.t, want, got)
}

func TestView_States_OnlyBetweenWrites(t *testing.T) {
	for _, now := range []func() time.Time{nil, func() time.Time { return time.Unix(1e9, 0) }} {
		r := newReplayed(t, &savepoint.Options{Now: now})
		r.draw(1)
		r.draw(2, 3)
		r.draw(4)
		r.shows(0, [][]int{{1}, {1, 2, 3}, {1, 2, 3, 4}})
		r.shows(2, [][]int{{1, 2, 3}, {1, 2, 3, 4}})
		_, err := r.hands(5)
		require.ErrorIs(t, err, savepoint.ErrNoPoint)
	}
}

func TestView_States_Deleted(t *testing.T) {
	r, ctx := newReplayed(t, nil), t.Context()
	_, err := r.hands(1)
	require.ErrorIs(t, err, savepoint.ErrNotFound)
	r.draw(1)
	r.must(r.games.Delete(ctx, "g"))
	hands, err := r.hands(1)
	require.ErrorIs(t, err, savepoint.ErrDeleted)
	require.Empty(t, hands)

	r.draw(2) // records 3 and 4
	r.shows(1, [][]int{{2}})
	r.must(r.games.Delete(ctx, "g"))
	r.must(r.games.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(4)}))
	r.draw(3)
	r.shows(1, [][]int{{2}, {2}, {2, 3}})
	r.shows(5, [][]int{{2}, {2, 3}}) // Record 5 is the deletion.

	r.must(r.games.Delete(ctx, "g"))
	r.must(r.games.Save(ctx, "g", game{Hands: map[string][]int{"ann": {9}}}))
	r.shows(1, [][]int{{9}})
}

func TestView_States_Fork(t *testing.T) {
	r, ctx := newReplayed(t, nil), t.Context()
	for card := range 3 {
		r.must(r.games.Append(ctx, "origin", drawn{"ann", card}))
	}
	r.must(r.games.Fork(ctx, "origin", savepoint.Latest(), "g"))
	r.draw(3)
	for from := range uint64(5) {
		r.shows(from, [][]int{{0, 1, 2}, {0, 1, 2, 3}})
	}
	r.must(r.games.Compact(ctx, "g", savepoint.AtSeq(4)))
	_, err := r.hands(1)
	require.ErrorIs(t, err, savepoint.ErrCompacted)
}

type tallied struct{}

var talliedApplies int

func (tallied) Apply(g *game, m savepoint.Meta) error {
	talliedApplies++
	return drawn{"ann", 7}.Apply(g, m)
}

func TestView_States_OneReplayAndPrivateValues(t *testing.T) {
	r := newReplayed(t, &savepoint.Options{NoVerify: true})
	games, err := savepoint.Register(r.games.DB(), savepoint.Kind[game]{Name: "tallied", Events: savepoint.Events[game]{"tallied": tallied{}}, Unrecorded: true})
	require.NoError(t, err)
	for range 50 {
		r.must(games.Append(t.Context(), "g", tallied{}))
	}
	talliedApplies = 0
	for st, err := range view.New(games, see).States(t.Context(), "g", "ann", savepoint.AtSeq(1)) {
		require.NoError(t, err)
		require.Equal(t, 7, st.Value.Mine[0])
		if st.Value.Mine[0] = 0; st.Seq == 40 {
			break
		}
	}
	require.Equal(t, 40, talliedApplies)
}

// The errors name Unarchive exactly if it helps.
func TestView_States_Archived(t *testing.T) {
	for _, o := range []savepoint.Options{{}, {Archive: archive.Dir(t.TempDir())}} {
		r, ctx := newReplayed(t, &o), t.Context()
		r.draw(1)
		r.draw(2)
		r.must(r.games.Compact(ctx, "g", savepoint.Latest()))
		var errs [4]error
		_, errs[0] = r.hands(1)
		_, errs[1] = r.games.At(ctx, "g", savepoint.AtSeq(1))
		_, errs[2] = r.games.Fork(ctx, "g", savepoint.AtSeq(1), "fork")
		for _, errs[3] = range r.games.Watch(ctx, "g", 1) {
			break
		}
		for _, err := range errs {
			require.ErrorIs(t, err, savepoint.ErrCompacted)
			if o.Archive == nil {
				require.NotContains(t, err.Error(), "Unarchive")
			} else {
				require.ErrorContains(t, err, "Store.Unarchive")
			}
		}
		for _, p := range []savepoint.Point{savepoint.BeforeLast(), savepoint.BeforeUndo()} {
			_, err := r.games.At(ctx, "g", p)
			require.ErrorIs(t, err, savepoint.ErrNoPoint)
			require.Equal(t, o.Archive != nil, strings.Contains(err.Error(), "Store.Unarchive"), "%v", err)
		}
		if o.Archive != nil {
			r.must(r.games.Unarchive(ctx, "g"))
			r.shows(1, [][]int{{1}, {1, 2}})
		}
	}
}
