//go:build slow

package read_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestMachine_RevertTo appends and reverts at random, in separate calls and within one Update,
// including over writes that are still queued. Each seq must keep its state, whatever was reverted
// later.
func TestMachine_RevertTo(t *testing.T) {
	t.Parallel()
	for _, st := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned} {
		t.Run(st.String(), func(t *testing.T) {
			long.Sample(t, st == savepoint.Hybrid)
			seed := long.Seed(t)
			rng, ctx := rand.New(rand.NewPCG(seed, 1)), t.Context()
			k := ledger.Kind(7)
			k.Strategy = st
			s, err := savepoint.Register(dbtest.Open(t, dbtest.Engines["file"](t), nil), k)
			require.NoError(t, err)
			states := []ledger.State{{}} // by seq
			for i := range 120 {
				now, to, events := states[len(states)-1], uint64(rng.IntN(len(states))), rng.IntN(3)
				if i == 0 {
					events = 1
				}
				s.GoUpdate(ctx, "a", func(m *savepoint.Machine[ledger.State]) error {
					for n := range events {
						e := ledger.Entry(i + n)
						require.NoError(t, errors.Join(m.Append(e), e.Apply(&now, savepoint.Meta{})))
						states = append(states, now)
					}
					if i == 0 || rng.IntN(2) == 0 {
						return nil
					}
					states = append(states, states[to])
					return m.RevertTo(savepoint.AtSeq(to))
				})
				l, err := s.Load(ctx, "a")
				require.NoError(t, err)
				require.Equal(t, states[len(states)-1], l.Value, "write %d", i)
				require.EqualValues(t, len(states)-1, l.Seq)
			}
			for seq, want := range states {
				got, err := s.At(ctx, "a", savepoint.AtSeq(uint64(seq)))
				require.NoError(t, err)
				require.Equal(t, want, got.Value, "seq %d", seq)
			}
			for r, err := range s.Recoveries(ctx, "a") {
				require.NoError(t, err)
				require.Equal(t, states[r.Report.Seq], states[r.Seq])
				require.Equal(t, r.Seq, r.Report.Restored)
			}
			v, err := s.Verify(ctx, "a")
			require.NoError(t, err)
			assert.True(t, v.OK(), "%v", v.Divergences)
		})
	}
}

// TestMachine_RevertTo_Refused reverts to points that do not exist. The entire Update is rejected,
// and nothing changes.
func TestMachine_RevertTo_Refused(t *testing.T) {
	ctx := t.Context()
	db := dbtest.Open(t, savepoint.Memory, nil)
	s, err := savepoint.Register(db, ledger.Kind(-1))
	require.NoError(t, err)
	revert := func(id string, p savepoint.Point) error {
		_, err := s.Update(ctx, id, func(m *savepoint.Machine[ledger.State]) error {
			_ = m.Append(ledger.Entry(9))
			_ = m.RevertTo(p)
			return nil
		})
		return err
	}
	require.ErrorIs(t, revert("nobody", savepoint.Latest()), savepoint.ErrNotFound)
	ledger.Write(t, s, "a", 1, 5)
	dbtest.AssertError(t, revert("a", savepoint.AtSeq(6)), savepoint.ErrNoPoint, "revert to seq 6", `"a"`)
	ledger.AssertState(t, s, "a", 5)
	require.NoError(t, revert("a", savepoint.Latest()), "the point before this Update")
	st, err := s.Load(ctx, "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(5), st.Value)
	_, err = s.Delete(ctx, "a")
	require.NoError(t, err)
	require.ErrorIs(t, revert("a", savepoint.Latest()), savepoint.ErrDeleted)
	require.NoError(t, db.Update(ctx, func(tx *savepoint.Tx) error {
		m, err := s.In(tx, "a")
		if err != nil {
			return err
		}
		return m.RevertTo(savepoint.AtSeq(3))
	}))
	st, err = s.Load(ctx, "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(3), st.Value)
}

// line is a state that holds all moves, and said is a move.
type line struct{ Moves []string }

type said struct{ Move string }

func (e said) Apply(l *line, _ savepoint.Meta) error { l.Moves = append(l.Moves, e.Move); return nil }

// TestRecover_IfSeq has players concurrently make moves and undo their own, with Recover and with
// RevertTo. With IfSeq, no undo may revert another player's move.
func TestRecover_IfSeq(t *testing.T) {
	ctx := t.Context()
	s, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), savepoint.Kind[line]{Name: "line", Events: savepoint.Events[line]{"said": said{}}, Unrecorded: true})
	require.NoError(t, err)
	var mu sync.Mutex
	var stay []string // the moves that were not undone
	undone := 0
	var players sync.WaitGroup
	for p := range 4 {
		players.Go(func() {
			for i := range 40 {
				move := fmt.Sprint(p, "-", i)
				h, err := s.Append(ctx, "g", said{move})
				if !assert.NoError(t, err) {
					return
				}
				to := savepoint.AtSeq(h.Seq - 1)
				if i%2 == 0 {
					_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: to, IfSeq: h.Seq})
				} else {
					_, err = s.Update(ctx, "g", func(m *savepoint.Machine[line]) error { return m.RevertTo(to) }, savepoint.IfSeq(h.Seq))
				}
				mu.Lock()
				if err != nil {
					assert.ErrorIs(t, err, savepoint.ErrConflict)
					stay = append(stay, move)
				} else {
					undone++
				}
				mu.Unlock()
			}
		})
	}
	players.Wait()
	h, err := s.Append(ctx, "g", said{"last"})
	require.NoError(t, err)
	_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1), IfSeq: h.Seq - 1})
	var c *savepoint.ConflictError
	require.ErrorAs(t, err, &c)
	assert.Equal(t, [2]uint64{h.Seq - 1, h.Seq}, [2]uint64{c.Want, c.Have})
	_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(h.Seq + 1)})
	require.ErrorIs(t, err, savepoint.ErrNoPoint)
	_, err = s.Recover(ctx, "missing", savepoint.RecoverOptions{})
	require.ErrorIs(t, err, savepoint.ErrNotFound)
	counts := s.DB().Stats().Errors["recover"]
	assert.Zero(t, counts.Failed, "a declined request must not make the database unhealthy")
	assert.GreaterOrEqual(t, counts.Refused, int64(3))
	st, err := s.Load(ctx, "g")
	require.NoError(t, err)
	want := append(stay, "last")
	slices.Sort(want)
	slices.Sort(st.Value.Moves)
	assert.Equal(t, want, st.Value.Moves, "%d moves were taken back", undone)
}

// Under SnapshotOnly, RevertTo gives the same result whether or not the writes of Go are stored
// yet.
func TestRevertTo_UnsavedWrites(t *testing.T) {
	ctx, began := t.Context(), time.Unix(1_700_000_000, 0)
	points := []savepoint.Point{savepoint.Latest(), savepoint.BeforeLast(), savepoint.BeforeUndo()}
	for n := range 5 {
		points = append(points, savepoint.AtSeq(uint64(n)), savepoint.AtTime(began.Add(time.Duration(n)*time.Second)))
	}
	// outcome reverts after stored writes of Append and queued writes of Go, one each second.
	outcome := func(stored, queued int, flush bool, p savepoint.Point) (int, error) {
		now := began
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{Strategy: savepoint.SnapshotOnly, Now: func() time.Time { return now }}, hoard.Kind())
		for i := range stored + queued {
			if now = now.Add(time.Second); i < stored {
				dbtest.Must(t)(s.Append(ctx, "a", hoard.Dug{N: 1}))
			} else {
				s.Go(ctx, "a", hoard.Dug{N: 1})
			}
		}
		if flush {
			require.NoError(t, s.DB().Flush(ctx))
		}
		_, err := s.Update(ctx, "a", func(m *savepoint.Machine[hoard.State]) error {
			require.NoError(t, m.Append(hoard.Dug{N: 100}))
			return m.RevertTo(p)
		})
		return dbtest.Load(t, s, "a").Value.Gold, err
	}
	for stored := range 2 {
		for queued := 1; queued <= 2; queued++ {
			for _, p := range points {
				want, wantErr := outcome(stored, queued, true, p)
				got, err := outcome(stored, queued, false, p)
				assert.Equal(t, want, got, "%d stored, %d queued, %s", stored, queued, p)
				if wantErr == nil {
					assert.NoError(t, err, "%d stored, %d queued, %s", stored, queued, p)
				} else {
					assert.ErrorIs(t, err, savepoint.ErrNoPoint, "%d stored, %d queued, %s", stored, queued, p)
				}
			}
		}
	}
}
