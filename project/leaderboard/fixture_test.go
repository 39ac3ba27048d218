package leaderboard

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// A duel is a game of one move.
type (
	duel    struct{ Winner string }
	duelWon struct{ Player string }
)

func (e duelWon) Apply(d *duel, _ savepoint.Meta) error {
	d.Winner = e.Player
	return nil
}

var duelKind = savepoint.Kind[duel]{
	Name:       "duel",
	Events:     savepoint.Events[duel]{"won": duelWon{}},
	Unrecorded: true,
	Final:      []string{"over"},
	Phase: func(d *duel) string {
		if d.Winner == "" {
			return "playing"
		}
		return "over"
	},
}

func duelWinner(d *duel) Player { return Player{ID: d.Winner, Name: strings.ToUpper(d.Winner)} }

// A setup describes a release of the application. Its zero value has duelKind and duelWinner.
type setup struct {
	kind    *savepoint.Kind[duel]
	winner  func(*duel) Player
	options savepoint.Options
}

// A league is a leaderboard of duels.
type league struct {
	*Board
	t      *testing.T
	ctx    context.Context
	duels  *savepoint.Store[duel]
	logged *logBuffer
	foul   bool // the rule has changed; see duelFoul
}

func tempFile(t *testing.T) string { return filepath.Join(t.TempDir(), "games.db") }

func openLeague(t *testing.T, path string) league { return setup{}.open(t, path) }

func (s setup) open(t *testing.T, path string) league {
	t.Helper()
	l := s.openGames(t, path)
	if s.winner == nil {
		s.winner = duelWinner
	}
	var err error
	l.Board, err = New(l.duels, s.winner, nil)
	require.NoError(t, err)
	return l
}

// openGames returns a league without a Board.
func (s setup) openGames(t *testing.T, path string) league {
	t.Helper()
	logged := new(logBuffer)
	s.options.Logger = slog.New(slog.NewTextHandler(logged, nil))
	db, err := savepoint.Open(path, &s.options)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	if s.kind == nil {
		s.kind = &duelKind
	}
	bridge.Of(db).AcceptRules() // Some tests change a rule.
	duels, err := savepoint.Register(db, *s.kind)
	require.NoError(t, err)
	_, foul := s.kind.Events["won"].(duelFoul)
	return league{t: t, ctx: t.Context(), duels: duels, logged: logged, foul: foul}
}

func (l league) close() { l.ok(nil, l.duels.DB().Close()) }

func (l league) ok(_ any, err error) {
	l.t.Helper()
	require.NoError(l.t, err)
}

// play performs steps on a game. A step that is not an operation names the winner.
func (l league) play(id, steps string) {
	for step := range strings.FieldsSeq(steps) {
		switch step {
		case "undo":
			l.revert(id, savepoint.BeforeLast())
		case "redo":
			l.revert(id, savepoint.BeforeUndo())
		case "delete":
			l.ok(l.duels.Delete(l.ctx, id))
		case "recover":
			l.ok(l.duels.Recover(l.ctx, id, savepoint.RecoverOptions{To: savepoint.AtSeq(1)}))
		case "save":
			l.ok(l.duels.Save(l.ctx, id, duel{"eve"}))
		case "fork":
			l.ok(l.duels.Fork(l.ctx, id, savepoint.Latest(), id+"-fork"))
		case "mark":
			l.ok(l.duels.Mark(l.ctx, id, 1, assert.AnError))
		case "compact":
			l.ok(l.duels.Compact(l.ctx, id, savepoint.Latest()))
		case "purge":
			l.ok(nil, l.duels.Purge(l.ctx, id))
		case "count":
			l.ok(nil, l.updateScores(l.ctx, id))
		case "sweep":
			l.ok(nil, l.sweep(l.ctx))
		case "erase":
			l.ok(nil, l.Erase(l.ctx, "ann"))
		case "pass":
			l.ok(l.duels.Append(l.ctx, id, duelWon{}))
		case "unsnap":
			for s, err := range l.duels.Snapshots(l.ctx, id, savepoint.SnapshotRange{Newest: true, Limit: 1}) {
				l.ok(nil, err)
				l.ok(l.duels.DeleteSnapshot(l.ctx, id, s.Seq))
			}
		default:
			l.ok(l.duels.Append(l.ctx, id, l.move(step)))
		}
	}
}

// move returns the event of the league's release.
func (l league) move(player string) savepoint.Event[duel] {
	if l.foul {
		return duelFoul{player}
	}
	return duelWon{player}
}

func (l league) revert(id string, to savepoint.Point) {
	l.ok(l.duels.Update(l.ctx, id, func(m *savepoint.Machine[duel]) error { return m.RevertTo(to) }))
}

// catchUp runs the leaderboard until it has read all records, and returns the best three players.
func (l league) catchUp() string {
	l.t.Helper()
	last, err := l.duels.Save(l.ctx, "unfinished", duel{})
	require.NoError(l.t, err)
	ctx, stop := context.WithCancel(l.ctx)
	ended := make(chan error, 1)
	go func() { ended <- l.Run(ctx) }()
	assert.Eventually(l.t, func() bool { return l.position(ctx) >= last.Pos || len(ended) > 0 }, time.Minute, time.Millisecond)
	stop()
	require.ErrorIs(l.t, <-ended, context.Canceled)
	return l.best()
}

// best returns the best three players, as in "ANN:2 BOB:1". A player without a name is shown by
// the ID in capitals, so that the owner of a purged win can be told.
func (l league) best() string {
	l.t.Helper()
	return l.rows(l.TopWithNames(l.ctx, 3, "", func(id string) (string, error) {
		name, err := l.nameOf(l.ctx, id)
		return cmp.Or(name, strings.ToUpper(id)), err
	}))
}

// shown is like best, but has only the names that Top returns.
func (l league) shown() string {
	l.t.Helper()
	return l.rows(l.Top(l.ctx, 3, ""))
}

func (l league) rows(best []Standing, err error) string {
	l.t.Helper()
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
		if game, _, ok := strings.Cut(h.ID, "@"); ok {
			ids = append(ids, game)
		}
	}
	return ids
}

// skipped reports whether the leaderboard has logged a game that it cannot count. It closes the
// database, which writes its log in the background.
func (l league) skipped() bool {
	l.close()
	return strings.Contains(l.logged.String(), "cannot count a game")
}

func (l league) command(args ...string) []byte {
	scores, markers := Kinds(nil)
	var out, problems bytes.Buffer
	status := cli.Run(l.ctx, args, nil, &out, &problems, cli.Kind(duelKind), cli.Kind(scores), cli.Kind(markers))
	require.Zero(l.t, status, "%s", &problems)
	return out.Bytes()
}

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// openWithScores returns a league that calls see with each score that it loads or saves.
func openWithScores(t *testing.T, s setup, path string, see func(*Score)) league {
	l := s.openGames(t, path)
	var err error
	l.Board, err = New(l.duels, duelWinner, &Names{Scores: "unused", Markers: "marker", Projection: "leaderboard"})
	require.NoError(t, err)
	scores, _ := Kinds(nil)
	scores.Validate = func(s *Score) error {
		see(s)
		return nil
	}
	l.scores, err = savepoint.Register(l.db, scores)
	require.NoError(t, err)
	return l
}

// run starts Run, and returns the best players once it is idle. It needs a synctest bubble.
func (l league) run() string {
	go l.Run(l.ctx)
	synctest.Wait()
	return l.best()
}

// keptEngine keeps its data when the database is closed.
type keptEngine struct{ *memory.Engine }

func (keptEngine) Close() error { return nil }

// duelFoul is duelWon with a changed rule: every move makes eve the winner.
type duelFoul duelWon

func (duelFoul) Apply(d *duel, _ savepoint.Meta) error {
	d.Winner = "eve"
	return nil
}
