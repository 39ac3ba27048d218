package cli_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

type whistPlayer struct {
	Name  string
	Score int
}

type whist struct {
	Players []*whistPlayer
	Turn    *whistPlayer
	Bids    map[string]int
	Tricks  map[int]int
	Played  []int
}

func openLogged(t *testing.T, path string, admin bool) *savepoint.DB {
	t.Helper()
	db, err := savepoint.Open(path, &savepoint.Options{Admin: admin, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

var loggedTime = regexp.MustCompile(`.*\(UTC\)\n|\d\d:\d\d:\d\d\.\d+`)

// loggedLines returns the output of a command without times and padding.
func loggedLines(t *testing.T, options []cli.Option, args ...string) (lines []string) {
	t.Helper()
	code, out := runWith(t, options, args...)
	require.Zero(t, code, out)
	for line := range strings.Lines(loggedTime.ReplaceAllString(out, "")) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return lines
}

func TestLog_Saves(t *testing.T) {
	for _, mode := range []string{"stock", "live"} {
		t.Run(mode, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "w.db")
			db := openLogged(t, path, mode == "live")
			s, err := keep.Register(db, keep.Kind[whist]{Name: "whist", Phase: func(*whist) string { return "over" }, Final: []string{"over"}})
			require.NoError(t, err)
			for _, id := range []string{"a", "compacted"} {
				g := &whist{Players: []*whistPlayer{{Name: "ann"}, {Name: "bob"}}, Bids: map[string]int{}, Tricks: map[int]int{}, Played: []int{1, 2, 3}}
				save := func(opts ...savepoint.WriteOption) {
					_, err := s.Save(t.Context(), id, g, opts...)
					require.NoError(t, err)
				}
				g.Turn = g.Players[0]
				save()
				g.Players[1].Score, g.Turn = 14, g.Players[1]
				save(savepoint.By("eve"), savepoint.Because("ticket\x1b[2J"))
				g.Bids["ann"], g.Bids["$ref"], g.Tricks[3] = 2, 1, 1
				save()
				g.Played = []int{2, 3, 4}
				save()
				g.Players = g.Players[1:]
				g.Turn.Name = "\u202e\n"
				save()
				g = &whist{}
				save()
			}
			_, err = s.Machines().Compact(t.Context(), "compacted", savepoint.AtSeq(3))
			require.NoError(t, err)
			if mode != "live" {
				require.NoError(t, db.Close())
			}

			want := []string{
				`2 changed over eve "ticket\x1b[2J" Players[1].Score: 0 → 14; Turn: &Players[0] → &Players[1]`,
				`3 changed over Bids["$ref"]: (absent) → 1; Bids["ann"]: (absent) → 2; Tricks[3]: (absent) → 1`,
				`4 changed over Played[0]: 1 → (absent); Played[2]: (absent) → 4`,
				`5 changed over Players[0]: {"Name":"ann","Score":0} → (absent); Players[0].Name: "bob" → "\u202e\n"`,
				`6 (new game) over Bids: null; Played: null; Players: null; Tricks: null; Turn: null`,
			}
			assert.Equal(t, want, loggedLines(t, nil, "log", path, "a", "-wide")[1:])
			assert.Equal(t, want[1:3], loggedLines(t, nil, "log", path, "a", "-wide", "-after", "2", "-to", "4"))
			assert.Subset(t, loggedLines(t, nil, "log", path, "compacted", "-wide"), want[2:])
			slices.Reverse(want)
			assert.Equal(t, want, loggedLines(t, nil, "log", path, "a", "-wide", "-newest", "-n", "5"))

			score, turn := "Players[1].Score: 0 → 14", "Turn: &Players[0] → &Players[1]"
			assert.Equal(t, []string{`2 changed eve "ticket\x1b[2J"`, score, turn}, loggedLines(t, nil, "log", path, "a", "-after", "1", "-n", "1"))
			assert.Equal(t, []string{score, turn, `record 2 changed by eve: "ticket\x1b[2J"`}, loggedLines(t, nil, "show", path, "a", "-diff", "1", "-at", "2")[1:])
			assert.Contains(t, loggedLines(t, nil, "show", path, "a", "-diff", "1", "-at", "2", "-json")[0], "Players[1].Score: 0 != 14")
			assert.Contains(t, loggedLines(t, nil, "log", path, "a", "-json")[3], `"Tricks":{`)
		})
	}
}

func TestLog_ReplacedState(t *testing.T) {
	path := filepath.Join(t.TempDir(), "t.db")
	db, kind := openLogged(t, path, true), savepoint.Kind[talk]{Name: "talk", Events: savepoint.Events[talk]{"said": said{}}, Unrecorded: true}
	s, err := savepoint.Register(db, kind)
	require.NoError(t, err)
	for _, text := range []string{"hello", "wrold"} {
		_, err = s.Append(t.Context(), "a", said{text})
		require.NoError(t, err)
	}
	_, err = s.Save(t.Context(), "a", talk{[]string{"hello", "world"}}, savepoint.Because("typo"))
	require.NoError(t, err)

	const want = `3 (saved) "typo" Said[1]: "wrold" → "world"`
	assert.Contains(t, loggedLines(t, nil, "log", path, "a"), want)
	require.NoError(t, db.Close())
	assert.Contains(t, loggedLines(t, []cli.Option{cli.Kind(kind)}, "log", path, "a"), want)
	untyped := loggedLines(t, nil, "log", path, "a")
	assert.Contains(t, untyped, `3 (saved) "typo" {"Said":["hello","world"]}`)
	assert.Contains(t, fmt.Sprint(untyped), "some saves are shown as stored")
}

func TestLog_Versions(t *testing.T) {
	type euros struct{ Euros int }
	type cents struct{ Cents int }
	path := filepath.Join(t.TempDir(), "v.db")
	db := openLogged(t, path, false)
	first, err := keep.Register(db, keep.Kind[euros]{Name: "purse"})
	require.NoError(t, err)
	for g := (&euros{1}); g.Euros < 4; g.Euros++ {
		_, err = first.Save(t.Context(), "a", g)
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())

	db = openLogged(t, path, true)
	second, err := keep.Register(db, keep.Kind[cents]{Name: "purse", Version: savepoint.V(2, 0, 0), Migrations: []keep.Migration{{
		From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Up: func(g *euros) (*cents, error) { return &cents{100 * g.Euros}, nil },
	}}})
	require.NoError(t, err)
	g, err := second.Load(t.Context(), "a")
	require.NoError(t, err)
	g.Value.Cents++
	_, err = second.Save(t.Context(), "a", g.Value)
	require.NoError(t, err)

	assert.Equal(t, []string{"2 changed Cents: 100 → 200", "3 changed Cents: 200 → 300", "4 (migrated) no field changed", "5 changed Cents: 300 → 301"},
		loggedLines(t, nil, "log", path, "a", "-wide")[1:])
	require.NoError(t, db.Close())
	assert.Equal(t, []string{"2 changed Euros: 1 → 2", "3 changed Euros: 2 → 3", "4 (migrated) Euros: 3 → (absent); Cents: (absent) → 300", "5 changed Cents: 300 → 301"},
		loggedLines(t, nil, "log", path, "a", "-wide")[1:])
}

// TestLog_LinearCost counts allocations for a game whose state grows with every move.
func TestLog_LinearCost(t *testing.T) {
	long.Sweep(t)
	path := filepath.Join(t.TempDir(), "l.db")
	db := openLogged(t, path, false)
	s, err := keep.Register(db, keep.Kind[whist]{Name: "whist"})
	require.NoError(t, err)
	g := &whist{}
	for i := range 200 {
		g.Played = append(g.Played, slices.Repeat([]int{1000 + i}, 5)...)
		_, err = s.Save(t.Context(), "a", g)
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	for _, order := range []string{"-newest=false", "-newest"} {
		cost := func(to string) float64 {
			return testing.AllocsPerRun(1, func() { loggedLines(t, nil, "log", path, "a", order, "-to", to) })
		}
		assert.Less(t, cost("200"), 5*cost("50"), order)
	}
}
