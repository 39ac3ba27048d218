//go:build unix

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket/wsjson"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// TestDeploy lets bots play through kills, handovers and rollbacks across a major version.
func TestDeploy(t *testing.T) {
	t.Parallel()
	dir, addr := t.TempDir(), freeAddress(t)
	out, err := exec.Command("sh", "testdata/releases.sh", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	run := func(release string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, filepath.Join(dir, release), args...)
		cmd.Dir, cmd.Env = dir, []string{"ADDR=" + addr}
		cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { cmd.Wait() })
		return cmd
	}
	server := run("dice-v1")

	var bots []*bot
	var playing sync.WaitGroup
	t.Cleanup(playing.Wait)
	for range 3 {
		table := openTable(t, "http://"+addr)
		for _, name := range []string{"ann", "bob", "eve", "kim", spectator} {
			b := &bot{table: table, name: name, acknowledged: map[string]bool{}}
			bots = append(bots, b)
			playing.Go(func() { b.play(ctx, t, "http://"+addr) })
		}
	}
	play := func() {
		for _, b := range bots {
			b.goal.Store(b.turn.Load() + 3*players)
		}
		require.Eventually(t, func() bool {
			return !slices.ContainsFunc(bots, func(b *bot) bool { return b.turn.Load() < b.goal.Load() })
		}, patience, time.Millisecond, "the games have stalled")
	}
	kill := func() {
		require.NoError(t, server.Process.Kill())
		require.ErrorContains(t, server.Wait(), "killed")
	}
	crash := func(release string) {
		kill()
		server = run(release)
		play()
	}
	deploy := func(release string) {
		old := server
		server = run(release)
		require.NoError(t, old.Wait())
		play()
	}

	play()
	for range 2 {
		crash("dice-v1")
		deploy("dice-v1")
		deploy("dice-v2")
		crash("dice-v2")
		require.Error(t, run("dice-v1").Wait(), "version 1 cannot take over before the rollback")
		play()
		require.NoError(t, run("dice-v1", "rollback", "dice.db", "-yes").Wait())
		play()
		deploy("dice-v1")
	}
	repaired := openTable(t, "http://"+addr)
	repair(ctx, t, filepath.Join(dir, "dice.db"), "http://"+addr, repaired)
	for _, b := range bots {
		b.goal.Store(finish)
	}
	playing.Wait()
	kill()

	// A third version, with the types of the first, can read the records of both releases.
	db, err := savepoint.Open(filepath.Join(dir, "dice.db"), nil)
	require.NoError(t, err)
	defer db.Close()
	k := kind(db)
	k.Version = savepoint.V(3, 0, 0)
	k.Migrations = []savepoint.Migration{renaming(savepoint.V(1, 1, 0), "Seats", "Chairs"), renaming(savepoint.V(2, 0, 0), "Chairs", "Seats")}
	games, err := savepoint.Register(db, k)
	require.NoError(t, err)
	for table := range slices.Chunk(bots, players+1) {
		audit(t, games, table)
	}
	s, err := games.Load(ctx, repaired)
	require.NoError(t, err)
	assert.Equal(t, 90, s.Value.Seconds, "the repair has survived the kill")
}

// repair changes a table with the stock command, and waits until a connected client sees that.
func repair(ctx context.Context, t *testing.T, path, server, id string) {
	conn, err := dial(ctx, server+"/tables/"+id, spectator)
	require.NoError(t, err)
	defer conn.CloseNow()
	await := func(seconds int) {
		for m := (struct{ View Table }{}); m.View.Seconds != seconds; {
			require.NoError(t, wsjson.Read(ctx, conn, &m))
		}
	}
	set := func(assignment string) int {
		return cli.Run(ctx, []string{"set", path, id, assignment, "-yes"}, nil, t.Output(), t.Output())
	}
	await(3600)
	require.NotZero(t, set("Next=7"))
	require.Zero(t, set("Seconds=90"))
	await(90)
}

// audit compares what the bots of one table were told with the stored history.
func audit(t *testing.T, games *savepoint.Store[Game], bots []*bot) {
	var history []Game
	stored, acknowledged, versions := map[string]int{}, map[string]int{}, map[savepoint.Version]int{}
	for r, err := range games.Events(t.Context(), bots[0].table, savepoint.EventRange{}) {
		require.NoError(t, err)
		if strings.HasPrefix(r.Name, "_") {
			continue // a migration
		}
		s, err := games.At(t.Context(), r.ID, savepoint.AtSeq(r.Seq))
		require.NoError(t, err)
		history = append(history, s.Value)
		if r.Name != "opened" {
			stored[r.Key]++
			versions[r.Version]++
		}
	}
	views := 0
	for _, b := range bots {
		for key := range b.acknowledged {
			acknowledged[playerOf(&http.Request{Header: cookie(b.name)})+"/"+key] = 1
		}
		latest := 0
		for _, view := range b.views {
			var table Table
			require.NoError(t, json.Unmarshal(view, &table))
			at := len(table.Cups) + table.Turn // Each move adds one to this sum.
			require.GreaterOrEqual(t, at, latest, "an older view followed a newer one")
			require.JSONEq(t, visible(history[at], b.name), string(view))
			latest = at
			views++
		}
		assert.Equal(t, "over", history[latest].Phase)
	}
	assert.Equal(t, acknowledged, stored)
	assert.Len(t, versions, 2)
	t.Logf("checked %d moves and %d views", len(stored), views)
}

// visible returns everything that a bot may know. It uses neither see nor Table, which it checks.
func visible(g Game, name string) string {
	you, cups := -1, []any{}
	for i, s := range g.Seats {
		dice := make([]int, len(s.Dice))
		if s.Name == name {
			you, dice = i, append([]int{}, s.Dice...)
		}
		cups = append(cups, map[string]any{"Name": s.Name, "Dice": dice})
	}
	data, _ := json.Marshal(map[string]any{
		"Phase": g.Phase, "Seconds": g.Seconds, "Turn": g.Turn, "Next": g.Next, "Bidder": g.Bidder,
		"Bid": g.Bid, "Last": g.Last, "You": you, "Cups": cups,
	})
	return string(data)
}

func openTable(t *testing.T, server string) (id string) {
	require.Eventually(t, func() bool {
		if resp, err := http.PostForm(server+"/tables", url.Values{"seconds": {"3600"}}); err == nil {
			resp.Body.Close()
			id = resp.Request.URL.Query().Get("table")
		}
		return id != ""
	}, patience, 10*time.Millisecond)
	return id
}

// freeAddress chooses a port below the ephemeral range, so that it stays free between two servers.
func freeAddress(t *testing.T) string {
	for i := 0; ; i++ {
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", 30000+(os.Getpid()+i)%2000))
		if err == nil {
			defer l.Close()
			return l.Addr().String()
		}
		require.Less(t, i, 100, err)
	}
}
