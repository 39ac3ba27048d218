package recorded_test

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/stretchr/testify/require"
)

// exportTool runs the command-line tool of a release, or the one without types if r is nil.
func (s *studio) exportTool(status int, r *release, stdin string, args ...string) (stdout, stderr string) {
	s.t.Helper()
	var options []cli.Option
	if r != nil {
		running.Store(&r.rule)
		options = []cli.Option{cli.Kind(r.kind), cli.Options(&r.options)}
	}
	var out, notes strings.Builder
	got := cli.Run(s.t.Context(), args, strings.NewReader(stdin), &out, &notes, options...)
	require.Equal(s.t, status, got, "%v: %s%s", args, &out, &notes)
	return out.String(), notes.String()
}

func (s *studio) exportText() string {
	s.t.Helper()
	text, _ := s.exportTool(0, nil, "", "export", s.stop().path)
	return text
}

// exportInto returns a new studio in which a release has imported text, and is running.
func (s *studio) exportInto(text string, minor int, changes ...change) *studio {
	s.t.Helper()
	other := newStudio(s.t)
	other.seen = maps.Clone(s.seen)
	s.exportTool(0, newRelease(minor, changes...), text, "import", "-partial", other.path)
	return other.deploy(minor, changes...)
}

func exportNoSnapshots(r *release) { r.kind.Strategy = savepoint.EventSourced }

func exportManySnapshots(r *release) { r.kind.Snapshot.Events = 2 }

var exportedStates = regexp.MustCompile(`"recorded_state":.*?,"data"`)

func TestExport_RoundTrip(t *testing.T) {
	s := newStudio(t).deploy(0, exportManySnapshots).join().roll(3)
	s.revertTo(savepoint.AtSeq(4))
	dbtest.Must(t)(s.roll(1).Mark(t.Context(), "g", 3, errors.New("disputed")))
	text := s.deploy(1, exportManySnapshots).roll(3).exportText()
	typed, _ := s.exportTool(0, newRelease(2), "", "export", s.path)
	states := exportedStates.FindAllString(text, -1)
	require.Len(t, states, 9)
	require.Equal(t, states, exportedStates.FindAllString(typed, -1))
	require.Contains(t, states[8], guest)
	require.LessOrEqual(t, strings.Count(text, `"_snapshot"`), 1, "only the undo may have one")

	for name, c := range map[string]struct {
		minor  int
		change change
	}{
		"undeclared rule": {1, withRule(times(9))},
		"option off":      {2, unrecorded},
		"snapshots":       {2, exportManySnapshots},
	} {
		t.Log(name)
		other := s.exportInto(text, c.minor, c.change)
		before := applied.Load()
		other.requireReplay(1)
		require.Equal(t, before, applied.Load())
		require.Equal(t, states, exportedStates.FindAllString(other.exportText(), -1))
		other.deploy(2).roll(2).crash().deploy(3).requireReplay(1).requireVerified()
	}
}

func TestExport_RolledBack(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(2).deploy(1, copyNextMajor).roll(2)
	dbtest.Must(t)(s.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)}))
	text := s.deploy(0).roll(2).exportText()
	s.exportInto(text, 0).requireReplay(9).deploy(2, copyNextMajor).requireReplay(1)
}

func TestExport_OtherFields(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(2)
	text := strings.Replace(s.exportText(), `"recorded_state":{`, `"recorded_state":{"Added":1,`, 1)
	text = strings.ReplaceAll(text, `"Banner":"",`, "")
	s.path = dbtest.NewPath(t)
	_, notes := s.exportTool(0, newRelease(0), text, "import", s.path)
	require.Contains(t, notes, "stored unchanged")
	s.deploy(0).requireReplay(2)
	require.Equal(t, exportedStates.FindAllString(text, -1), exportedStates.FindAllString(s.exportText(), -1))
}

// The importing release has a new field that Apply sets, and the same version.
func TestExport_AddedField(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded, exportNoSnapshots).join().deploy(0, exportNoSnapshots).roll(3)
	text := strings.ReplaceAll(s.exportText(), `"Banner":"",`, "")
	cheering := func(g *dice, player string, die int) error {
		g.Banner = "well done"
		return times(1)(g, player, die)
	}
	s.exportInto(text, 0, withRule(cheering)).requireVerified().requireReplay(1)
}

func TestExport_Resumed(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(4)
	text := s.exportText()
	lines := strings.SplitAfter(text, "\n")
	other := s.exportInto(strings.Join(lines[:4], ""), 1).stop()
	out, notes := s.exportTool(0, newRelease(1), strings.Join(lines[2:], ""), "import", "-partial", other.path)
	require.Contains(t, out, "2 records of 1 machine imported, 2 already present")
	require.Regexp(t, `^.*expected after a changed rule.*\n$`, notes)
	other.deploy(1).requireReplay(1).stop()

	edited := strings.Replace(text, `"Last":"`+guest, `"Last":"Odile`, 1)
	_, notes = s.exportTool(3, newRelease(1), edited, "import", other.path)
	require.Contains(t, notes, "record 4 has recorded a state")

	stripped := s.exportInto(exportedStates.ReplaceAllString(text, `"data"`), 0)
	require.NotContains(t, stripped.exportText(), "recorded_state", "nothing shows that these states were played")
	_, notes = s.exportTool(0, newRelease(0), text, "import", stripped.path)
	require.Contains(t, notes, "those states were not stored")
}

func TestExport_AfterUnrecordedMoves(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded, exportNoSnapshots).join().roll(3).deploy(0, exportNoSnapshots).roll(2)
	text := s.exportText()
	rejecting := func(*dice, string, int) error { return errors.New("no more rolls") }
	for _, scoring := range []rule{times(5), rejecting} {
		other := s.exportInto(text, 0, withRule(scoring), exportManySnapshots).requireReplay(6)
		_, err := other.At(t.Context(), "g", savepoint.AtSeq(4))
		require.Error(t, err, "nobody saw the state that today's rule computes")
		other.stop()
	}
}

// The import computes the digest in record 64 by the changed rule.
func TestExport_ComputedDigestConfirmsNothing(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded).join().roll(70)
	other := s.exportInto(s.exportText(), 0, unrecorded, withRule(times(5))).roll(1)
	_, err := other.At(t.Context(), "g", savepoint.AtSeq(10))
	require.ErrorIs(t, err, savepoint.ErrNoPoint)
}

// The redaction cannot check the digest in record 64, and computes it again by the changed rule.
func TestRedact_ComputedDigestConfirmsNothing(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded).join()
	newer := rollbackKind(0)
	newer.Recorded, newer.Unrecorded = false, true
	moves := slices.Repeat([]savepoint.Event[rollbackDice]{rollbackRolled{}}, 70)
	require.NoError(t, rollbackPlay(s, newer, moves...).DB().Close())
	s.deploy(0, unrecorded, func(r *release) { r.kind.Without = []string{"Moves"} })
	require.NoError(t, s.Redact(t.Context(), "g", []uint64{2}, func(r *savepoint.Record[dice]) error {
		r.Event = joined{"nobody"}
		return nil
	}))
	_, err := s.At(t.Context(), "g", savepoint.AtSeq(10))
	require.ErrorIs(t, err, savepoint.ErrNoPoint)
}

func TestExport_LostRecord(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(4)
	dbtest.Must(t)(s.Snapshot(t.Context(), "g"))
	s.roll(2).copyLose("events", 3)
	text, notes := s.exportTool(1, nil, "", "export", s.path)
	require.Contains(t, notes, "lacks 2 recorded states that could not be read, starting at record 4")
	other := s.exportInto(text, 1).requireReplay(6)
	_, err := other.At(t.Context(), "g", savepoint.AtSeq(5))
	require.Error(t, err)
}

func TestExport_StateLargerThanEvent(t *testing.T) {
	large := func(r *release) {
		r.options.MaxEvent = 1 << 10
		r.rule = func(g *dice, _ string, _ int) error {
			g.Banner = strings.Repeat("x", 100<<10)
			return nil
		}
	}
	s := newStudio(t).deploy(0, large).join().roll(1)
	s.exportInto(s.exportText(), 0, large).requireReplay(1)
}

func TestExport_ForeignEvents(t *testing.T) {
	const line = `{"kind":"dice","id":"g","event":"joined","data":{"Name":"Odile"}`
	s := newStudio(t)
	_, notes := s.exportTool(3, newRelease(0), line+`,"recorded_state":{}}`, "import", s.path)
	require.Contains(t, notes, "allowed only in an export")
	s.exportTool(0, newRelease(0), line+"}", "import", s.path)
	require.Contains(t, exportedStates.FindString(s.exportText()), "Odile")
}

// The export starts with a state that still has the mistake.
func TestExport_CompactedBeforeRebuild(t *testing.T) {
	for _, seq := range []uint64{5, 8} {
		t.Run(fmt.Sprint(seq), func(t *testing.T) {
			s := rebuiltGame(t)
			dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(seq)))
			other := s.exportInto(s.exportText(), 0, withRule(times(2))).requireReplay(seq)
			require.Error(t, dbtest.Revert(t, other.Store, "g", savepoint.AtSeq(seq)))
			_, err := other.Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
			dbtest.AssertError(t, err, savepoint.ErrCompacted, "Rebuild in record 9")
		})
	}
}
