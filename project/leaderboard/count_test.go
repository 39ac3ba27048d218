//go:build slow

package leaderboard

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// The result is the same whether the projection sees each step at once, or all of them at the end.
func TestRun_Histories(t *testing.T) {
	for steps, want := range map[string]string{
		"ann count count":              "ANN:1",
		"ann undo":                     "",
		"ann undo redo":                "ANN:1",
		"ann undo bob":                 "BOB:1",
		"ann save":                     "EVE:1",
		"ann fork":                     "ANN:2",
		"ann mark delete":              "ANN:1",
		"ann delete":                   "ANN:1",
		"ann count undo delete":        "",
		"ann delete sweep recover":     "ANN:1",
		"ann delete recover bob":       "BOB:1",
		"ann delete ann":               "ANN:2",
		"ann delete bob delete bob":    "BOB:2 ANN:1",
		"ann delete bob undo":          "ANN:1",
		"ann delete bob recover":       "ANN:2",
		"ann delete save":              "ANN:1 EVE:1",
		"ann delete bob count compact": "ANN:1 BOB:1",
		"ann count delete compact bob": "ANN:1 BOB:1",
		"ann count delete bob compact": "ANN:1 BOB:1",
		"ann delete compact":           "ANN:1",
		"ann delete compact save":      "ANN:1 EVE:1",
		"ann compact":                  "ANN:1",
		"ann compact delete":           "ANN:1",
		"ann count undo compact":       "",
		"ann count purge sweep count":  "ANN:1",
		"ann count purge ann":          "ANN:2",
		"ann count purge bob sweep":    "ANN:1 BOB:1",
		"ann erase count":              "",
		"ann erase undo redo":          "",
		"ann erase undo bob":           "BOB:1",

		"ann delete bob count mark compact": "ANN:1 BOB:1",
	} {
		t.Run(steps, func(t *testing.T) {
			long.OneIn(t, 2)
			checkHistory(t, setup{}, steps, want)
		})
	}
}

func TestRun_ArchivedHistories(t *testing.T) {
	for steps, want := range map[string]string{
		"ann delete ann compact":                   "ANN:2",
		"ann count delete ann compact":             "ANN:2",
		"ann delete bob delete compact cy compact": "ANN:1 BOB:1 CY:1",
		"ann delete bob compact count":             "ANN:1 BOB:1",
		"ann delete bob count undo cy compact":     "ANN:1 CY:1",
	} {
		t.Run(steps, func(t *testing.T) { checkHistory(t, setup{}.archived(t), steps, want) })
	}
}

func (s setup) archived(t *testing.T) setup {
	s.options.Archive = archive.Dir(t.TempDir())
	return s
}

func checkHistory(t *testing.T, s setup, steps, want string) {
	prompt := s.open(t, savepoint.Memory)
	for step := range strings.FieldsSeq(steps) {
		prompt.play("g", step)
		prompt.catchUp()
	}
	assert.Equal(t, want, prompt.best(), "prompt")

	late := s.open(t, savepoint.Memory)
	late.play("g", steps)
	assert.Equal(t, want, late.catchUp(), "late")
	assert.False(t, prompt.skipped() || late.skipped(), "%s%s", prompt.logged, late.logged)
}

func TestRun_LeavesReadRecordsInTheArchive(t *testing.T) {
	l := setup{}.archived(t).open(t, savepoint.Memory)
	l.play("g", "ann delete pass pass pass")
	l.play("g", "count pass pass pass")
	l.catchUp()
	l.ok(l.duels.Compact(l.ctx, "g", savepoint.AtSeq(8)))
	l.play("g", "bob")
	assert.Equal(t, "ANN:1 BOB:1", l.catchUp())
	_, err := l.duels.At(l.ctx, "g", savepoint.AtSeq(1))
	assert.ErrorIs(t, err, savepoint.ErrCompacted)
}

func TestRun_OrdinaryMovesCauseNoWrites(t *testing.T) {
	l := openLeague(t, savepoint.Memory)
	l.play("playing", "pass pass")
	l.play("abandoned", "pass delete")
	l.catchUp()
	l.play("", "sweep")
	assert.Empty(t, l.markedGames())
}

func TestRun_SeveralFinalPhases(t *testing.T) {
	k := duelKind
	k.Final = []string{"ann", "bob", "draw"}
	k.Phase = func(d *duel) string { return d.Winner }
	winner := func(d *duel) Player {
		if d.Winner == "draw" {
			return Player{}
		}
		return duelWinner(d)
	}
	l := setup{kind: &k, winner: winner}.open(t, savepoint.Memory)
	for _, end := range []string{"ann", "bob", "cy", "ann count draw"} {
		l.play(end, end)
	}
	assert.Equal(t, "ANN:1 BOB:1", l.catchUp())
}

// A win that is taken back still has renamed its player, who keeps an earlier win.
func TestRun_KeepsTheNameFromAWinThatWasTakenBack(t *testing.T) {
	winner := func(d *duel) Player { return Player{ID: strings.ToLower(d.Winner), Name: d.Winner} }
	l := setup{winner: winner}.open(t, savepoint.Memory)
	l.play("a", "ann count delete Ann count undo")
	assert.Equal(t, "Ann:1", l.catchUp())
}

func TestRun_AnyID(t *testing.T) {
	winner := func(d *duel) Player { return Player{ID: d.Winner, Name: d.Winner[:1]} }
	l := setup{winner: winner}.open(t, savepoint.Memory)
	long, control, binary := strings.Repeat("a", 300), "b\n", "c\xff"
	longGame := strings.Repeat("g", 254)
	for id, player := range map[string]string{longGame + "1": long, longGame + "2": long, "control": control, "binary": binary} {
		l.ok(l.duels.Append(l.ctx, id, duelWon{player}))
	}
	l.catchUp()
	l.play("", "sweep")
	assert.Len(t, l.markedGames(), 4)
	l.play("binary", "undo count")
	best, err := l.Top(l.ctx, 5, control)
	require.NoError(t, err)
	assert.Equal(t, []Standing{{Name: "a", Wins: 2}, {Name: "b", Wins: 1, You: true}}, best)
	require.NoError(t, l.Erase(l.ctx, long))
	assert.Equal(t, "b:1", l.best())
}

func TestCount_IncludesAFinishedGame(t *testing.T) {
	l := openLeague(t, savepoint.Memory)
	l.play("kept", "ann")
	l.play("deleted", "bob delete")
	l.play("other", "eve")
	require.NoError(t, l.Count(l.ctx, "kept"))
	require.NoError(t, l.Count(l.ctx, "deleted"))
	assert.Equal(t, "ANN:1 BOB:1", l.best())
}

func TestCount_VisitorsCauseNoWritesOrFailures(t *testing.T) {
	l := openLeague(t, savepoint.Memory)
	l.play("playing", "pass")
	l.play("counted", "ann count")
	l.play("deleted", "ann delete count")
	for range 100 {
		for _, id := range []string{"", "playing", "counted", "deleted", "unknown", "\x00", strings.Repeat("x", 2000)} {
			require.NoError(t, l.Count(l.ctx, id))
		}
	}
	assert.Equal(t, []string{"counted", "deleted"}, l.markedGames())
	for marker, err := range l.markers.List(l.ctx, savepoint.ListOptions{}) {
		require.NoError(t, err)
		assert.EqualValues(t, 1, marker.Seq, "the writes to %s", marker.ID)
	}
	assert.Empty(t, l.db.Health().Reasons)
}

func TestCount_Concurrently(t *testing.T) {
	l := openLeague(t, savepoint.Memory)
	var calls sync.WaitGroup
	for i := range 20 { // Wins move in both directions, so the scores are locked in both orders.
		l.play(fmt.Sprint(i), []string{"ann count undo bob", "bob count undo ann"}[i%2])
	}
	for i := range 80 {
		calls.Go(func() { assert.NoError(t, l.Count(l.ctx, fmt.Sprint(i%20))) })
	}
	calls.Wait()
	assert.Equal(t, "ANN:10 BOB:10", l.best())
}

func TestCount_OvertakenByAnUndo(t *testing.T) {
	var l league
	l = setup{winner: func(d *duel) Player {
		l.play("g", "undo count")
		return duelWinner(d)
	}}.open(t, savepoint.Memory)
	l.play("g", "eve")
	require.NoError(t, l.Count(l.ctx, "g"))
	assert.Empty(t, l.best())
}

func TestCount_OvertakenByACompaction(t *testing.T) {
	var l league
	l = setup{winner: func(d *duel) Player {
		if d.Winner == "ann" {
			l.play("g", "compact")
		}
		return duelWinner(d)
	}}.open(t, savepoint.Memory)
	l.play("g", "ann delete bob mark delete")
	require.NoError(t, l.Count(l.ctx, "g"))
	assert.Equal(t, "ANN:1 BOB:1", l.best())
}

// A broken game is reported, delays no other game, and counts once the application is fixed.
func TestRun_PassesABrokenGame(t *testing.T) {
	strict := duelKind
	strict.Validate = func(d *duel) error {
		if d.Winner == "eve" {
			return assert.AnError
		}
		return nil
	}
	panics := func(d *duel) Player {
		if d.Winner == "eve" {
			panic("no such seat")
		}
		return duelWinner(d)
	}
	for name, broken := range map[string]setup{"Validate": {kind: &strict}, "winner": {winner: panics}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := tempFile(t)
				l := openLeague(t, path)
				l.play("broken", "eve")
				l.play("sound", "ann")
				l.play("reused", "bob count delete pass count")
				l.close()

				l = broken.open(t, path)
				go l.Run(l.ctx)
				synctest.Wait()
				assert.Equal(t, "ANN:1 BOB:1", l.best())
				assert.Regexp(t, `cannot count a game.* kind=duel id=broken`, l.logged.String())
				assert.Contains(t, fmt.Sprint(l.db.Health().Reasons), "projection_skipped")
				assert.ErrorContains(t, l.Count(l.ctx, "broken"), `duel "broken"`)
				if name == "winner" {
					l.play("reused", "eve")
					synctest.Wait()
				}
				l.close()

				l = openLeague(t, path)
				go l.Run(l.ctx)
				synctest.Wait()
				assert.Equal(t, map[string]string{"Validate": "ANN:1 BOB:1 EVE:1", "winner": "EVE:2 ANN:1 BOB:1"}[name], l.best())
			})
		})
	}
}

func TestRun_Crash(t *testing.T) {
	const crashed = 7
	defer func(n int) { countBatch = n }(countBatch)
	countBatch = 2
	if path := os.Getenv("LEAGUE_FILE"); path != "" {
		fatal, _ := strconv.Atoi(os.Getenv("LEAGUE_WINS"))
		l := openWithScores(t, setup{}, path, func(s *Score) { // It runs within the transaction.
			if s.Wins == fatal {
				os.Exit(crashed)
			}
		})
		t.Fatal("no crash: ", l.catchUp())
	}
	path := tempFile(t)
	l := openLeague(t, path)
	for i := range 6 {
		l.play(fmt.Sprint(i), "ann")
	}
	l.close()
	for _, wins := range []string{"2", "5"} {
		child := exec.CommandContext(l.ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "LEAGUE_FILE="+path, "LEAGUE_WINS="+wins)
		out, _ := child.CombinedOutput()
		require.Equal(t, crashed, child.ProcessState.ExitCode(), "%s", out)
	}
	l = openLeague(t, path)
	assert.Equal(t, "ANN:4", l.best())
	assert.Equal(t, "ANN:6", l.catchUp())
}

func TestRun_RestoreAndImport(t *testing.T) {
	t.Chdir(t.TempDir())
	l := openLeague(t, "games.db")
	l.play("counted", "ann")
	l.play("reused", "ann delete ann")
	l.play("compacted", "bob undo ann compact")
	l.catchUp()
	l.play("unread", "bob")
	l.ok(l.db.BackupFile(l.ctx, "backup.db"))
	l.play("lost", "eve")
	require.Equal(t, "ANN:4 BOB:1 EVE:1", l.catchUp())

	l = openLeague(t, "backup.db")
	l.play("lost", "bob")
	assert.Equal(t, "ANN:4 BOB:2", l.catchUp())
	l.close()

	require.NoError(t, os.WriteFile("all.jsonl", l.command("export", "backup.db"), 0o600))
	l.command("import", "imported.db", "all.jsonl")
	l = openLeague(t, "imported.db")
	l.play("compacted", "sweep count")
	assert.Equal(t, "ANN:4 BOB:2", l.catchUp())
}

func TestCount_VisitorsCannotFillTheLog(t *testing.T) {
	l := setup{winner: func(*duel) Player { panic("no such seat") }}.open(t, savepoint.Memory)
	l.play("g", "ann delete bob")
	for range 3 {
		assert.ErrorContains(t, l.Count(l.ctx, "g"), "no such seat")
	}
	assert.Empty(t, l.db.Health().Reasons)
	assert.False(t, l.skipped(), "%s", l.logged)
}

func TestCount_RefusedReadsLeaveTheDatabaseHealthy(t *testing.T) {
	path := tempFile(t)
	l := openLeague(t, path)
	for i := range 30 {
		l.play(fmt.Sprint(i), []string{"ann delete", "ann delete compact"}[i%2])
	}
	l.close()
	l = setup{kind: changedRule()}.open(t, path)
	for i := range 30 {
		require.NoError(t, l.Count(l.ctx, fmt.Sprint(i)))
	}
	assert.Equal(t, "ANN:30", l.best())
	assert.Empty(t, l.db.Health().Reasons)
}
