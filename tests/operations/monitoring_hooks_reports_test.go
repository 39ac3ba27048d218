package operations_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// A hook that modifies its report affects neither the next hook nor the caller.
func TestHooks_OwnTheirReports(t *testing.T) {
	var got []string
	h := savepoint.Hooks{
		Committed: func(w report.Write) {
			if len(w.Events) > 0 && w.Seq <= 2 {
				got = append(got, w.Events[0].Name)
				w.Events[0].Name = "changed"
			}
		},
		Violations: func(savepoint.State[savepoint.Doc]) []string { return []string{"rule"} },
		Recovered: func(r report.Recover) {
			got = append(got, r.Violations[0])
			r.Violations[0] = "changed"
		},
	}
	db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{h, h}})
	require.NoError(t, err)
	s, err := savepoint.Register(db, tally.Plain())
	require.NoError(t, err)
	for range 2 {
		_, err = s.Append(t.Context(), "a", tally.Added{})
		require.NoError(t, err)
	}
	rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	require.Equal(t, []string{"added", "added", "added", "added", "rule", "rule"}, got)
	require.Equal(t, []string{"rule", "rule"}, rep.Violations)
}
