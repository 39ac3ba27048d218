//go:build linux

package faulttest

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
)

var recorded = flag.String("recorded", "postgres-owner,etcd-shared", "set Kind.Recorded in these `runs`")

const (
	serverVariable = "SAVEPOINT_FAULTTEST_SERVER" // a config in JSON, which makes this binary a server
	poll           = 200 * time.Millisecond
)

func TestMain(m *testing.M) {
	if text := os.Getenv(serverVariable); text != "" {
		var c config
		if err := json.Unmarshal([]byte(text), &c); err != nil {
			log.Fatal(err)
		}
		serve(c)
	}
	m.Run()
}

// TestFaults runs each engine in each mode. The runs mostly wait, so they are concurrent regardless
// of the flag -parallel.
func TestFaults(t *testing.T) {
	var wg sync.WaitGroup
	for engine, start := range map[string]func(*run) store{"postgres": startPostgres, "etcd": startEtcd} {
		for _, mode := range []string{"owner", "shared"} {
			wg.Go(func() {
				t.Run(engine+"-"+mode, func(t *testing.T) {
					r := &run{T: t, engine: engine, shared: mode == "shared"}
					r.recorded = slices.Contains(strings.Split(*recorded, ","), engine+"-"+mode)
					r.setUp(start)
					r.test(long.Seed(t))
				})
			})
		}
	}
	wg.Wait()
	if long.Quick() {
		t.Run("long", func(t *testing.T) {
			t.Skip("long and repeated faults of servers, and connections that stay silent (make long runs them)")
		})
	}
}

// A run is one store with three servers and their players.
type run struct {
	*testing.T
	ctx      context.Context
	abort    context.CancelCauseFunc
	engine   string
	shared   bool
	recorded bool
	logs     string // the directory with the output of all processes
	store    store
	servers  []*server

	clock, sent atomic.Int64
	finishing   atomic.Bool

	mu      sync.Mutex
	history history
}

// A fault hits a server that has the shard open. It calls wait while the server is impaired, which
// returns only after a move was stored in each game.
type fault struct {
	name   string
	quick  bool // part of the quick run
	inject func(r *run, s *server, wait func())
}

var faults = []fault{
	{"kill", true, func(r *run, s *server, wait func()) {
		s.kill()
		wait()
		r.start(s)
	}},
	{"pause", true, func(r *run, s *server, wait func()) {
		require.NoError(r, s.process.Signal(syscall.SIGSTOP))
		wait()
		require.NoError(r, s.process.Signal(syscall.SIGCONT))
	}},
	{"silence", true, func(_ *run, s *server, wait func()) {
		s.network.hold(true, true)
		wait()
		s.network.hold(false, false)
	}},
	{"lost replies", true, func(r *run, s *server, wait func()) {
		s.network.hold(false, true)
		r.sleep(time.Second)
		s.network.each((*link).close)
		s.network.hold(false, false)
		wait()
	}},
	{"stranded connections", false, func(_ *run, s *server, wait func()) {
		s.network.each(func(k *link) { k.stranded.Store(true) })
		wait()
	}},
	{"failover", true, func(r *run, _ *server, wait func()) {
		r.store.failover()
		wait()
	}},
}

// memberFaults are for a store with store.pause.
var memberFaults = []fault{
	{"paused follower", true, func(r *run, _ *server, wait func()) {
		defer r.store.pause(false)()
		wait()
	}},
	{"paused leader", false, func(r *run, _ *server, wait func()) {
		defer r.store.pause(true)()
		wait()
	}},
}

func (r *run) setUp(start func(*run) store) {
	r.ctx, r.abort = context.WithCancelCause(long.Context(r.T))
	var err error
	r.logs, err = os.MkdirTemp("", "savepoint-faults-")
	require.NoError(r, err)
	r.Cleanup(func() {
		if r.Failed() {
			r.Log("the logs of all processes are in", r.logs)
		} else {
			os.RemoveAll(r.logs)
		}
	})
	r.store = start(r)
	for len(r.servers) < 3 {
		r.addServer()
	}
}

func (r *run) test(seed uint64) {
	r.Log("seed", seed, "recorded", r.recorded)
	r.progress()
	var players sync.WaitGroup
	for i := range uint64(2) {
		players.Go(func() { r.play(rand.New(rand.NewPCG(seed, i+1))) })
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	faults := faults
	if r.store.pause != nil {
		faults = slices.Concat(faults, memberFaults)
	}
	for range long.N(r.T, 1, 3) {
		for n, i := range rng.Perm(len(faults)) {
			if faults[i].quick || !long.Quick() {
				r.inject(faults[i], rng, n == 0 && !long.Quick())
			}
		}
	}
	r.finishing.Store(true)
	players.Wait()
	r.awaitQuiet()
	for _, s := range r.servers {
		s.kill()
	}
	r.verify()
}

// inject causes one fault. A lasting one outlives Timeout, and continues until the timers and the
// projection have caught up in spite of it.
func (r *run) inject(f fault, rng *rand.Rand, lasting bool) {
	r.sleep(long.Pick(poll, 2*time.Second))
	open := r.awaitOpen()
	s := open[rng.Int()%len(open)]
	r.Logf("%s %s during writes of %s", time.Now().Format(time.TimeOnly), f.name, s.name)
	// Servers are mostly idle, so the fault is aimed at a burst of writes.
	var keyed []request
	for i, op := range []op{opMove, opOnce, opTrade} {
		q := r.newMove(gameIDs[i])
		q.Op, q.Other, q.Move.Timer = op, gameIDs[0], true
		r.attempt(s, q, nil)
		if op != opOnce {
			keyed = append(keyed, q)
		}
	}
	r.sleep(time.Duration(rng.Int64N(int64(5 * time.Millisecond))))
	f.inject(r, s, func() {
		if lasting {
			r.sleep(timeout)
			r.catchUp()
		}
		r.progress()
		// If s answers these from memory, it is now out of date.
		r.attempt(s, request{Op: opLoad, Game: gameIDs[1]}, nil)
		r.attempt(s, request{Op: opList, Label: labelAt(0)}, nil)
		r.sleep(poll)
	})
	r.race(keyed...)
}

func (r *run) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
	}
}

// await polls until ok returns true. Its only time limit is the test binary's.
func (r *run) await(what string, ok func() bool) {
	r.Helper()
	for ; ; r.sleep(poll) {
		done := ok()
		if r.ctx.Err() != nil {
			r.Fatalf("%s while waiting for %s: %v", time.Now().Format(time.TimeOnly), what, context.Cause(r.ctx))
		}
		if done {
			return
		}
	}
}

func (r *run) awaitOpen() (open []*server) {
	r.await("a server to open the shard, and former owners to stop", func() bool {
		open = r.serversThat(func(s *server) bool { return s.open })
		return len(open) == 1 || (r.shared && len(open) > 0)
	})
	return open
}

// progress stores a move in each game.
func (r *run) progress() {
	var moves []request
	for _, id := range gameIDs {
		moves = append(moves, r.newMove(id))
	}
	r.race(moves...)
	require.NoError(r, context.Cause(r.ctx), "while waiting for a move in each game")
}

// catchUp waits until the timers that are set have fired, and the projection has read their moves.
// It returns the games as of then.
func (r *run) catchUp() map[string]prefix {
	for _, id := range gameIDs {
		load := request{Op: opLoad, Game: id}
		set := r.send(load).Seen.Timers
		r.await("the timers of game "+id, func() bool {
			return len(set) == 0 || !slices.ContainsFunc(r.send(load).Seen.Timers, func(t timer) bool { return t.Move == set[len(set)-1].Move })
		})
	}
	games := r.send(request{Op: opList}).Games
	r.await("the projection", func() bool {
		got := r.send(request{Op: opTotals}).Games
		for id, want := range games {
			if got[id].N < want.N {
				return false
			}
		}
		return true
	})
	return games
}

// awaitQuiet waits until everything has recovered, without restarting any server.
func (r *run) awaitQuiet() {
	answered := func() bool { return len(r.serversThat(func(s *server) bool { return s.pending > 0 })) == 0 }
	r.await("all calls to return", answered)
	r.progress() // after these moves, no write that is in doubt can still be stored
	games := r.catchUp()
	r.await("all watchers to reach the last move", func() bool {
		current := r.serversThat(func(s *server) bool {
			return s.open && !slices.ContainsFunc(gameIDs, func(id string) bool { return s.views[id].N < games[id].N })
		})
		return len(current) == len(r.servers) || (!r.shared && len(current) > 0)
	})
	r.await("all calls to return", answered)
}

// read adds the store's contents to h, using a database that has cached nothing.
func (h *history) read(ctx context.Context, c config) error {
	var s shard
	defer s.close()
	if err := s.open(ctx, c, true); err != nil {
		return err
	}
	h.logs = map[string][]record{}
	for head, err := range s.games.List(ctx, savepoint.ListOptions{}) {
		if err != nil {
			return err
		}
		for r, err := range s.games.Events(ctx, head.ID, savepoint.EventRange{}) {
			if err != nil {
				return err
			}
			h.logs[head.ID] = append(h.logs[head.ID], record{r.Event.(moved), r.Time})
		}
	}
	all, err := s.loadTotals(ctx)
	h.totals = all.Games
	return err
}

func (r *run) verify() {
	h := r.history
	c := config{Engine: r.engine, Addrs: newNetwork(r.T, r.store.sockets).addrs}
	var err error
	r.await("the store's contents", func() bool {
		err = h.read(r.ctx, c)
		return !isAny(err, savepoint.ErrUnavailable)
	})
	require.NoError(r, err)
	counts := map[outcome]int{}
	for _, c := range h.calls {
		counts[c.Outcome]++
	}
	r.Logf("%d views, calls: %v", len(h.views), counts)
	if problems := h.check(); len(problems) > 0 {
		r.Fatalf("%d violations:\n%s", len(problems), strings.Join(problems[:min(len(problems), 10)], "\n"))
	}

	// The checker must reject the same history with a planted fault.
	id := gameIDs[0]
	moves := h.logs[id]
	for want, planted := range map[string][]record{
		"an acknowledged move is lost": moves[1:],
		"a move is stored twice":       slices.Concat(moves, moves[:1]),
	} {
		h.logs[id] = planted
		require.True(r, slices.ContainsFunc(h.check(), func(p string) bool { return strings.HasPrefix(p, want) }), want)
	}
}
