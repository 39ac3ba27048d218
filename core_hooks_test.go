package savepoint

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/run/async"
	"github.com/liap-tui/savepoint/report"
)

// A hook that modifies its report affects neither the next hook nor the caller.
func TestHooks_OwnTheirReports(t *testing.T) {
	var got []string
	h := Hooks{
		Committed: func(w report.Write) {
			if len(w.Events) > 0 && w.Seq <= 2 {
				got = append(got, w.Events[0].Name)
				w.Events[0].Name = "changed"
			}
		},
		Violations: func(State[Doc]) []string { return []string{"rule"} },
		Recovered: func(r report.Recover) {
			got = append(got, r.Violations[0])
			r.Violations[0] = "changed"
		},
	}
	db, err := Open(Memory, &Options{Hooks: []Hooks{h, h}})
	require.NoError(t, err)
	s, err := Register(db, Kind[bell]{Name: "bell", Events: Events[bell]{"rung": rung{}}})
	require.NoError(t, err)
	for range 2 {
		_, err = s.Append(t.Context(), "a", rung{})
		require.NoError(t, err)
	}
	rep, err := s.Recover(t.Context(), "a", RecoverOptions{To: AtSeq(1)})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	require.Equal(t, []string{"rung", "rung", "rung", "rung", "rule", "rule"}, got)
	require.Equal(t, []string{"rule", "rule"}, rep.Violations)
}

// A full queue drops only the calls of the frequent hooks.
func TestHooks_DropOnlyFrequentCalls(t *testing.T) {
	var got []string
	x := &hooks{log: slog.Default(), queue: async.NewQueue(0, func(int64, int64) {}), all: []Hooks{{
		Committed:   func(report.Write) { got = append(got, "Committed") },
		Refused:     func(report.Write) { got = append(got, "Refused") },
		Snapshot:    func(report.Snapshot) { got = append(got, "Snapshot") },
		Recovered:   func(report.Recover) { got = append(got, "Recovered") },
		Quarantined: func(kind, id string, _ error) { got = append(got, "Quarantined "+kind+" "+id) },
		Stopped:     func(error) { got = append(got, "Stopped") },
	}}}
	committedHook.call(x, report.Write{})
	refusedHook.call(x, report.Write{})
	snapshotHook.call(x, report.Snapshot{})
	x.recovered(&report.Recover{Status: report.Failed})
	x.quarantined("bell", "a", ErrCorrupt)
	x.stopped(ErrStopped)
	x.flush(t.Context())
	require.Equal(t, []string{"Recovered", "Quarantined bell a", "Stopped"}, got)
}
