//go:build slow

package leaderboard

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
)

func changedRule() *savepoint.Kind[duel] {
	k := duelKind
	k.Version = savepoint.V(1, 1, 0)
	k.Events = savepoint.Events[duel]{"won": duelFoul{}}
	return &k
}

// The rule changes at the bar. The projection first runs at the end.
func TestRun_ChangedRule(t *testing.T) {
	const lost = " (lost)"
	for steps, want := range map[string]string{
		"ann |":                          "ANN:1",
		"ann bob |":                      "BOB:1",
		"ann | compact":                  "ANN:1",
		"ann compact |":                  "ANN:1",
		"ann | delete":                   "ANN:1",
		"ann | delete bob":               "ANN:1 EVE:1",
		"ann delete |":                   "ANN:1",
		"ann mark delete |":              "ANN:1",
		"ann delete compact |":           "ANN:1",
		"ann delete | compact":           "ANN:1",
		"ann delete | bob compact":       "ANN:1 EVE:1",
		"ann bob delete |":               "BOB:1",
		"ann bob delete cy delete bob |": "BOB:2 CY:1",
		"ann count delete bob compact |": "ANN:1 BOB:1",
		"ann delete compact bob |":       "ANN:1 BOB:1",
		"pass |":                         "",
		"pass delete ann |":              "ANN:1",
		"ann delete pass delete |":       "ANN:1",
		"ann count undo pass delete |":   "",
		"ann count pass delete |":        "",
		"ann unsnap delete |":            "ANN:1",
		"ann count delete unsnap |":      "ANN:1",
		"ann delete unsnap compact |":    "ANN:1",

		// No state of the first game is stored, and a replay contradicts its digest.
		"ann delete unsnap |":      lost,
		"ann delete unsnap bob |":  "BOB:1" + lost,
		"ann delete bob compact |": "BOB:1" + lost,
		"ann delete bob | compact": "BOB:1" + lost,
	} {
		t.Run(steps, func(t *testing.T) {
			before, after, _ := strings.Cut(steps, "|")
			want, isLost := strings.CutSuffix(want, lost)
			s := setup{}.archived(t)
			s.options.Engine = keptEngine{memory.New()}
			l := s.open(t, "")
			l.play("g", before)
			l.close()

			s.kind = changedRule()
			s.winner = func(d *duel) Player {
				assert.NotZero(t, *d, "only a finished game has a winner")
				return duelWinner(d)
			}
			l = s.open(t, "")
			l.play("g", after)
			assert.Equal(t, want, l.catchUp())
			assert.Equal(t, isLost, l.skipped(), "%s", l.logged)
		})
	}
}

// The games are played in two releases. The newer one is rolled back before the projection runs.
func TestRun_Rollback(t *testing.T) {
	major := changedRule()
	major.Version = savepoint.V(2, 0, 0)
	major.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: major.Version, Up: unchanged, Down: unchanged}}
	for _, newer := range []*savepoint.Kind[duel]{changedRule(), major} {
		t.Run(newer.Version.String(), func(t *testing.T) {
			games := map[string]string{
				"| bob":                   "eve",
				"| bob count":             "eve",
				"| bob delete":            "eve",
				"| bob compact":           "eve",
				"| bob delete compact":    "eve",
				"| bob count delete bob":  "eve eve",
				"| bob delete bob":        "eve eve",
				"ann |":                   "ann",
				"ann count | mark":        "ann",
				"ann | delete":            "ann",
				"ann delete | bob delete": "ann eve",
				"ann count | undo":        "",
			}
			if newer == major { // Down has converted only the latest game under the ID.
				games["| bob delete bob"] = "eve"
			}
			path, s := tempFile(t), setup{}.archived(t)
			l := s.open(t, path)
			wins := map[string]int{}
			for steps, winners := range games {
				before, _, _ := strings.Cut(steps, "|")
				l.play(steps, before)
				for winner := range strings.FieldsSeq(winners) {
					wins[winner]++
				}
			}
			l.close()

			s.kind = newer
			l = s.open(t, path)
			for steps := range games {
				_, after, _ := strings.Cut(steps, "|")
				l.play(steps, after)
			}
			if newer == major {
				l.ok(l.duels.Migrate(l.ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)}))
			}
			l.close()
			l.command("rollback", path, "-yes")

			s.kind = nil
			l = s.open(t, path)
			assert.Equal(t, fmt.Sprintf("EVE:%d ANN:%d", wins["eve"], wins["ann"]), l.catchUp())
			assert.Equal(t, newer == major, l.skipped(), "%s", l.logged)
		})
	}
}

func unchanged(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }

func TestRun_RenamedFinalPhase(t *testing.T) {
	path := tempFile(t)
	l := openLeague(t, path)
	l.play("kept", "ann")
	l.play("reused", "bob delete bob delete pass")
	l.close()

	l = setup{kind: renamedPhase()}.open(t, path)
	require.NoError(t, l.Count(l.ctx, "kept"))
	assert.Equal(t, "ANN:1", l.best())
	assert.Equal(t, "BOB:2 ANN:1", l.catchUp())
}
