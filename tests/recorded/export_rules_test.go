package recorded_test

import (
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/stretchr/testify/require"
)

// An export does not say that a rollback has declared other rules; see docs/CAVEATS.md.
func TestExport_RolledBackRule(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(1).deploy(0, withRule(times(2))).roll(2).stop()
	rollbackTo(s)
	text := s.deploy(0).requireVerified().roll(1).exportText()

	imported := s.exportInto(text, 0).requireReplay(1)
	rep, err := imported.Verify(t.Context(), "g")
	require.NoError(t, err)
	require.Len(t, rep.Divergences, 1)
	require.Contains(t, rep.Divergences[0].What, "differs from the recorded state, which stays")
	_, err = s.exportInto(text, 0).Compact(t.Context(), "g", savepoint.Latest())
	require.NoError(t, err)
	imported.deploy(1).requireVerified().requireReplay(1)
}

// One edited event must not switch off the rehearsal for the other games.
func TestExport_EditedEventKeepsRehearsal(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(4)
	text := s.exportText()
	edited := strings.ReplaceAll(text, `"id":"g"`, `"id":"h"`)
	edited = strings.Replace(edited, `"data":{"Seat":1}`, `"data":{"Seat":0}`, 1)
	other := deployStudio(t)
	_, notes := s.exportTool(0, newRelease(0), text+edited, "import", "-partial", other.path)
	require.Contains(t, notes, "1 machine (dice/h)")
	require.Contains(t, deployRehearse(other, newRelease(0, withRule(times(7))), 1), "raise the minor version")
}
