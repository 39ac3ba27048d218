package prometheus_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
)

type tally struct{ N int }

type added struct{ N int }

func (e added) Check(*tally, savepoint.Meta) error {
	if e.N < 0 {
		return fmt.Errorf("%d is less than 0", e.N)
	}
	return nil
}

func (e added) Apply(t *tally, _ savepoint.Meta) error {
	t.N += e.N
	return nil
}

// still is a fake database with fixed statistics.
type still struct {
	path  string
	stats report.Stats
}

func (s still) Path() string        { return s.path }
func (s still) Stats() report.Stats { return s.stats }

// stillOf returns the statistics of a database after some writes, one of which was refused.
func stillOf(t *testing.T, path string, writes int) still {
	t.Helper()
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	require.NoError(t, db.SaveFeedPos(t.Context(), "scores", 0))
	defer db.Close()
	s, err := savepoint.Register(db, savepoint.Kind[tally]{Name: "tally", Events: savepoint.Events[tally]{"added": added{}}, Unrecorded: true,
		Timer: func(*savepoint.State[tally]) (time.Time, savepoint.Event[tally]) { return time.Time{}, nil }}) // enables the timer metrics
	require.NoError(t, err)
	for range writes {
		_, err = s.Append(t.Context(), "t-1", added{1})
		require.NoError(t, err)
	}
	_, err = s.Load(t.Context(), "t-1")
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "t-1", added{-1})
	require.Error(t, err)
	stats := db.Stats()
	stats.Continuous = report.ContinuousStats{On: true, OtherServer: true, Lease: "uncertain"}
	return still{path, stats}
}
