//go:build slow

package recorded_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/stretchr/testify/require"
)

func (s *studio) exportChanges() string {
	s.t.Helper()
	text, _ := s.exportTool(0, nil, "", "export", s.stop().path, "-changes")
	return text
}

var (
	changedFields = regexp.MustCompile(`"recorded_changes":.*?,"data"`)
	fullStateSeqs = regexp.MustCompile(`"seq":(\d+),.*"recorded_state"`)
)

// requireSameExports checks that only the given records have a full state with -changes, and that
// the two kinds of export differ in nothing else, and import as the same.
func (s *studio) requireSameExports(status int, next change, full ...string) {
	s.t.Helper()
	plain, _ := s.exportTool(status, nil, "", "export", s.stop().path)
	changes, _ := s.exportTool(status, nil, "", "export", s.path, "-changes")
	var seqs []string
	for _, m := range fullStateSeqs.FindAllStringSubmatch(changes, -1) {
		seqs = append(seqs, m[1])
	}
	require.Equal(s.t, full, seqs, changes)
	require.Contains(s.t, changes, "recorded_changes")
	stateless := func(text string) string {
		return exportedStates.ReplaceAllString(changedFields.ReplaceAllString(text, ""), "")
	}
	require.Equal(s.t, stateless(plain), stateless(changes))

	other := s.exportInto(changes, 3, next)
	require.Equal(s.t, exportedStates.FindAllString(plain, -1), exportedStates.FindAllString(other.exportText(), -1))
	for _, again := range []string{plain, changes} {
		out, _ := s.exportTool(0, newRelease(3, next), again, "import", "-partial", other.path)
		require.Regexp(s.t, "^0 records", out)
	}
}

func TestExportChanges_Histories(t *testing.T) {
	same := func(*release) {}
	t.Run("snapshots, undo and mark", func(t *testing.T) {
		s := newStudio(t).deploy(0, exportManySnapshots).join().roll(3)
		s.revertTo(savepoint.AtSeq(3))
		dbtest.Must(t)(s.roll(1).Snapshot(t.Context(), "g", savepoint.Tag("kept")))
		dbtest.Must(t)(s.Mark(t.Context(), "g", 3, errors.New("disputed")))
		s.deploy(1).roll(3).requireSameExports(0, same, "1")
	})
	t.Run("migration and rollback", func(t *testing.T) {
		s := newStudio(t).deploy(0).join().roll(2).deploy(1, copyNextMajor).roll(2)
		dbtest.Must(t)(s.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)}))
		s.deploy(0).roll(2).requireSameExports(0, copyNextMajor, "1")
	})
	t.Run("deletion", func(t *testing.T) {
		s := newStudio(t).deploy(0).join().roll(2)
		dbtest.Must(t)(s.Delete(t.Context(), "g"))
		dbtest.Must(t)(s.Save(t.Context(), "g", s.seen[2]))
		s.roll(2).requireSameExports(0, same, "1")
	})
	t.Run("compaction", func(t *testing.T) {
		s := newStudio(t).deploy(0).join().roll(5)
		dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(4)))
		s.requireSameExports(0, same)
	})
	t.Run("unrecorded moves", func(t *testing.T) {
		s := newStudio(t).deploy(0).join().deploy(0, unrecorded).roll(2).deploy(0).roll(2)
		s.requireSameExports(0, same, "1", "5")
	})
	t.Run("lost record", func(t *testing.T) {
		s := newStudio(t).deploy(0).join().roll(4)
		dbtest.Must(t)(s.Snapshot(t.Context(), "g"))
		s.roll(2).copyLose("events", 3)
		s.requireSameExports(1, same, "1", "6")
	})
	t.Run("two games", func(t *testing.T) {
		s := newStudio(t).deploy(0).join().roll(2)
		for _, name := range []string{guest, host} {
			dbtest.Must(t)(s.Append(t.Context(), "h", joined{name}))
		}
		s.requireSameExports(0, same, "1", "1")
		selected, _ := s.exportTool(0, nil, "", "export", s.path, "-changes", "-kind", "dice", "h", "g", "g")
		s.exportInto(selected, 1).requireReplay(1)
	})
}

func TestExportChanges_GrowsAsTheRecords(t *testing.T) {
	chronicle := withRule(func(g *dice, player string, die int) error {
		g.Banner += fmt.Sprintf("%s has rolled a %d. ", player, die)
		return nil
	})
	size := func(moves int) int {
		s := newStudio(t).deploy(0, chronicle).join()
		dbtest.Must(t)(s.Update(t.Context(), "g", func(m *savepoint.Machine[dice]) error {
			return m.Append(slices.Repeat([]savepoint.Event[dice]{rolled{}}, moves)...)
		}))
		return len(s.exportChanges())
	}
	require.Less(t, size(500), 11*size(50))
}

// No event has the name, and it shares its start with the text that it replaces.
func TestExportChanges_SearchFindsAName(t *testing.T) {
	banners := []string{"Odile Quimby", "Odile Quixote", "Odile Quixote"}
	padding := strings.Repeat("and so on ", 100)
	s := newStudio(t).deploy(0, withRule(func(g *dice, _ string, _ int) error {
		g.Banner = padding + banners[len(g.Rolls)-1] + padding
		return nil
	}))
	var found []int
	for n, line := range strings.Split(s.join().roll(3).exportChanges(), "\n") {
		if strings.Contains(line, "Odile Quixote") {
			found = append(found, n+1)
			require.Less(t, len(line), len(padding))
		}
	}
	require.Equal(t, []int{4}, found)
}

func TestExportChanges_DamagedInput(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(4)
	text := s.exportChanges()
	lines := slices.Collect(strings.Lines(text))
	only := func(numbers ...int) (text string) {
		for _, n := range numbers {
			text += lines[n-1]
		}
		return text
	}
	for input, want := range map[string]string{
		only(2, 3):       "line 1: recorded_changes needs the previous state of dice/g",
		only(1, 2, 3, 5): `line 4: recorded_changes does not fit the state of dice/g on line 3 (change 2: ["Rolls"] has the length 1`,
		only(1, 2, 2):    "line 3: recorded_changes does not fit the state of dice/g on line 2 (the result does not match",

		strings.ReplaceAll(text, guest, "Odile"): "line 2: recorded_changes does not fit the state of dice/g on line 1 (the result does not match",
	} {
		other := newStudio(t)
		_, notes := s.exportTool(3, newRelease(0), input, "import", "-partial", other.path)
		require.Contains(t, notes, want)
		require.Contains(t, notes, "without -changes")
		_, err := other.deploy(0).Load(t.Context(), "g")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
	}
}

func TestExportChanges_LargerThanEvent(t *testing.T) {
	large := func(r *release) {
		r.options.MaxEvent = 1 << 10
		r.rule = func(g *dice, _ string, _ int) error {
			g.Banner += strings.Repeat("x", 100<<10)
			return nil
		}
	}
	s := newStudio(t).deploy(0, large).join().roll(2)
	text := s.exportChanges()
	require.Equal(t, 3, strings.Count(text, "recorded_changes"))
	s.exportInto(text, 0, large).requireReplay(1)
}
