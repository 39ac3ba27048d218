package savepoint

import (
	"testing"

	"github.com/stretchr/testify/require"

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
