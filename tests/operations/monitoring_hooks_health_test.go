package operations_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func TestHooks_Health(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{
		{Health: func() []report.HealthReason { panic("no answer") }},
		{Health: func() []report.HealthReason {
			return []report.HealthReason{{Text: "fine"}, {Status: report.Degraded, Text: "90% full"}, {Status: 7, Text: "full"}}
		}},
	}})
	assert.Equal(t, "failing\nfailing: full\ndegraded: 90% full", db.Health().String())
}

func TestHooks_Violations(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{
		{Violations: func(s savepoint.State[savepoint.Doc]) []string { clear(s.Value); panic("no answer") }},
		{Violations: func(s savepoint.State[savepoint.Doc]) []string {
			return []string{fmt.Sprintf("%s %s %d %s %v", s.Kind, s.ID, s.Seq, s.Phase, s.Value["n"])}
		}},
	}})
	rooms, err := savepoint.Register(db, document.Kind("room"))
	require.NoError(t, err)
	for n, phase := range []string{"deal", "play"} {
		_, err := rooms.Append(t.Context(), "a", document.Transition{Action: "go", To: phase, Update: map[string]any{"n": n}})
		require.NoError(t, err)
	}
	rep, err := rooms.Recover(t.Context(), "a", savepoint.RecoverOptions{DryRun: true})
	require.NoError(t, err)
	assert.Equal(t, []string{"room a 2 play 1"}, rep.Violations)

	_, err = rooms.Recover(t.Context(), "a", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
	require.NoError(t, err)
	var stored []string
	for r, err := range rooms.Recoveries(t.Context(), "a") {
		require.NoError(t, err)
		stored = append(stored, r.Report.Violations...)
	}
	assert.Equal(t, []string{"room a 1 deal 0"}, stored)
}
