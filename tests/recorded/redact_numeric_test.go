package recorded_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A lounge knows its players by number, in fields that are not named like those of its events.
type lounge struct {
	Host   int64
	Seats  []int64
	Points map[int64]int
}

type loungeJoined struct{ Player int64 }

func (e loungeJoined) Apply(g *lounge, _ savepoint.Meta) error {
	if g.Points == nil {
		g.Host, g.Points = e.Player, map[int64]int{}
	}
	g.Seats = append(g.Seats, e.Player)
	g.Points[e.Player] = 0
	return nil
}

type loungeScored struct{ Player int64 }

func (e loungeScored) Apply(g *lounge, _ savepoint.Meta) error {
	if !slices.Contains(g.Seats, e.Player) {
		return errors.New("no such player")
	}
	g.Points[e.Player]++
	return nil
}

func TestRedact_NumericPlayer(t *testing.T) {
	const erased, other int64 = 900_004_711, 900_000_042
	for title, unrecorded := range map[string][2]bool{
		"recorded": {false, false}, "unrecorded": {true, true}, "recorded since an upgrade": {true, false},
	} {
		for _, alias := range []int64{0, -1} {
			t.Run(fmt.Sprint(title, " ", alias), func(t *testing.T) {
				ctx, at := t.Context(), dbtest.Somewhere(t)
				release := func(n int, use func(*savepoint.Store[lounge])) {
					dbtest.UseWith(t, at, savepoint.Options{}, savepoint.Kind[lounge]{
						Name: "lounge", Unrecorded: unrecorded[n], Recorded: !unrecorded[n],
						Events: savepoint.Events[lounge]{"joined": loungeJoined{}, "scored": loungeScored{}},
					}, use)
				}
				edit := func(r *savepoint.Record[lounge]) error {
					if _, joins := r.Event.(loungeJoined); joins {
						r.Event = loungeJoined{alias}
					} else {
						r.Event = loungeScored{alias}
					}
					return nil
				}
				inSeats := func(g *lounge, _ savepoint.Meta) error {
					g.Host, g.Seats[0] = alias, alias
					return nil
				}
				everywhere := func(g *lounge, m savepoint.Meta) error {
					g.Points[alias] = g.Points[erased]
					delete(g.Points, erased)
					return inSeats(g, m)
				}
				release(0, func(s *savepoint.Store[lounge]) {
					dbtest.AppendAll(t, s, "g", loungeJoined{erased}, loungeJoined{other}, loungeScored{erased})
				})
				release(1, func(s *savepoint.Store[lounge]) {
					dbtest.AppendAll(t, s, "g", loungeScored{other})
					dbtest.Must(t)(s.Update(ctx, "g", func(m *savepoint.Machine[lounge]) error { return m.RevertTo(savepoint.AtSeq(3)) }))
					dbtest.AppendAll(t, s, "g", loungeScored{erased})
					seqs := []uint64{1, 3, 6}
					for _, incomplete := range []func(*lounge, savepoint.Meta) error{nil, inSeats} {
						err := s.RedactWith(ctx, "g", seqs, edit, savepoint.RedactOptions[lounge]{State: incomplete})
						require.ErrorIs(t, err, savepoint.ErrUnsupported)
						require.ErrorContains(t, err, "State.Points")
						require.ErrorContains(t, err, "RedactOptions.State")
					}
					require.NoError(t, s.RedactWith(ctx, "g", seqs, edit, savepoint.RedactOptions[lounge]{State: everywhere}))
				})
				release(1, func(s *savepoint.Store[lounge]) {
					for seq := range uint64(6) {
						st, err := s.At(ctx, "g", savepoint.AtSeq(seq+1))
						require.NoError(t, err)
						require.NotContains(t, fmt.Sprint(st.Value), fmt.Sprint(erased))
					}
					st, err := s.Load(ctx, "g")
					require.NoError(t, err)
					require.Equal(t, lounge{alias, []int64{alias, other}, map[int64]int{alias: 2, other: 0}}, st.Value)
				})
			})
		}
	}
}
