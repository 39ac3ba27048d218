//go:build slow

package operations_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/anomaly"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// Each kind of anomaly is reported once its limit is reached.
func TestAnomalies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := table.Kind()
		w, err := anomaly.New(anomaly.Options{Writes: 50, Refused: 8})
		require.NoError(t, err)
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{w.Hooks()}})
		require.NoError(t, err)
		s, err := savepoint.Register(db, k)
		require.NoError(t, err)
		ctx := t.Context()
		told := func() (all []string) {
			synctest.Wait()
			for _, a := range w.List() {
				all = append(all, fmt.Sprint(a.ID, " ", a.What, " ", a.Path, " ", a.Count, " ", a.Seq))
			}
			return all
		}
		move := func(id string, to ...string) {
			for _, phase := range to {
				_, err := s.Append(ctx, id, table.Moved{To: phase})
				require.NoError(t, err)
			}
		}
		round := []string{"turn", "scoring", "waiting"}
		for range 4 { // each transition is every third one, so it occurs 4 times in the last 10
			move("rounds", round...)
		}
		assert.Equal(t, []string{"rounds loop waiting -> turn 4 10"}, told(), "more than three times among the last ten")
		for range 3 {
			move("fine", "turn", "turn", "turn", "scoring", "waiting")
		}
		assert.Len(t, told(), 1, "to stay is no change, three times are none too many")
		require.NoError(t, db.Update(ctx, func(tx *savepoint.Tx) error {
			m, err := s.In(tx, "together")
			for range 5 {
				err = errors.Join(err, m.Append(table.Moved{To: "scoring"}, table.Moved{To: "waiting"}))
			}
			return err
		}))
		assert.Equal(t, []string{"together loop waiting -> scoring 4 10"}, told()[1:])

		for i := range 20 {
			_, err := s.Append(ctx, "fine", table.Dealt{}, savepoint.IfSeq(uint64(i+16)))
			require.ErrorIs(t, err, savepoint.ErrConflict)
		}
		assert.Equal(t, []string{"fine refused  9 15"}, told()[2:], "told once")
		move("illegal", "scoring")
		for range 6 {
			_, err := s.Append(ctx, "illegal", table.Moved{To: "turn"})
			require.ErrorIs(t, err, savepoint.ErrIllegal)
		}
		assert.Equal(t, []string{"illegal illegal  6 1"}, told()[3:])
		for range 40 {
			table.Note(t, s, "busy", 1)
		}
		time.Sleep(time.Minute)
		for range 50 {
			table.Note(t, s, "busy", 1)
		}
		assert.Len(t, told(), 4, "a new minute")
		table.Note(t, s, "busy", 1)
		assert.Equal(t, []string{"busy writes  51 91"}, told()[4:])
		assert.Equal(t, anomaly.Stats{Loops: 2, Refused: 1, Illegal: 1, Writes: 1}, w.Stats())
		for i := range 300 {
			for range 2 {
				move(fmt.Sprint(i), "scoring", "waiting", "scoring", "waiting")
			}
		}
		synctest.Wait()
		list := w.List()
		assert.Len(t, list, 256, "bounded")
		assert.Equal(t, "299", list[255].ID)
		assert.Equal(t, "44", list[0].ID)
		assert.EqualValues(t, 302, w.Stats().Loops)
		require.NoError(t, db.Close())
	})
}

// Nothing is reported below a limit, and invalid limits are rejected. Only the most recently
// written machines are tracked.
func TestAnomalies_Limits(t *testing.T) {
	rounds := func(o anomaly.Options, ids ...string) []anomaly.Anomaly {
		w, err := anomaly.New(o)
		require.NoError(t, err)
		db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{w.Hooks()}})
		s := table.Register(t, db)
		for range 8 { // each transition occurs three times in any nine
			for _, to := range []string{"turn", "scoring", "waiting"} {
				for _, id := range ids {
					_, err := s.Append(t.Context(), id, table.Moved{To: to})
					require.NoError(t, err)
				}
			}
		}
		require.NoError(t, db.Close())
		return w.List()
	}
	assert.Empty(t, rounds(anomaly.Options{Window: 9}, "g"))
	assert.NotEmpty(t, rounds(anomaly.Options{Machines: 2}, "g", "h"))
	assert.Empty(t, rounds(anomaly.Options{Machines: 1}, "g", "h"))
	for _, o := range []anomaly.Options{{Window: 101}, {Window: -1}, {Interval: -1}, {Machines: -1}} {
		_, err := anomaly.New(o)
		require.ErrorContains(t, err, "anomaly: Options")
	}
}

// listing is a log handler that queries the watcher.
type listing struct {
	slog.Handler
	w **anomaly.Watcher
	n *int
}

func (l listing) Handle(context.Context, slog.Record) error { *l.n += len((*l.w).List()); return nil }

// TestAnomalies_LoggerAsks checks that a watcher's logger may call the watcher.
func TestAnomalies_LoggerAsks(t *testing.T) {
	var w *anomaly.Watcher
	n := 0
	w, err := anomaly.New(anomaly.Options{Writes: 1, Logger: slog.New(listing{slog.NewTextHandler(io.Discard, nil), &w, &n})})
	require.NoError(t, err)
	db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{w.Hooks()}})
	s := table.Register(t, db)
	for range 2 {
		_, err := s.Append(t.Context(), "g", table.Moved{To: "turn"})
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	assert.Equal(t, 1, n)
}
