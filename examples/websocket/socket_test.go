package main

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/view"
)

const patience = 2 * time.Minute

// A message is anything that the server sends.
type message struct {
	reply
	update
}

func cookie(secret string) http.Header { return http.Header{"Cookie": {"dice=" + secret}} }

func dial(ctx context.Context, url, secret string) (*websocket.Conn, error) {
	conn, _, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPHeader: cookie(secret)})
	return conn, err
}

func settingsOf(t *testing.T, env map[string]string) settings {
	s, err := readSettings(func(name string) string { return env[name] })
	require.NoError(t, err)
	return s
}

// serveTable returns the URL of the table "t", and opens the table if it is new.
func serveTable(t *testing.T, games *savepoint.Store[Game]) string {
	_, err := games.Append(t.Context(), "t", Opened{3600}, savepoint.Key("open"))
	require.NoError(t, err)
	server := httptest.NewServer(settingsOf(t, nil).start(t.Context(), games))
	t.Cleanup(server.Close)
	return server.URL + "/tables/t"
}

// ask sends a move over a new connection. It returns the refusal or the status of the close.
func ask(t *testing.T, url, secret, key, move string) any {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	conn, err := dial(ctx, url, secret)
	require.NoError(t, err)
	defer conn.CloseNow()
	require.NoError(t, wsjson.Write(ctx, conn, request{key, json.RawMessage(move)}))
	for {
		var m message
		if err := wsjson.Read(ctx, conn, &m); err != nil {
			return websocket.CloseStatus(err)
		} else if m.reply != (reply{}) {
			return m.Refused
		}
	}
}

const join = `{"Type": "join", "Name": "Kim"}`

func TestSocket_Replies(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	url := serveTable(t, games)
	assert.Equal(t, "", ask(t, url, "ann", "1", join))
	assert.Equal(t, "", ask(t, url, "ann", "1", join), "a repeat")
	assert.Equal(t, "", ask(t, url, "bob", "1", join), "the same key from a different player")
	assert.Equal(t, "you already have a seat", ask(t, url, "ann", "2", join))
	assert.Equal(t, "the server cannot confirm this move", ask(t, url, "ann", "1", `{"Type": "start"}`))
	for key, move := range map[string]string{"": join, strings.Repeat("k", 65): join, "3": `7`, "4": `{"Type": "timed out"}`} {
		assert.Contains(t, ask(t, url, "eve", key, move), "does not understand")
	}
	s, err := games.Load(t.Context(), "t")
	require.NoError(t, err)
	assert.EqualValues(t, 3, s.Seq)
}

func TestSocket_SendItAgain(t *testing.T) {
	for name, fault := range map[string]savepointtest.Fault{
		"full disk":           savepointtest.DiskFull(1, -1),
		"in doubt and stored": savepointtest.InDoubt(1, true),
		"in doubt and lost":   savepointtest.InDoubt(1, false),
	} {
		t.Run(name, func(t *testing.T) {
			faults := savepointtest.NewFaults(memory.New())
			games := openGames(t, "", &savepoint.Options{Engine: faults})
			url := serveTable(t, games)
			faults.Inject(fault)
			assert.Equal(t, websocket.StatusServiceRestart, ask(t, url, "ann", "1", join))
			faults.Heal()
			games.DB().Close()

			games = openGames(t, "", &savepoint.Options{Engine: faults})
			assert.Equal(t, "", ask(t, serveTable(t, games), "ann", "1", join))
			s, err := games.Load(t.Context(), "t")
			require.NoError(t, err)
			assert.Len(t, s.Value.Seats, 1)
		})
	}
}

func TestSocket_Panic(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	serveTable(t, games)
	faulty := &sockets[Game, Table]{
		games:    games,
		views:    view.New(games, see),
		parse:    func([]byte) savepoint.Event[Game] { panic("a bug") },
		deadline: func(savepoint.State[Table]) time.Time { return time.Time{} },
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		faulty.serve(w, r, "t", "ann")
	}))
	defer server.Close()
	assert.Equal(t, websocket.StatusServiceRestart, ask(t, server.URL, "ann", "1", join))
}

// A panic in a rule refuses the move, and the log says where it happened.
func TestSocket_PanicInARule(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	k := kind(db)
	k.Validate = func(g *Game) error {
		if len(g.Seats) > 0 {
			panic("a bug")
		}
		return nil
	}
	games, err := savepoint.Register(db, k)
	require.NoError(t, err)
	_, err = games.Append(t.Context(), "t", Opened{3600})
	require.NoError(t, err)

	logged, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer logged.Close()
	defer log.SetOutput(log.Writer())
	log.SetOutput(logged)
	s := &sockets[Game, Table]{games: games, parse: parseMove}
	refused, err := s.move(t.Context(), "t", "ann", request{"1", json.RawMessage(join)})
	require.NoError(t, err)
	assert.Equal(t, "the server cannot confirm this move", refused)
	text, err := os.ReadFile(logged.Name())
	require.NoError(t, err)
	assert.Contains(t, string(text), "socket_test.go:")
}

func TestSocket_Heartbeat(t *testing.T) {
	t.Parallel()
	games := openGames(t, savepoint.Memory, nil)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	conn, err := dial(ctx, serveTable(t, games), "ann")
	require.NoError(t, err)
	defer conn.CloseNow()
	var first, second message
	for first.View == nil {
		require.NoError(t, wsjson.Read(ctx, conn, &first))
	}
	_, err = games.Append(ctx, "t", Opened{3600})
	require.NoError(t, err)
	require.NoError(t, wsjson.Read(ctx, conn, &second))
	assert.Zero(t, second, "a move that does not change the view sends nothing")
}

func TestDeadline_OmitsDowntime(t *testing.T) {
	path := filepath.Join(t.TempDir(), "dice.db")
	games := openGames(t, path, nil)
	url := serveTable(t, games)
	require.Empty(t, ask(t, url, "ann", "1", join))
	require.Empty(t, ask(t, url, "bob", "1", join))
	require.Empty(t, ask(t, url, "bob", "2", `{"Type": "start"}`))
	require.NoError(t, games.DB().Close())
	const outage = 100 * time.Millisecond
	time.Sleep(outage)

	games = openGames(t, path, nil)
	serveTable(t, games)
	s, err := games.Load(t.Context(), "t")
	require.NoError(t, err)
	due, _ := kind(games.DB()).Timer(&s)
	assert.GreaterOrEqual(t, due.Sub(s.Updated), time.Hour+outage)
}

// contested is an engine that runs rival, if it is set, just before each commit.
type contested struct {
	engine.Engine
	rival atomic.Pointer[func()]
}

func (e *contested) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	if rival := e.rival.Load(); rival != nil {
		(*rival)()
	}
	return e.Engine.Commit(ctx, steps, out)
}

// A move that keeps losing the race with another server is sent again.
func TestSocket_Conflict(t *testing.T) {
	shared := &contested{Engine: savepointtest.NewFaults(nil)}
	url := serveTable(t, openGames(t, "", &savepoint.Options{Engine: shared, Shared: true}))
	other := openGames(t, "", &savepoint.Options{Engine: shared.Engine, Shared: true})
	shared.rival.Store(new(func() {
		_, err := other.Append(t.Context(), "t", Opened{60})
		assert.NoError(t, err)
	}))
	assert.Equal(t, websocket.StatusServiceRestart, ask(t, url, "ann", "1", join))
	shared.rival.Store(nil)
	assert.Equal(t, "", ask(t, url, "ann", "1", join))
}
