//go:build slow

package write_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// calendar is a state with a time.
type calendar struct{ At time.Time }

type dated struct{ At time.Time }

func (e dated) Apply(c *calendar, _ savepoint.Meta) error { c.At = e.At; return nil }

// TestTime_Borders uses times near the limits of 32, 34 and 64 bits in seconds, microseconds and
// nanoseconds, in the event, in the state and from Options.Now. An accepted time is read back
// unchanged, and a rejected write stores nothing.
func TestTime_Borders(t *testing.T) {
	var times []time.Time
	for _, sec := range []int64{0, 1 << 32, 1 << 34, math.MaxInt64 / 1_000_000_000, math.MinInt64 / 1_000_000_000, math.MaxInt64 / 1_000_000, math.MinInt64 / 1_000_000,
		9_467_000_000_000, time.Time{}.Unix()} {
		for _, off := range []int64{-2, -1, 0, 1, 2} {
			for _, nsec := range []int64{0, 1000, 999_999_000} {
				times = append(times, time.Unix(sec+off, nsec).UTC())
			}
		}
	}
	var now time.Time
	db := dbtest.Open(t, dbtest.Engines["file"](t), &savepoint.Options{Now: func() time.Time { return now }})
	s, err := savepoint.Register(db, savepoint.Kind[calendar]{Name: "calendar", Events: savepoint.Events[calendar]{"dated": dated{}}, Unrecorded: true})
	require.NoError(t, err)
	refused := 0
	for i, at := range times {
		id := fmt.Sprint(i)
		now = at
		h, err := s.Append(t.Context(), id, dated{At: at})
		if err != nil {
			dbtest.AssertError(t, err, nil, "Options.Now", "cannot be stored")
			_, err = s.Load(t.Context(), id)
			require.ErrorIs(t, err, savepoint.ErrNotFound)
			now = time.Unix(1, 0)
			_, err = s.Append(t.Context(), id, dated{At: at})
			require.NoError(t, err)
			refused++
		} else {
			assert.True(t, h.Updated.Equal(at), "%v came back as %v", at, h.Updated)
		}
		st, err := s.At(t.Context(), id, savepoint.AtSeq(1))
		require.NoError(t, err)
		assert.True(t, st.Value.At.Equal(at), "%v came back as %v", at, st.Value.At)
	}
	assert.Greater(t, refused, 10)
	now = time.Unix(1, 0)
}

// TestTime_BeyondWhatIsStored queries points and records with times outside the storable range.
// Those count as after or before all records.
func TestTime_BeyondWhatIsStored(t *testing.T) {
	table.OnEachKind(t, savepoint.Options{}, table.Kind(), func(t *testing.T, s *savepoint.Store[table.State]) {
		ctx := t.Context()
		table.Begin(t, s, "g", 2)
		for name, far := range map[string]time.Time{
			"years": time.Date(300_000, 1, 1, 0, 0, 0, 0, time.UTC), "more years": time.Date(600_000, 1, 1, 0, 0, 0, 0, time.UTC), "the last": time.Unix(math.MaxInt64, 0),
		} {
			st, err := s.At(ctx, "g", savepoint.AtTime(far))
			require.NoError(t, err, name)
			assert.Equal(t, uint64(3), st.Seq, name)
			past := time.Unix(-far.Unix(), 0)
			_, err = s.At(ctx, "g", savepoint.AtTime(past))
			dbtest.AssertError(t, err, savepoint.ErrNoPoint, "created after that time")
			for _, q := range []struct {
				savepoint.Query
				want int
			}{
				{savepoint.Query{Until: far}, 3}, {savepoint.Query{Since: far}, 0}, {savepoint.Query{Until: past}, 0}, {savepoint.Query{Since: past}, 3},
			} {
				q.ID = "g"
				page, err := s.Query(ctx, q.Query)
				require.NoError(t, err, name)
				assert.Len(t, page.Records, q.want, "%s: %+v", name, q.Query)
			}
		}
		_, err := s.Compact(ctx, "g", savepoint.AtSeq(2))
		require.NoError(t, err)
		_, err = s.At(ctx, "g", savepoint.AtTime(time.Unix(0, 0)))
		dbtest.AssertError(t, err, savepoint.ErrNoPoint, "created after that time")
	})
}
