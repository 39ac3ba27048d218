//go:build slow

package recorded_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// Data that an application or an operator has removed is gone, or a command says that it is not.

// banned is the text in a field that a later release removes.
const banned = "zebulon@example.org"

// withoutBanner returns a file with a game of dice whose Banner is banned, and a kind that has
// removed that field. The game has 3 records.
func withoutBanner(t *testing.T) (path string, k savepoint.Kind[seating]) {
	banner := func(g *dice, _ string, _ int) error {
		g.Banner = banned
		return nil
	}
	path = newStudio(t).deploy(0, withRule(banner)).join().roll(1).stop().path
	return path, savepoint.Kind[seating]{
		Name:     "dice",
		Version:  savepoint.V(1, 1, 0),
		Recorded: true,
		Events:   savepoint.Events[seating]{"joined": idle[joined]{}, "rolled": idle[rolled]{}},
		Without:  []string{"Scores", "Last", "Banner", "Rolls", "joined.Name", "rolled.Seat"},
	}
}

// A seating keeps enough of a dice for a delta to copy from it.
type seating struct{ Seats []string }

// An idle takes the place of the event E, and has none of its fields.
type idle[E any] struct{}

func (idle[E]) Apply(*seating, savepoint.Meta) error { return nil }

func fileContains(t *testing.T, path, text string) bool {
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	return strings.Contains(string(content), text)
}

func TestCompact_RemovedField(t *testing.T) {
	for name, c := range map[string]struct {
		snapshot, tagged, followed, archived bool
		stays                                bool
	}{
		"latest record":           {},
		"with a snapshot":         {snapshot: true},
		"with an archive":         {archived: true},
		"a record follows":        {followed: true, stays: true},
		"a snapshot and a record": {snapshot: true, followed: true, stays: true},
		"an earlier tag":          {snapshot: true, tagged: true, followed: true, stays: true},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "with a snapshot" || name == "a record follows")
			path, k := withoutBanner(t)
			ctx, must := t.Context(), dbtest.Must(t)
			options := newRelease(0).options
			if c.archived {
				options.Archive = archive.Dir(t.TempDir())
			}
			games := dbtest.OpenKind(t, path, options, k)
			must(games.Load(ctx, "g")) // The cache now has the recorded bytes.
			to := savepoint.AtSeq(3)
			if c.tagged {
				must(games.Snapshot(ctx, "g", savepoint.Tag("kept")))
				to = savepoint.Latest()
			} else if c.snapshot {
				must(games.Snapshot(ctx, "g"))
			}
			if c.followed {
				must(games.Append(ctx, "g", idle[rolled]{}))
			}
			must(games.Compact(ctx, "g", to))
			must(games.Append(ctx, "g", idle[rolled]{}))
			must(games.DB().Vacuum(ctx))
			require.NoError(t, games.DB().Close())

			s := &studio{t: t, path: path}
			text := s.exportText()
			require.Equal(t, c.stays, fileContains(t, path, banned), "the file")
			require.Equal(t, c.stays, strings.Contains(text, banned), "the export")

			imported := dbtest.NewPath(t)
			var out strings.Builder
			status := cli.Run(ctx, []string{"import", imported}, strings.NewReader(text), &out, &out, cli.Kind(k))
			require.Zero(t, status, &out)

			games = dbtest.OpenKind(t, path, options, k)
			if c.archived {
				must(games.Unarchive(ctx, "g"))
			}
			rep, err := games.Verify(ctx, "g")
			require.NoError(t, err)
			require.Empty(t, rep.Divergences)
			st, err := games.Load(ctx, "g")
			require.NoError(t, err)
			require.Equal(t, []string{host, guest}, st.Value.Seats)
		})
	}
}

// The previous release is about to take over, and still has the field.
func TestCompact_RemovedFieldDuringRollback(t *testing.T) {
	path, k := withoutBanner(t)
	s := &studio{t: t, path: path}
	games := dbtest.OpenKind(t, path, newRelease(1, deployAdmin).options, k)
	rollbackTo(s)
	dbtest.Must(t)(games.Compact(t.Context(), "g", savepoint.Latest()))
	require.NoError(t, games.DB().Close())
	require.Equal(t, banned, dbtest.Load(t, s.deploy(0).Store, "g").Value.Banner)
}

func TestImport_EditedEvent(t *testing.T) {
	text := newStudio(t).deploy(0).join().roll(2).exportText()
	edited := strings.Replace(text, `{"Name":"`+guest+`"}`, `{"Name":"Anonymous"}`, 1)
	notesOf := func(text string, minor int) string {
		other := newStudio(t)
		_, notes := other.exportTool(0, newRelease(minor, withRule(times(1))), text, "import", other.path)
		return notes
	}
	for minor := range 2 {
		require.Empty(t, notesOf(text, minor))
		require.Regexp(t, `recorded states of 1 machine \(dice/g\) were kept.* line 2:.* edited events`, notesOf(edited, minor))
	}
}
