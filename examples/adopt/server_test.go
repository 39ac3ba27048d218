package main

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
)

// A process is the built server, which can be killed and started again on the same file.
type process struct {
	t           *testing.T
	binary, dir string
	cmd         *exec.Cmd
	url         string
}

func build(t *testing.T) *process {
	p := &process{t: t, binary: filepath.Join(t.TempDir(), "adopt.exe"), dir: t.TempDir()}
	out, err := exec.Command("go", "build", "-o", p.binary, ".").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return p
}

func (p *process) start(turnTime string) {
	cmd := exec.Command(p.binary, "-http", "127.0.0.1:0", "-turn", turnTime)
	cmd.Dir, cmd.Stderr = p.dir, os.Stderr
	out, err := cmd.StdoutPipe()
	require.NoError(p.t, err)
	require.NoError(p.t, cmd.Start())
	p.t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(p.t, err)
	p.cmd, p.url = cmd, strings.TrimSpace(line)
}

// kill sends SIGKILL and waits for the process to end.
func (p *process) kill() {
	assert.NoError(p.t, p.cmd.Process.Kill())
	p.cmd.Wait()
}

// A client is a player who remembers the last view that the server sent.
type client struct {
	table, name string
	conn        *websocket.Conn
	seen        view
}

// newClients creates a table and returns two players who have not joined it yet.
func newClients(t *testing.T, url string) []*client {
	resp, err := http.Post(url+"/tables", "", nil)
	require.NoError(t, err)
	defer resp.Body.Close()
	id, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, resp.StatusCode, "%s", id)
	return []*client{{table: string(id), name: "ann"}, {table: string(id), name: "bob"}}
}

// join joins or rejoins the table, and reads the first view.
func (c *client) join(t *testing.T, url string) (err error) {
	conn, _, err := websocket.Dial(t.Context(), url+"/tables/"+c.table, nil)
	require.NoError(t, err)
	t.Cleanup(func() { conn.CloseNow() })
	c.conn = conn
	require.NoError(t, c.send(request{Name: c.name, Token: "the secret token of " + c.name}))
	return c.read()
}

func (c *client) send(r request) error { return wsjson.Write(context.Background(), c.conn, r) }

func (c *client) read() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	var v view
	err := wsjson.Read(ctx, c.conn, &v)
	if err == nil {
		c.seen = v
	}
	return err
}

func (c *client) hasTurn() bool {
	for _, s := range c.seen.Seats {
		if s.You && s.Turn {
			return c.seen.Phase == playing
		}
	}
	return false
}

// play holds at 20 until the game ends or the connection breaks. It calls moved for each new move.
func (c *client) play(moved func()) {
	for c.seen.Phase != finished {
		if c.hasTurn() {
			action := "roll"
			if c.seen.Pot >= 20 {
				action = "hold"
			}
			if c.send(request{Action: action}) != nil {
				return
			}
		}
		for n := len(c.seen.Moves); len(c.seen.Moves) == n; {
			if c.read() != nil {
				return
			}
		}
		moved()
	}
}

// TestKill kills the server during concurrent games, each time just as a client receives a move.
// After each restart:
//
//  1. Every player can rejoin by token.
//  2. Every move that a client has seen is there, also in finished games.
//  3. The scores and the pot agree with the moves.
func TestKill(t *testing.T) {
	const rounds, tables, movesPerRound = 12, 8, 200
	server := build(t)
	var clients []*client
	rejoin := func() (inPlay []*client) {
		for _, c := range clients {
			before := c.seen.Moves
			require.NoError(t, c.join(t, server.url))
			require.GreaterOrEqual(t, len(c.seen.Moves), len(before), "%s saw a move that is lost", c.name)
			scores, pot := map[string]int{}, 0
			for i, m := range c.seen.Moves {
				if i < len(before) {
					require.Equal(t, before[i], m)
				}
				switch {
				case m.Action == "hold":
					scores[m.Player], pot = scores[m.Player]+pot, 0
				case m.Points == 1:
					pot = 0
				default:
					pot += m.Points
				}
			}
			require.Equal(t, pot, c.seen.Pot)
			require.Len(t, c.seen.Seats, 2)
			for _, s := range c.seen.Seats {
				require.Equal(t, scores[s.Name], s.Score)
				require.Equal(t, s.Name == c.name, s.You)
			}
			if c.seen.Phase == playing {
				inPlay = append(inPlay, c)
			}
		}
		return inPlay
	}

	for range rounds {
		server.start("1h")
		inPlay := rejoin()
		for len(inPlay) < 2*tables {
			pair := newClients(t, server.url)
			require.NoError(t, pair[0].join(t, server.url))
			require.NoError(t, pair[1].join(t, server.url))
			require.NoError(t, pair[0].read())
			clients, inPlay = append(clients, pair...), append(inPlay, pair...)
		}
		var wg sync.WaitGroup
		var seen atomic.Int32
		for _, c := range inPlay {
			wg.Go(func() {
				c.play(func() {
					if seen.Add(1) == movesPerRound {
						server.kill()
					}
				})
			})
		}
		wg.Wait()
		if seen.Load() < movesPerRound { // All games were about to end.
			server.kill()
		}
		for _, c := range clients {
			require.Empty(t, c.seen.Error)
			c.conn.CloseNow()
		}
	}
	server.start("1h")
	assert.Less(t, len(rejoin()), len(clients), "no game was finished")
}

func TestKill_Deadline(t *testing.T) {
	server := build(t)
	server.start("2s")
	pair := newClients(t, server.url)
	bob := pair[1]
	require.NoError(t, pair[0].join(t, server.url))
	require.NoError(t, bob.join(t, server.url))
	server.kill()
	require.Empty(t, bob.seen.Moves)
	hadTurn := bob.hasTurn()

	server.start("1h")
	require.NoError(t, bob.join(t, server.url))
	assert.False(t, bob.seen.Seats[0].Online, "ann has not rejoined")
	for len(bob.seen.Moves) == 0 {
		require.NoError(t, bob.read())
	}
	assert.Equal(t, "timeout", bob.seen.Moves[0].Action)
	assert.Equal(t, hadTurn, bob.seen.Moves[0].Player == "bob")
}

// TestKill_Commands runs the commands of the guide on the file that a killed server leaves.
func TestKill_Commands(t *testing.T) {
	server := build(t)
	server.start("1h")
	pair := newClients(t, server.url)
	require.NoError(t, pair[0].join(t, server.url))
	require.NoError(t, pair[1].join(t, server.url))
	server.kill()

	command := filepath.Join(t.TempDir(), "savepoint.exe")
	out, err := exec.Command("go", "build", "-C", "../..", "-o", command, "./cmd/savepoint").CombinedOutput()
	require.NoError(t, err, "%s", out)
	guide, err := os.ReadFile("../../docs/ADOPTING.md")
	require.NoError(t, err)
	for line, want := range map[string]string{
		"ls games.db":            pair[0].table,
		"log games.db ID":        "players",
		"show games.db ID -at 2": `"name": "ann"`,
	} {
		assert.Contains(t, string(guide), "savepoint "+line)
		cmd := exec.Command(command, strings.Fields(strings.Replace(line, "ID", pair[0].table, 1))...)
		cmd.Dir = server.dir
		out, err := cmd.CombinedOutput()
		assert.NoError(t, err, line)
		assert.Contains(t, string(out), want, line)
	}
}

// A fillingDisk rejects writes while full is set.
type fillingDisk struct {
	full     atomic.Bool
	rejected atomic.Int32 // commits
}

func (d *fillingDisk) commit(c faulty.Commit) error {
	if !d.full.Load() {
		return c.Run()
	}
	d.rejected.Add(1)
	for i := range c.Out {
		c.Out[i] = engine.Result{Err: engine.ErrDiskFull}
	}
	return nil
}

func serve(t *testing.T, turnTime time.Duration) (url string, s *Server, disk *fillingDisk) {
	disk = new(fillingDisk)
	db, err := savepoint.Open("test", &savepoint.Options{Engine: faulty.New(faulty.Fault{Commit: disk.commit})})
	require.NoError(t, err)
	t.Cleanup(func() {
		if err := db.Close(); disk.rejected.Load() == 0 { // It repeats the error of a failed save.
			assert.NoError(t, err)
		}
	})
	s = &Server{turnTime: turnTime}
	store, err := keep.Register(db, s.kind())
	require.NoError(t, err)
	s.resume(store, nil)
	server := httptest.NewServer(s.handler())
	t.Cleanup(server.Close)
	return server.URL, s, disk
}

func TestFullDisk(t *testing.T) {
	url, s, disk := serve(t, time.Hour)
	pair := newClients(t, url)
	require.NoError(t, pair[0].join(t, url))
	require.NoError(t, pair[1].join(t, url))
	require.NoError(t, pair[0].read())
	mover := pair[0]
	if !mover.hasTurn() {
		mover = pair[1]
	}

	// Neither player sees the roll while its save fails and is retried.
	disk.full.Store(true)
	require.NoError(t, mover.send(request{Action: "roll"}))
	reads := make(chan error, len(pair))
	for _, c := range pair {
		go func() { reads <- c.read() }()
	}
	require.Eventually(t, func() bool { return disk.rejected.Load() >= 2 }, time.Minute, time.Millisecond)
	resp, err := http.Post(url+"/tables", "", nil)
	require.NoError(t, err)
	resp.Body.Close()
	assert.Equal(t, http.StatusServiceUnavailable, resp.StatusCode)
	require.Empty(t, reads)

	// Both keep their connections, and see it once it is stored.
	disk.full.Store(false)
	require.NoError(t, <-reads)
	require.NoError(t, <-reads)
	stored, err := s.store.Load(t.Context(), mover.table)
	require.NoError(t, err)
	require.Len(t, stored.Value.moves, 1)
	for _, c := range pair {
		assert.Equal(t, stored.Value.moves, c.seen.Moves)
	}
}

func TestRejected(t *testing.T) {
	url, _, _ := serve(t, time.Hour)
	pair := newClients(t, url)
	join := func(table, name string) error { return (&client{table: table, name: name}).join(t, url) }
	assert.ErrorContains(t, join("unknown", "ann"), errNoTable.Error())
	assert.ErrorContains(t, join(strings.Repeat("x", 400), "ann"), errNoTable.Error())
	assert.ErrorContains(t, join(pair[0].table, ""), "1 to 30 characters")
	require.NoError(t, pair[0].join(t, url))
	require.NoError(t, pair[1].join(t, url))
	require.NoError(t, pair[0].read())
	assert.ErrorContains(t, join(pair[0].table, "carol"), "no free seat")

	for _, c := range pair {
		want := "not your turn"
		if c.hasTurn() {
			want = "once you have rolled"
		}
		require.NoError(t, c.send(request{Action: "hold"}))
		require.NoError(t, c.read())
		assert.Contains(t, c.seen.Error, want)
	}
}

func TestAbandoned(t *testing.T) {
	url, s, _ := serve(t, time.Millisecond)
	pair := newClients(t, url)
	require.NoError(t, pair[0].join(t, url))
	require.NoError(t, pair[1].join(t, url))
	for pair[1].seen.Phase != abandoned {
		require.NoError(t, pair[1].read())
	}
	assert.Len(t, pair[1].seen.Moves, maxTimeouts)

	// The table leaves memory, and its players can still look at it.
	require.Eventually(t, func() bool {
		_, ok := s.tables.Load(pair[0].table)
		return !ok
	}, time.Minute, time.Millisecond)
	require.NoError(t, pair[0].join(t, url))
	assert.Equal(t, pair[1].seen.Moves, pair[0].seen.Moves)
}

// TestRepair corrects a score with the command while two players are connected.
func TestRepair(t *testing.T) {
	server := build(t)
	server.start("1h")
	pair := newClients(t, server.url)
	require.NoError(t, pair[0].join(t, server.url))
	require.NoError(t, pair[1].join(t, server.url))
	bob := pair[1]
	run := func(command string, args ...string) string {
		var out strings.Builder
		args = append([]string{command, filepath.Join(server.dir, "games.db"), bob.table}, args...)
		require.Zero(t, cli.Run(t.Context(), args, strings.NewReader(""), &out, &out), &out)
		return out.String()
	}
	run("set", "players[1].score=14", "-because", "ticket 4711", "-yes")
	for bob.seen.Seats[1].Score != 14 {
		require.NoError(t, bob.read())
	}
	history := run("log", "-wide")
	assert.Regexp(t, "bob.*join", history)
	assert.Contains(t, history, "players[1].score: 0 → 14")

	server.kill()
	server.start("1h")
	require.NoError(t, bob.join(t, server.url))
	assert.Equal(t, 14, bob.seen.Seats[1].Score)
}
