package recorded_test

import (
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/stretchr/testify/require"
)

// rolledBackRule returns a database in which records 4 and 5 follow a rule that was rolled back.
func rolledBackRule(t *testing.T) *studio {
	s := newStudio(t).deploy(0).join().roll(1).deploy(0, withRule(times(2))).roll(2).stop()
	rollbackTo(s)
	return s.deploy(0).requireVerified()
}

func (s *studio) requireDivergence() {
	s.t.Helper()
	rep, err := s.Verify(s.t.Context(), "g")
	require.NoError(s.t, err)
	require.NotEmpty(s.t, rep.Divergences)
}

func renamed(r *release) { r.kind.Name, r.kind.FormerNames = "craps", []string{"dice"} }

// The file has a game with an undeclared change of a rule, under the kind's former name.
func TestExport_RenamedKindKeepsItsFaults(t *testing.T) {
	text := strings.ReplaceAll(rolledBackRule(t).exportText(), `"id":"g"`, `"id":"h"`)
	for name, changes := range map[string][]change{"same name": nil, "renamed": {renamed}} {
		t.Run(name, func(t *testing.T) {
			s := newStudio(t).deploy(0, withRule(times(5))).join().roll(2).stop()
			s.exportTool(0, newRelease(0, changes...), text, "import", "-partial", s.path)
			s.deploy(0, changes...).requireDivergence()
		})
	}
}

func TestExport_RolledBackRule_Renamed(t *testing.T) {
	s := rolledBackRule(t)
	s.exportInto(s.exportText(), 0, renamed).requireVerified()
}

// Only the second part has moves of the rule that was rolled back.
func TestExport_RolledBackRule_InParts(t *testing.T) {
	s := rolledBackRule(t)
	text := s.exportText()
	other := s.exportInto(strings.Join(strings.SplitAfter(text, "\n")[:3], ""), 0).stop()
	s.exportTool(0, newRelease(0), text, "import", "-partial", other.path)
	other.deploy(0).requireVerified()
}

func TestExport_RolledBackRule_NextMajor(t *testing.T) {
	s := rolledBackRule(t)
	s.exportInto(s.exportText(), 0, copyNextMajor).requireVerified()
}

// The previous release imports the moves of a withdrawn version, and a corrected release follows.
func TestExport_RolledBackRule_NewerVersion(t *testing.T) {
	for withdrawn, next := range map[savepoint.Version]savepoint.Version{
		savepoint.V(1, 0, 1): savepoint.V(1, 0, 2),
		savepoint.V(1, 1, 0): savepoint.V(1, 1, 1),
	} {
		t.Run(withdrawn.String(), func(t *testing.T) {
			faulty := func(r *release) { r.kind.Version, r.rule = withdrawn, times(2) }
			corrected := func(r *release) { r.kind.Version = next }
			s := newStudio(t).deploy(0).join().roll(1).deploy(0, faulty).roll(2).stop()
			rollbackTo(s)
			text := s.deploy(0).requireVerified().roll(1).exportText()
			s.deploy(0, corrected).requireVerified()
			s.exportInto(text, 0).requireVerified().deploy(0, corrected).requireVerified()
		})
	}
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
