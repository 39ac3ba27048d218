//go:build unix

package drill

import (
	"bufio"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A server is the test's handle on a game server process.
type server struct {
	t          testing.TB
	name, path string
	cmd        *exec.Cmd
	requests   io.Writer
	replies    chan reply // closed when the process has exited and its output is read
	logFile    string

	mu     sync.Mutex
	output strings.Builder // all replies and rejections
	ledger ledger
}

// launch starts a game server, and does not wait for Open. Settings override the site's.
func (s *site) launch(name, path string, settings ...string) *server {
	t := s.t
	srv := &server{t: t, name: name, path: path, replies: make(chan reply, 1),
		cmd: s.process("server", settings, name, path), logFile: filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(srv.logFile)
	require.NoError(t, err)
	defer log.Close()
	srv.cmd.Stderr = log
	srv.requests, err = srv.cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := srv.cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, srv.cmd.Start())
	go srv.listen(stdout)
	t.Cleanup(func() {
		srv.kill()
		log := srv.log()
		assertNoCredentials(t, srv.cmd, log+srv.output.String())
		assert.NotContains(t, log, "DATA RACE")
		if t.Failed() {
			t.Logf("log of %s:\n%s", name, log)
		}
	})
	return srv
}

// start starts a game server, and waits until it has opened its database.
func (s *site) start(name, path string, settings ...string) *server {
	s.t.Helper()
	srv := s.launch(name, path, settings...)
	require.NoError(s.t, srv.opened(), name)
	return srv
}

func (s *server) listen(stdout io.Reader) {
	defer close(s.replies)
	for lines := bufio.NewReader(stdout); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			_ = s.cmd.Wait() // most servers are killed
			return
		}
		var m message
		if !assert.NoError(s.t, json.Unmarshal(line, &m)) {
			continue
		}
		s.mu.Lock()
		s.ledger.add(m)
		if m.Reply != nil || (m.Move != nil && m.Move.Err != nil) {
			s.output.Write(line)
		}
		s.mu.Unlock()
		if m.Reply != nil {
			s.replies <- *m.Reply
		}
	}
}

func (s *server) reply() reply {
	s.t.Helper()
	select {
	case r, ok := <-s.replies:
		if !ok {
			s.t.Fatalf("%s has exited: %v\n%s", s.name, s.cmd.ProcessState, s.log())
		}
		return r
	case <-time.After(waitLimit):
		s.signal(syscall.SIGQUIT) // writes the goroutines to the log
		s.wait()
		s.t.Fatalf("%s does not reply", s.name)
		return reply{}
	}
}

// opened returns the error of Open. After an error the process has exited.
func (s *server) opened() error {
	s.t.Helper()
	err := s.reply().Err.err()
	if err != nil {
		s.wait()
	}
	return err
}

// try sends a request and returns the reply, which may contain an error.
func (s *server) try(r request) reply {
	s.t.Helper()
	require.NoError(s.t, json.NewEncoder(s.requests).Encode(r), s.name)
	return s.reply()
}

// do sends a request that must succeed.
func (s *server) do(r request) reply {
	s.t.Helper()
	answer := s.try(r)
	require.NoError(s.t, answer.Err.err(), "%s: %s %s", s.name, r.Do, r.Game)
	return answer
}

// play starts four players, who make up to 100 moves a second.
func (s *server) play() { s.do(request{Do: "play", Count: 2, Pause: 40 * time.Millisecond}) }

// rest stops the players and the archiving.
func (s *server) rest() { s.do(request{Do: "rest"}) }

func (s *server) games() map[string]gameView { return s.do(request{Do: "games"}).Games }

func (s *server) status() *status { return s.do(request{Do: "status"}).Status }

// close returns the error of Close, after the process has exited.
func (s *server) close() error {
	defer s.wait()
	return s.try(request{Do: "close"}).Err.err()
}

func (s *server) signal(signal os.Signal) { require.NoError(s.t, s.cmd.Process.Signal(signal)) }

func (s *server) wait() {
	for range s.replies {
	}
}

// kill is kill -9.
func (s *server) kill() {
	_ = s.cmd.Process.Kill() // it may have exited already
	s.wait()
}

// loseDisk kills the server and removes its directory.
func (s *server) loseDisk() {
	s.kill()
	require.NoError(s.t, os.RemoveAll(filepath.Dir(s.path)))
}

func (s *server) assertNoFile() {
	s.t.Helper()
	entries, err := os.ReadDir(filepath.Dir(s.path))
	require.NoError(s.t, err)
	assert.Empty(s.t, entries, "files of %s", s.name)
}

func (s *server) log() string {
	text, err := os.ReadFile(s.logFile)
	require.NoError(s.t, err)
	return string(text)
}

// reported returns what the server has reported so far.
func (s *server) reported() ledger {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ledger // its slices are only appended to
}

// awaitMoves waits until n more moves in games of each given kind are acknowledged.
func (s *server) awaitMoves(n int, kinds ...string) {
	s.t.Helper()
	since := time.Now()
	for _, kind := range kinds {
		await(s.t, s.name+" acknowledges "+kind+" moves", func() bool {
			return len(s.reported().moves(func(m move) bool {
				return m.acknowledged() && m.Began.After(since) && kindOf(m.Game) == kind
			})) >= n
		})
	}
}

// awaitRejection waits until a move that begins after this call fails with target.
func (s *server) awaitRejection(target error) {
	s.t.Helper()
	since := time.Now()
	await(s.t, s.name+" rejects a move with "+target.Error(), func() bool {
		return len(s.reported().moves(func(m move) bool {
			return m.Err != nil && m.Err.Is(target) && m.Began.After(since)
		})) > 0
	})
}

// awaitArchived waits until the server has archived n games.
func (s *server) awaitArchived(n int) {
	s.t.Helper()
	await(s.t, s.name+" archives games", func() bool { return s.reported().archivedBefore(time.Now()) >= n })
}

// awaitStored waits until Stats claims that the backup contains everything acknowledged so far.
func (s *server) awaitStored() {
	s.t.Helper()
	now := time.Now()
	await(s.t, s.name+" has stored its moves", func() bool { return s.reported().stored.After(now) })
}

// awaitLease waits until the lease is in a state, and returns the status at that time.
func (s *server) awaitLease(state string) (last *status) {
	s.t.Helper()
	await(s.t, "the lease of "+s.name+" is "+state, func() bool {
		time.Sleep(100 * time.Millisecond)
		last = s.status()
		return last.Backup.Lease == state
	})
	return last
}
