package read_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestStore_EventsAndAt reads a machine's records in both orders, by range and limit, and its state
// at each seq.
func TestStore_EventsAndAt(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		table.Begin(t, s, "g-1", 8)
		var states []savepoint.State[table.State]
		for seq := range uint64(10) {
			st, err := s.At(ctx, "g-1", savepoint.AtSeq(seq))
			require.NoError(t, err)
			assert.Equal(t, seq, st.Seq)
			states = append(states, st)
		}
		assert.Equal(t, "waiting", states[0].Value.Phase)
		assert.Equal(t, dbtest.Load(t, s, "g-1").Value, states[9].Value)
		_, err := s.At(ctx, "g-1", savepoint.AtSeq(10))
		require.ErrorIs(t, err, savepoint.ErrNoPoint)

		var got []string
		for rec, err := range s.Events(ctx, "g-1", savepoint.EventRange{After: 1, To: 4}) {
			require.NoError(t, err)
			got = append(got, rec.Event.(table.Played).Card)
			assert.Equal(t, "seat", rec.Actor)
			assert.Equal(t, "played", rec.Name)
			assert.NotZero(t, rec.Pos)
		}
		assert.Equal(t, []string{"7H", "7S", "8H"}, got)
		got = nil
		for rec, err := range s.Events(ctx, "g-1", savepoint.EventRange{Newest: true, Limit: 2}) {
			require.NoError(t, err)
			got = append(got, rec.Event.(table.Played).Card)
		}
		assert.Equal(t, []string{"TS", "TH"}, got)
	})
}

// TestStore_Events_LongLog reads a log of several pages while the loop body appends to it. Every
// record that existed at the start must appear once, in order.
func TestStore_Events_LongLog(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		s := table.Register(t, db)
		const n = 1500
		for range n / 100 {
			_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[table.State]) error {
				for range 100 {
					if err := m.Append(&table.Noted{}); err != nil {
						return err
					}
				}
				return nil
			})
			require.NoError(t, err)
		}
		next := uint64(1)
		for r, err := range s.Events(t.Context(), "g", savepoint.EventRange{}) {
			require.NoError(t, err)
			require.Equal(t, next, r.Seq)
			if next++; next%400 == 0 {
				table.Note(t, s, "g", 1)
			}
		}
		assert.Greater(t, next, uint64(n))
	})
}
