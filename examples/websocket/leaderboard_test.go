package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// A duel is a game of one move, so that these tests do not depend on the server's rules.
type (
	duel    struct{ Winner string }
	duelWon struct{ Player string }
)

func (e duelWon) Apply(d *duel, _ savepoint.Meta) error { d.Winner = e.Player; return nil }

// duelFoul is duelWon with a changed rule: every move makes eve the winner.
type duelFoul duelWon

func (duelFoul) Apply(d *duel, _ savepoint.Meta) error { d.Winner = "eve"; return nil }

var duelKind = savepoint.Kind[duel]{
	Name: "duel", Events: savepoint.Events[duel]{"won": duelWon{}}, Final: []string{"over"},
	Phase: func(d *duel) string {
		if d.Winner == "" {
			return "playing"
		}
		return "over"
	},
}

// A league is a leaderboard of duels.
type league struct {
	*leaderboard[duel]
	t   *testing.T
	ctx context.Context
	db  *savepoint.DB
}

func openLeague(t *testing.T, path string, o *savepoint.Options) league {
	return openLeagueOf(t, duelKind, path, o)
}

func openLeagueOf(t *testing.T, k savepoint.Kind[duel], path string, o *savepoint.Options) league {
	db, err := savepoint.Open(path, o)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	games, err := savepoint.Register(db, k)
	require.NoError(t, err)
	b, err := newLeaderboard(games, "over", func(d *duel) Player { return Player{d.Winner, strings.ToUpper(d.Winner)} })
	require.NoError(t, err)
	return league{b, t, t.Context(), db}
}

func (l league) ok(_ any, err error) { l.t.Helper(); require.NoError(l.t, err) }

// play performs steps on a game. A step that is not an operation names the winner.
func (l league) play(id, steps string) {
	for step := range strings.FieldsSeq(steps) {
		switch step {
		case "undo", "redo":
			to := map[string]savepoint.Point{"undo": savepoint.BeforeLast(), "redo": savepoint.BeforeUndo()}[step]
			l.ok(l.games.Update(l.ctx, id, func(m *savepoint.Machine[duel]) error { return m.RevertTo(to) }))
		case "delete":
			l.ok(l.games.Delete(l.ctx, id))
		case "recover":
			l.ok(l.games.Recover(l.ctx, id, savepoint.RecoverOptions{To: savepoint.AtSeq(1)}))
		case "save":
			l.ok(l.games.Save(l.ctx, id, duel{"eve"}))
		case "compact":
			l.ok(l.games.Compact(l.ctx, id, savepoint.Latest()))
		case "purge":
			l.ok(nil, l.games.Purge(l.ctx, id))
		case "settle":
			l.ok(nil, l.settle(l.ctx, id))
		case "prune":
			l.ok(nil, l.prune(l.ctx))
		case "erase":
			l.ok(nil, l.erase(l.ctx, "ann"))
		case "pass":
			l.ok(l.games.Append(l.ctx, id, duelWon{}))
		case "unsnap":
			for s, err := range l.games.Snapshots(l.ctx, id, savepoint.SnapshotRange{Newest: true, Limit: 1}) {
				l.ok(nil, err)
				l.ok(l.games.DeleteSnapshot(l.ctx, id, s.Seq))
			}
		default:
			l.ok(l.games.Append(l.ctx, id, duelWon{step}))
		}
	}
}

// catchUp runs the projection until it has read all records, and returns the board.
func (l league) catchUp() string {
	last, err := l.games.Save(l.ctx, "unfinished", duel{})
	require.NoError(l.t, err)
	ctx, stop := context.WithCancel(l.ctx)
	ended := make(chan error, 1)
	go func() { ended <- l.run(ctx) }()
	assert.Eventually(l.t, func() bool {
		pos, _ := l.db.FeedPos(ctx, "leaderboard")
		return pos >= last.Pos || len(ended) > 0
	}, time.Minute, time.Millisecond)
	stop()
	require.ErrorIs(l.t, <-ended, context.Canceled)
	return l.board()
}

func (l league) board() string {
	best, err := l.top(l.ctx, 3, "")
	require.NoError(l.t, err)
	var rows []string
	for _, s := range best {
		rows = append(rows, fmt.Sprint(s.Name, ":", s.Wins))
	}
	return strings.Join(rows, " ")
}

func (l league) markedGames() (ids []string) {
	for h, err := range l.markers.List(l.ctx, savepoint.ListOptions{Deleted: true}) {
		require.NoError(l.t, err)
		ids = append(ids, strings.Split(h.ID, "@")[0])
	}
	return ids
}

func (l league) command(args ...string) []byte {
	var out, problems bytes.Buffer
	status := cli.Run(l.ctx, args, nil, &out, &problems, cli.Kind(duelKind), cli.Kind(scoreKind), cli.Kind(markerKind))
	require.Zero(l.t, status, "%s", &problems)
	return out.Bytes()
}

// The result is the same whether the projection sees each step at once, or all of them at the end.
func TestLeaderboard_Histories(t *testing.T) {
	for steps, want := range map[string]string{
		"ann settle settle":             "ANN:1",
		"ann undo":                      "",
		"ann undo redo":                 "ANN:1",
		"ann undo bob":                  "BOB:1",
		"ann save":                      "EVE:1",
		"ann delete":                    "ANN:1",
		"ann settle undo delete":        "",
		"ann delete prune recover":      "ANN:1",
		"ann delete ann":                "ANN:2",
		"ann delete bob delete bob":     "BOB:2 ANN:1",
		"ann delete bob undo":           "ANN:1",
		"ann delete save":               "ANN:1 EVE:1",
		"ann delete bob settle compact": "ANN:1 BOB:1",
		"ann settle delete compact bob": "ANN:1 BOB:1",
		"ann compact":                   "ANN:1",
		"ann compact delete":            "ANN:1",
		"ann settle undo compact":       "",
		"ann settle purge prune settle": "ANN:1",
		"ann settle purge ann":          "ANN:2",
		"ann settle purge bob prune":    "ANN:1 BOB:1",
		"ann erase settle":              "",
		"ann erase undo redo":           "",
		"ann erase undo bob":            "BOB:1",
	} {
		t.Run(steps, func(t *testing.T) {
			prompt, late := openLeague(t, savepoint.Memory, nil), openLeague(t, savepoint.Memory, nil)
			for step := range strings.FieldsSeq(steps) {
				prompt.play("g", step)
				prompt.catchUp()
			}
			assert.Equal(t, want, prompt.board(), "prompt")
			late.play("g", steps)
			assert.Equal(t, want, late.catchUp(), "late")
		})
	}
}

// The projection first runs after the rule has changed, so it reads every game again.
func TestLeaderboard_ChangedRule(t *testing.T) {
	changed := duelKind
	changed.Version, changed.Events = savepoint.V(1, 1, 0), savepoint.Events[duel]{"won": duelFoul{}}
	for steps, want := range map[string]string{
		"ann":                          "ANN:1",
		"ann bob":                      "BOB:1",
		"ann delete":                   "ANN:1",
		"ann bob delete":               "BOB:1",
		"ann bob delete cy delete bob": "BOB:2 CY:1",
		"pass delete ann":              "ANN:1",
		"ann delete pass delete":       "ANN:1",
		"ann settle undo pass delete":  "",
		"ann settle pass delete":       "",
		"ann unsnap delete":            "ANN:1",
		"ann delete unsnap":            "",
		"ann settle delete unsnap":     "ANN:1",
	} {
		t.Run(steps, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "games.db")
				l := openLeague(t, path, nil)
				l.play("g", steps)
				require.NoError(t, l.db.Close())

				var logged bytes.Buffer
				defer log.SetOutput(log.Writer())
				log.SetOutput(&logged)
				l = openLeagueOf(t, changed, path, &savepoint.Options{Logger: slog.New(slog.DiscardHandler)})
				winner := l.winner
				l.winner = func(d *duel) Player {
					assert.NotZero(t, *d, "only a finished game has a winner")
					return winner(d)
				}
				assert.Equal(t, want, l.catchUp())
				resultLost := strings.HasSuffix(steps, "unsnap")
				assert.Equal(t, resultLost, strings.Contains(logged.String(), "cannot read the result"), &logged)
			})
		})
	}
}

func TestLeaderboard_RematchesAndRanking(t *testing.T) {
	l := openLeague(t, savepoint.Memory, nil)
	for player, wins := range map[string]int{"ann": 1, "bob": 2, "cy": 3, "dee": 9, "eve": 4} {
		for i := range wins {
			l.play(fmt.Sprint(player, "-rematch-", i), player)
		}
	}
	assert.Equal(t, "DEE:9 EVE:4 CY:3", l.catchUp())
	assert.NotContains(t, l.markedGames(), "unfinished", "an ordinary move causes no write")
}

func TestLeaderboard_ConcurrentCalls(t *testing.T) {
	l := openLeague(t, savepoint.Memory, nil)
	l.play("slow", "eve")
	stale, err := l.games.Load(l.ctx, "slow")
	require.NoError(t, err)
	l.play("slow", "undo settle")
	require.NoError(t, l.count(l.ctx, stale, 1))

	var calls sync.WaitGroup
	for i := range 20 { // Wins move in both directions, so the scores are locked in both orders.
		l.play(fmt.Sprint(i), []string{"ann settle undo bob", "bob settle undo ann"}[i%2])
	}
	for i := range 80 {
		calls.Go(func() { assert.NoError(t, l.settle(l.ctx, fmt.Sprint(i%20))) })
	}
	calls.Wait()
	assert.Equal(t, "ANN:10 BOB:10", l.board())
}

func TestLeaderboard_PassesABrokenGame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "games.db")
		l := openLeague(t, path, nil)
		l.play("broken", "eve")
		l.play("sound", "ann")
		require.NoError(t, l.db.Close())
		defer func() { duelKind.Validate = nil }()
		duelKind.Validate = func(d *duel) error {
			if d.Winner == "eve" {
				return assert.AnError
			}
			return nil
		}
		l = openLeague(t, path, nil)
		go l.run(l.ctx)
		time.Sleep(5 * time.Minute)
		assert.Equal(t, "ANN:1", l.board())
	})
}

func TestLeaderboard_Crash(t *testing.T) {
	const crashed = 7
	if path := os.Getenv("LEAGUE_FILE"); path != "" {
		left, _ := strconv.Atoi(os.Getenv("LEAGUE_WINS"))
		scoreKind.Validate = func(s *score) error { // It runs within the transaction.
			if s.Wins == left {
				os.Exit(crashed)
			}
			return nil
		}
		t.Fatal("no crash: ", openLeague(t, path, nil).catchUp())
	}
	path := filepath.Join(t.TempDir(), "games.db")
	l := openLeague(t, path, nil)
	for i := range 6 {
		l.play(fmt.Sprint(i), "ann")
	}
	require.NoError(t, l.db.Close())
	for _, wins := range []string{"2", "5"} {
		child := exec.CommandContext(l.ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "LEAGUE_FILE="+path, "LEAGUE_WINS="+wins)
		out, _ := child.CombinedOutput()
		require.Equal(t, crashed, child.ProcessState.ExitCode(), "%s", out)
	}
	l = openLeague(t, path, nil)
	assert.Equal(t, "ANN:4", l.board())
	assert.Equal(t, "ANN:6", l.catchUp())
}

func TestLeaderboard_RestoreAndImport(t *testing.T) {
	t.Chdir(t.TempDir())
	l := openLeague(t, "games.db", nil)
	l.play("counted", "ann")
	l.play("reused", "ann delete ann")
	l.play("compacted", "bob undo ann compact")
	l.catchUp()
	l.play("unread", "bob")
	l.ok(l.db.BackupFile(l.ctx, "backup.db"))
	l.play("lost", "eve")
	require.Equal(t, "ANN:4 BOB:1 EVE:1", l.catchUp())

	l = openLeague(t, "backup.db", nil)
	l.play("lost", "bob")
	assert.Equal(t, "ANN:4 BOB:2", l.catchUp())
	require.NoError(t, l.db.Close())

	require.NoError(t, os.WriteFile("all.jsonl", l.command("export", "backup.db"), 0o600))
	l.command("import", "imported.db", "all.jsonl")
	l = openLeague(t, "imported.db", nil)
	l.play("compacted", "prune settle")
	assert.Equal(t, "ANN:4 BOB:2", l.catchUp())
}

func TestLeaderboard_ArchiveAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLeague(t, filepath.Join(t.TempDir(), "games.db"), &savepoint.Options{
			Retention: savepoint.RetentionPolicy{ArchiveAfter: time.Hour, PurgeAfter: 10 * time.Hour},
		})
		l.play("old", "bob undo ann")
		time.Sleep(5 * time.Hour)
		_, err := l.games.At(l.ctx, "old", savepoint.AtSeq(1))
		require.ErrorIs(t, err, savepoint.ErrCompacted)
		l.play("deleted", "bob delete")
		assert.Equal(t, "ANN:1 BOB:1", l.catchUp(), "a game from before the leaderboard counts")
		go l.pruneDaily(l.ctx)
		synctest.Wait()
		assert.Equal(t, []string{"deleted", "old"}, l.markedGames())

		time.Sleep(23 * time.Hour)
		l.play("new", "ann settle")
		time.Sleep(2 * time.Hour)
		assert.Equal(t, []string{"new"}, l.markedGames())
		assert.Equal(t, "ANN:2 BOB:1", l.catchUp())
	})
}

func TestLeaderboard_EraseLeavesNoHistory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	l := openLeague(t, path, nil)
	for i := range 12 {
		l.play(fmt.Sprint(i), []string{"ann", "bob", "eve"}[i%3]+" settle")
	}
	require.NoError(t, l.erase(l.ctx, "ann"))
	require.NoError(t, l.db.Close())
	l.command("set", path, "score/bob", "Erased=true", "Wins=0", `Name=""`, "-yes")

	l = openLeague(t, path, nil)
	l.play("later", "bob")
	assert.Equal(t, "EVE:4", l.catchUp())
	for player, want := range map[string]score{"ann": {Erased: true}, "bob": {Erased: true}, "eve": {Name: "EVE", Wins: 4}} {
		var stored []score
		for seq := range uint64(10) {
			if s, err := l.scores.At(l.ctx, player, savepoint.AtSeq(seq+1)); err == nil {
				stored = append(stored, s.Value)
			}
		}
		assert.Equal(t, []score{want}, stored, player)
	}
}

func TestLeaderboard_RouteIsFresh(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	stopped, stop := context.WithCancel(t.Context())
	stop() // The projection does not run, so only the request can count the game.
	server := routes(stopped, games, settingsOf(t, nil))
	visit := func(query, secret string) *http.Request {
		r := httptest.NewRequest("GET", "/leaderboard"+query, nil)
		r.AddCookie(&http.Cookie{Name: "dice", Value: secret})
		return r
	}
	get := func(query, secret string) string {
		w := httptest.NewRecorder()
		server.ServeHTTP(w, visit(query, secret))
		return w.Body.String()
	}
	_, err := games.Save(t.Context(), "t", Game{Phase: finalPhase, Seats: []Seat{{Player: playerOf(visit("", "ann")), Name: "Ann"}}})
	require.NoError(t, err)
	assert.JSONEq(t, `[]`, get("?table=unknown", "ann"))
	assert.JSONEq(t, `[{"Name": "Ann", "Wins": 1, "You": true}]`, get("?table=t", "ann"))
	assert.JSONEq(t, `[{"Name": "Ann", "Wins": 1, "You": false}]`, get("", "bob"))
}

func TestLeaderboard_VisitorsCauseNoWrites(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	h := routes(t.Context(), games, settingsOf(t, nil))
	startGame(t, games, "playing", "ann", "bob")
	for _, id := range []string{"playing", "unknown", "%00", strings.Repeat("x", 2000)} {
		assert.Equal(t, "[]\n", call(h, "GET", "/leaderboard?table="+id, "", "eve").Body.String())
	}
	for m := range games.DB().List(t.Context(), "marker", savepoint.ListOptions{}) {
		t.Errorf("the marker %q was stored", m.ID)
	}
}

func TestLeaderboard_LoadsOnlyTheBest(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	l := openLeague(t, path, nil)
	for i, wins := range append([]int{99, 100, 0, -1}, slices.Repeat([]int{1}, 20)...) {
		name := string(rune('a' + i))
		l.ok(l.scores.Save(l.ctx, name, score{Name: name, Wins: wins}))
	}
	require.NoError(t, l.db.Close())

	var loaded sync.Map
	defer func() { scoreKind.Validate = nil }()
	scoreKind.Validate = func(s *score) error { loaded.Store(s.Name, true); return nil }
	l = openLeague(t, path, &savepoint.Options{NoVerify: true, NoRecoverAll: true})
	loaded.Clear()
	assert.Equal(t, "b:100 a:99 e:1", l.board())
	assert.Len(t, maps.Collect(loaded.Range), 3)
}

func TestLeaderboard_OutlivesAReleaseWithoutIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "games.db")
		o := &savepoint.Options{Retention: savepoint.RetentionPolicy{ArchiveAfter: time.Hour, PurgeAfter: 2 * time.Hour}}
		l := openLeague(t, path, o)
		l.play("g", "ann")
		l.catchUp()
		require.NoError(t, l.db.Close())

		db, err := savepoint.Open(path, o)
		require.NoError(t, err)
		l.ok(savepoint.Register(db, duelKind))
		time.Sleep(30 * time.Hour)
		require.NoError(t, db.Close())

		l = openLeague(t, path, o)
		time.Sleep(5 * time.Hour)
		_, err = l.games.Load(l.ctx, "g")
		assert.ErrorIs(t, err, savepoint.ErrNotFound)
		assert.Equal(t, "ANN:1", l.board())
		assert.Equal(t, []string{"g"}, l.markedGames())
	})
}
