package hooks

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/run/async"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// A full queue drops only the calls of the frequent hooks.
func TestHooks_DropOnlyFrequentCalls(t *testing.T) {
	var got []string
	x := &Caller{log: slog.Default(), queue: async.NewQueue(0, func(int64, int64) {}), all: []config.Hooks{{
		Committed:   func(report.Write) { got = append(got, "Committed") },
		Refused:     func(report.Write) { got = append(got, "Refused") },
		Snapshot:    func(report.Snapshot) { got = append(got, "Snapshot") },
		Recovered:   func(report.Recover) { got = append(got, "Recovered") },
		Quarantined: func(kind, id string, _ error) { got = append(got, "Quarantined "+kind+" "+id) },
		Stopped:     func(error) { got = append(got, "Stopped") },
	}}}
	x.Committed(report.Write{})
	x.Refused(report.Write{})
	x.Snapshot(report.Snapshot{})
	x.Recovered(&report.Recover{Status: report.Failed})
	x.Quarantined("bell", "a", savepoint.ErrCorrupt)
	x.Stopped(savepoint.ErrStopped)
	x.Flush(t.Context())
	require.Equal(t, []string{"Recovered", "Quarantined bell a", "Stopped"}, got)
}
