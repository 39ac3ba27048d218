package main

import (
	"context"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// childEnv makes the test binary run as the cluster command.
const childEnv = "CLUSTER_CHILD"

func TestMain(m *testing.M) {
	if os.Getenv(childEnv) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// lease is short to keep the test fast.
const lease = 2 * time.Second

// TestCluster_Kill runs many players on two servers, and kills first one server, then the other.
// The remaining server takes over all games. In the end, the games must contain exactly the
// acknowledged moves, each once.
func TestCluster_Kill(t *testing.T) {
	url := database(t)
	db, err := pgxpool.New(t.Context(), url)
	require.NoError(t, err)
	t.Cleanup(db.Close)
	front := httptest.NewServer(gateway(db))
	defer front.Close()

	servers := []*exec.Cmd{start(t, url), start(t, url)}
	awaitOwners(t, db, 2)
	crowd := enter(t, strings.TrimPrefix(front.URL, "http://"), long.N(t, 20, 100))
	for i, victim := range servers {
		crowd.awaitMoves(t, 3)
		require.NoError(t, victim.Process.Kill())
		require.Error(t, victim.Wait())
		crowd.awaitMoves(t, 3)
		servers[i] = start(t, url)
		awaitOwners(t, db, 2)
	}
	crowd.awaitMoves(t, 3)
	crowd.leave()
	for _, s := range servers {
		require.NoError(t, s.Process.Signal(syscall.SIGTERM))
	}
	for _, s := range servers {
		require.NoError(t, s.Wait())
	}
	awaitOwners(t, db, 0)
	for n := range shards {
		crowd.verify(t, url, schema(n))
	}
	require.Empty(t, crowd.made, "games that are not stored")
	t.Logf("%d players; the longest wait for a move was %v, with a lease of %v", len(crowd.players), crowd.longest, lease)
}

// start starts a server in its own process.
func start(t *testing.T, url string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(os.Args[0], "server", "-db", url, "-addr", "127.0.0.1:0", "-lease", lease.String())
	cmd.Env = append(os.Environ(), childEnv+"=1")
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return cmd
}

// awaitOwners waits until each server owns an equal share of the shards or, if servers is 0, until
// no shard has an owner.
func awaitOwners(t *testing.T, db *pgxpool.Pool, servers int) {
	t.Helper()
	require.Eventually(t, func() bool {
		owners := map[string]int{}
		for n := range shards {
			owner, until, err := postgres.OwnerOf(t.Context(), db, schema(n))
			if err != nil || (owner != "" && time.Now().After(until)) {
				return false
			}
			owners[owner]++
		}
		for owner, n := range owners {
			if (owner == "") != (servers == 0) || n != shards/max(servers, 1) {
				return false
			}
		}
		return true
	}, time.Minute, 20*time.Millisecond)
}

// players contains all players, and the moves that were acknowledged to them.
type players struct {
	players []*player
	stop    context.CancelFunc
	left    sync.WaitGroup

	mu      sync.Mutex
	made    map[string][]Move // by game
	moves   map[string]int    // by player
	longest time.Duration
}

// enter starts n players, who play until leave is called.
func enter(t *testing.T, gateway string, n int) *players {
	ctx, stop := context.WithCancel(t.Context())
	all := &players{stop: stop, made: map[string][]Move{}, moves: map[string]int{}}
	for i := range n {
		p := &player{gateway: gateway, name: fmt.Sprint("player-", i+1), think: 50 * time.Millisecond}
		p.acked = func(m Move, took time.Duration) {
			all.mu.Lock()
			defer all.mu.Unlock()
			all.made[p.game] = append(all.made[p.game], m)
			all.moves[p.name]++
			all.longest = max(all.longest, took)
		}
		all.players = append(all.players, p)
		all.left.Go(func() { assert.NoError(t, p.play(ctx)) })
	}
	return all
}

func (all *players) leave() {
	all.stop()
	all.left.Wait()
}

// awaitMoves waits until each player has made n more moves.
func (all *players) awaitMoves(t *testing.T, n int) {
	t.Helper()
	all.mu.Lock()
	before := maps.Clone(all.moves)
	all.mu.Unlock()
	require.Eventually(t, func() bool {
		all.mu.Lock()
		defer all.mu.Unlock()
		return !slices.ContainsFunc(all.players, func(p *player) bool { return all.moves[p.name] < before[p.name]+n })
	}, time.Minute, 20*time.Millisecond)
}

// record is a player's move in its stored form.
type record struct {
	seq   uint64
	event savepoint.Event[game.Game]
}

func recordOf(t *testing.T, m Move) record {
	e, err := m.event()
	require.NoError(t, err)
	return record{m.Seq + 1, stored.Event(e)}
}

// verify compares the games of a shard with what was acknowledged, and removes them from made.
func (all *players) verify(t *testing.T, url, shard string) {
	t.Helper()
	e, err := postgres.Open(t.Context(), url, postgres.Options{Shard: shard, Wait: -1})
	require.NoError(t, err)
	db, err := savepoint.Open(shard, &savepoint.Options{Engine: e})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	games, err := savepoint.Register(db, stored.Kind())
	require.NoError(t, err)
	for head, err := range games.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		rep, err := games.Verify(t.Context(), head.ID)
		require.NoError(t, err)
		require.Empty(t, rep.Divergences)
		var want, have []record
		for _, m := range all.made[head.ID] {
			want = append(want, recordOf(t, m))
		}
		for rec, err := range games.Events(t.Context(), head.ID, savepoint.EventRange{}) {
			require.NoError(t, err)
			if rec.Actor == head.ID && rec.Name != "joined" {
				have = append(have, record{rec.Seq, rec.Event})
			}
		}
		for _, p := range all.players {
			if p.game == head.ID && p.move != nil && len(have) > len(want) { // stored, but the player left before the response
				want = append(want, recordOf(t, *p.move))
			}
		}
		require.Equal(t, want, have, head.ID)
		delete(all.made, head.ID)
	}
}
