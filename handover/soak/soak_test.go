//go:build unix

// Package soak_test deploys one release of a game server after another while clients play. The
// servers are real processes: the test binary runs itself.
package soak_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// waitLimit limits each wait, so that a hang fails the test with the servers' logs.
const waitLimit = 2 * time.Minute

// TestHandovers checks that no request fails and no move is lost in many handovers, nor in the
// attempts of broken releases between them, and that the backup continues without a new full copy.
func TestHandovers(t *testing.T) {
	random := rand.New(rand.NewPCG(long.Seed(t), 0))
	s := newSoak(t)
	s.startClients(random)
	for _, r := range plan(random, long.N(t, long.Pick(3, 20), 50), long.N(t, 1, 2)) {
		s.deploy(r)
		s.awaitProgress()
		s.checkCopies()
	}
	s.stop()

	s.checkLeaseReleased()
	s.checkCopies()
	target := backup.Dir(s.backupDir())
	checked, err := backup.Check(t.Context(), target)
	require.NoError(t, err)
	assert.Empty(t, checked.Problems)
	restored := filepath.Join(s.dir, "restored.db")
	_, err = backup.Restore(t.Context(), target, restored, backup.Moment{}, encryption.File(s.keyPath()))
	require.NoError(t, err)
	s.checkFile(restored)
	s.checkFile(filepath.Join(s.dir, databasePath))
}

// A soak is the state of the test. Only the test's goroutine calls its methods.
type soak struct {
	t   *testing.T
	dir string

	processes []*process
	serving   *process
	address   string
	leases    int  // versions of the lease that have been checked
	copies    int  // full copies in the backup
	mayCopy   bool // the latest deploy may have caused one more

	players     []*player
	spectators  []*spectator
	others      []*history // games that a broken release has started
	stopClients func()
	failures    chan error // of the clients, one each at most
}

// newSoak starts the first release on an empty directory.
func newSoak(t *testing.T) *soak {
	s := &soak{t: t, dir: t.TempDir(), copies: 1, failures: make(chan error, 100)}
	require.NoError(t, os.Mkdir(s.backupDir(), 0o700))
	require.NoError(t, os.Mkdir(filepath.Join(s.dir, filepath.Dir(databasePath)), 0o700))
	require.NoError(t, os.WriteFile(s.keyPath(), []byte("1 "+strings.Repeat("0123456789abcdef", 4)), 0o600))
	t.Cleanup(func() {
		if t.Failed() {
			for _, p := range s.processes[max(0, len(s.processes)-4):] {
				t.Logf("release %+v, %v:\n%s", p.release, p.cmd.ProcessState, p.output())
			}
			t.Logf("release %d was the last to serve:\n%s", s.serving.Number, s.serving.output())
		}
	})
	s.serving = s.launch(release{Schema: 1})
	s.await("the first release listens", func() bool {
		require.False(t, s.serving.hasExited(), "the first release has exited")
		s.address, _ = os.Readlink(filepath.Join(s.dir, addressPath))
		return s.address != ""
	})
	return s
}

func (s *soak) keyPath() string { return filepath.Join(s.dir, "keys") }

// await polls a condition, and watches the lease and the clients in the meantime.
func (s *soak) await(what string, done func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(waitLimit); ; time.Sleep(10 * time.Millisecond) {
		s.checkLease()
		s.checkClients()
		if done() {
			return
		}
		require.True(s.t, time.Now().Before(deadline), "gave up waiting until %s", what)
	}
}

func (s *soak) checkClients() {
	if len(s.failures) > 0 {
		s.t.Fatal(<-s.failures)
	}
}

// startClients starts players for both kinds, with and without keep-alive, games in which only the
// turn timer moves, and spectators.
func (s *soak) startClients(random *rand.Rand) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	s.stopClients = func() { cancel(); clients.Wait() }
	s.t.Cleanup(cancel)
	run := func(client func(context.Context) error) {
		clients.Go(func() {
			if err := client(ctx); err != nil {
				s.failures <- err
			}
		})
	}
	watch := func(id string, p *player) {
		v := &spectator{client: newClient(s.address, len(s.spectators)%2 == 0), id: id, player: p}
		v.seen.Store(&reply{})
		s.spectators = append(s.spectators, v)
		run(v.run)
	}
	for _, kind := range []string{"game", "table"} {
		for _, keepAlive := range []bool{true, false} {
			for _, length := range []int{0, 25} {
				// The connections of the slow players are idle for most of a handover.
				for _, pause := range []time.Duration{20 * time.Millisecond, 200 * time.Millisecond} {
					if length == 0 { // Each rehearsal replays an endless game from its start.
						pause += 200 * time.Millisecond
					}
					p := &player{
						client: newClient(s.address, keepAlive), name: fmt.Sprint("player-", len(s.players)),
						kind: kind, length: length, pause: pause, random: rand.New(rand.NewPCG(random.Uint64(), 0)),
					}
					s.players = append(s.players, p)
					run(p.run)
				}
			}
		}
	}
	for _, p := range s.players {
		if p.kind == "game" && p.length == 0 {
			s.await(p.name+" has moved", func() bool { return p.moves.Load() > 0 })
			watch(p.gameID(0), p)
		}
	}
	for i := range 2 {
		id := fmt.Sprint("absent-", i)
		require.NoError(s.t, newClient(s.address, false).post("/game/"+id, move{Number: 1, Card: 1, Absent: true}, &reply{}))
		watch(id, nil)
	}
	s.awaitProgress()
}

// status asks the process that is serving for its status.
func (s *soak) status() (now status) {
	require.NoError(s.t, newClient(s.address, false).post("/status", nil, &now))
	require.NotEqual(s.t, "lost", now.Lease, "the lease of release %d", now.Release)
	return now
}

// deploy starts a release, and waits until it serves or, if it is broken, until it has exited. It
// does not wait for the old process or the backup, so the next handover may overlap with them.
func (s *soak) deploy(r release) {
	t := s.t
	t.Logf("deploying %+v", r)
	p := s.launch(r)
	if r.Fault == "" {
		s.await("the release serves", func() bool {
			require.False(t, p.hasExited(), "a good release has exited")
			return s.status().Release == r.Number
		})
		s.serving = p
		return
	}
	s.await("the broken release exits", func() bool {
		exited := p.hasExited()
		require.Equal(t, s.serving.Number, s.status().Release, "the release that serves")
		return exited
	})
	require.False(t, p.cmd.ProcessState.Success(), "the broken release reports success")
	require.Regexp(t, symptoms[r.Fault], p.output())
	if slices.Contains([]fault{crashAfterOpen, crashAfterWrite, panicInStart}, r.Fault) {
		s.expectCopy()
	}
	if r.Fault == crashAfterWrite {
		s.others = append(s.others, &history{kind: "game", id: crashedGame(r), cards: []int{1}, last: reply{Seq: 1, Moves: 1, Sum: 1}})
	}
}

// awaitProgress waits until every player has moved again, and every stream has caught up with the
// serving release and shown a further move. For an absent player, that move is the turn timer's.
func (s *soak) awaitProgress() {
	var moves []int64
	for _, p := range s.players {
		moves = append(moves, p.moves.Load())
	}
	for _, v := range s.spectators {
		s.await("the stream of "+v.id+" reconnects", func() bool { return v.seen.Load().Release == s.serving.Number })
	}
	var shown []int
	for _, v := range s.spectators {
		n := v.seen.Load().Moves
		if v.player != nil {
			n = max(n, int(v.player.moves.Load()))
		}
		shown = append(shown, n)
	}
	for i, v := range s.spectators {
		s.await("the stream of "+v.id+" catches up", func() bool { return v.seen.Load().Moves > shown[i] })
	}
	for i, p := range s.players {
		s.await(p.name+" moves", func() bool { return p.moves.Load() > moves[i] })
	}
}

// stop ends the clients and the last server, and checks that every good release has exited cleanly.
func (s *soak) stop() {
	t := s.t
	s.await("the last release holds the lease", func() bool { return s.status().Lease == "held" })
	s.stopClients()
	for _, p := range s.processes {
		if p != s.serving {
			s.await(fmt.Sprint("release ", p.Number, " exits"), p.hasExited)
		}
	}
	s.checkClients()
	require.NoError(t, s.serving.cmd.Process.Signal(syscall.SIGTERM))
	select {
	case <-s.serving.exited:
	case <-time.After(waitLimit):
		t.Fatal("the last release ignores SIGTERM")
	}
	for _, p := range s.processes {
		if p.Fault == "" {
			assert.True(t, p.cmd.ProcessState.Success(), "release %d: %v\n%s", p.Number, p.cmd.ProcessState, p.output())
			unexpected := strings.ReplaceAll(p.output(), "ERROR handover: the new process failed", "")
			assert.NotContains(t, unexpected, " ERROR ", "release %d", p.Number)
		}
	}
	left, err := os.ReadDir(filepath.Join(s.dir, filepath.Dir(databasePath)))
	require.NoError(t, err)
	for _, e := range left {
		assert.Contains(t, []string{"games.db", "games.db.lease"}, e.Name(), "left next to the database")
	}
}

// checkFile checks that a database is encrypted, contains exactly the acknowledged moves of the
// players and at least the timers' moves that were shown, and passes Verify.
func (s *soak) checkFile(path string) {
	t, ctx := s.t, s.t.Context()
	_, err := savepoint.Open(path, &savepoint.Options{ReadOnly: true})
	require.ErrorIs(t, err, savepoint.ErrKey)
	db, err := savepoint.Open(path, &savepoint.Options{ReadOnly: true, Encryption: encryption.File(s.keyPath())})
	require.NoError(t, err)
	defer db.Close()
	running = s.serving.release
	stored, err := registerKinds(db)
	require.NoError(t, err)

	histories := s.others
	for _, p := range s.players {
		histories = append(histories, p.games...)
	}
	for _, v := range s.spectators {
		if v.player == nil {
			now, err := stored.games.Load(ctx, v.id)
			require.NoError(t, err)
			n := now.Value.Moves
			require.GreaterOrEqual(t, n, v.seen.Load().Moves, "%s in %s", v.id, path)
			histories = append(histories, &history{"game", v.id, slices.Repeat([]int{1}, n), reply{Seq: now.Seq, Moves: n, Sum: n}})
		}
	}
	moves := 0
	for _, h := range histories {
		var got reply
		verify := stored.games.Verify
		if h.kind == "game" {
			now, err := stored.games.Load(ctx, h.id)
			require.NoError(t, err)
			got = newReply(now.Seq, now.Value.Moves, now.Value.Total)
			var cards []int
			for r, err := range stored.games.Events(ctx, h.id, savepoint.EventRange{}) {
				require.NoError(t, err)
				if m, ok := r.Event.(move); ok {
					cards = append(cards, m.Card)
				}
			}
			require.Equal(t, h.cards, cards, "%s in %s", h.id, path)
		} else {
			now, err := stored.tables.Load(ctx, h.id)
			require.NoError(t, err)
			got, verify = newReply(now.Seq, now.Value.Moves, now.Value.Total), stored.tables.Machines().Verify
		}
		require.Equal(t, reply{running.Number, running.Schema, h.last.Seq, h.last.Moves, h.last.Sum}, got, "%s in %s", h.id, path)
		found, err := verify(ctx, h.id)
		require.NoError(t, err)
		require.Empty(t, found.Divergences, "%s: %v", path, found)
		moves += got.Moves
	}
	t.Logf("%s contains %d moves in %d games", filepath.Base(path), moves, len(histories))
}
