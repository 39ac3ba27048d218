package recorded_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// TestStrayChange_IsNotRecorded changes the state in a callback, after the calls that are always
// checked.
func TestStrayChange_IsNotRecorded(t *testing.T) {
	view := func(s *studio, change func(*dice)) {
		require.NoError(t, s.View(t.Context(), "g", func(st *savepoint.State[dice]) error {
			change(&st.Value)
			return nil
		}))
	}
	update := func(before, after int) func(*studio, func(*dice)) {
		return func(s *studio, change func(*dice)) {
			_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[dice]) error {
				g := m.State()
				for i := range before + after + 1 {
					if i == before {
						change(g)
					} else {
						require.NoError(t, m.Append(rolled{}))
					}
				}
				return nil
			})
			require.NoError(t, err)
		}
	}
	for name, call := range map[string]func(*studio, func(*dice)){
		"View":                 view,
		"Update":               update(0, 0),
		"before an event":      update(0, 1),
		"after an event":       update(1, 0),
		"between two events":   update(1, 1),
		"View after a Save":    view,
		"View and a snapshot":  view,
		"View of a large game": view,
	} {
		t.Run(name, func(t *testing.T) {
			s := newStudio(t).deploy(0).join()
			for range 20 {
				call(s, func(*dice) {})
			}
			s.roll(20)
			if strings.Contains(name, "Save") || strings.Contains(name, "large") {
				s.update(func(m *savepoint.Machine[dice]) error {
					g := *m.State()
					if strings.Contains(name, "large") {
						g.Banner = strings.Repeat("x", 20<<10)
					}
					return m.Save(g)
				})
			}
			call(s, func(g *dice) { slices.Reverse(g.Seats) })
			if strings.Contains(name, "snapshot") {
				_, err := s.Snapshot(t.Context(), "g")
				require.NoError(t, err)
			}
			_, err := s.Append(t.Context(), "g", rolled{})
			require.NoError(t, err)
			assert.EqualValues(t, 1, s.DB().Stats().Mutations.Count)

			st, err := s.deploy(0).requireVerified().Load(t.Context(), "g")
			require.NoError(t, err)
			assert.Equal(t, []string{host, guest}, st.Value.Seats)
			assert.Equal(t, host, st.Value.Last)
		})
	}
}

// TestStrayChange_NondeterministicApply has rules that no replay could confirm.
func TestStrayChange_NondeterministicApply(t *testing.T) {
	calls := 0
	s := newStudio(t).deploy(0, withRule(func(g *dice, player string, _ int) error {
		calls++
		g.Scores[player] = calls
		return nil
	})).join()
	view := func(change func(*dice)) {
		require.NoError(t, s.View(t.Context(), "g", func(st *savepoint.State[dice]) error {
			change(&st.Value)
			return nil
		}))
	}
	for range 20 {
		view(func(*dice) {})
		s.roll(1)
	}
	require.Zero(t, s.DB().Stats().Mutations.Count)
	view(func(g *dice) { slices.Reverse(g.Seats) })
	s.roll(1)
	assert.Equal(t, []string{host, guest}, s.seen[23].Seats)
	assert.EqualValues(t, 1, s.DB().Stats().Mutations.Count)
	s.requireReplay(1)
}

// TestStrayChange_CheckIsLinear alternates saves and moves in one Update.
func TestStrayChange_CheckIsLinear(t *testing.T) {
	s := newStudio(t).deploy(0).join()
	allocations := func(pairs, runs int) float64 {
		return testing.AllocsPerRun(runs, func() {
			s.update(func(m *savepoint.Machine[dice]) error {
				for range pairs {
					g := *m.State()
					g.Rolls = nil
					require.NoError(t, m.Save(g))
					require.NoError(t, m.Append(rolled{}))
				}
				return nil
			})
		})
	}
	allocations(1, 20) // The first Updates are checked in another way.
	assert.Less(t, allocations(200, 4)/200, 300.0, "for each pair")
	assert.Zero(t, s.DB().Stats().Mutations.Count)
}
