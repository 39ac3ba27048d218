//go:build unix

package handover_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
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
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// shortTimeout is for the new process in tests that wait for a timeout.
const shortTimeout = 3 * time.Second

func keyFile(t *testing.T, digit string) string {
	path := filepath.Join(t.TempDir(), "keys")
	require.NoError(t, os.WriteFile(path, []byte("1 "+strings.Repeat(digit+"123456789abcdef", 4)), 0o600))
	return path
}

// survives checks that the old process serves without a failed request after deploy has failed.
func survives(t *testing.T, r release, deploy func(h *host, old *server)) {
	h := newHost(t)
	r.Name = "old"
	old := h.spawn(r)
	stop := h.play()
	h.awaitServing(old)
	deploy(h, old)
	h.awaitServing(old)
	stop()
	assert.Empty(t, h.moves.failed())
	h.finish(old)
	h.awaitFiles("games.db")
}

func TestFault_NewProcessFails(t *testing.T) {
	keys := keyFile(t, "0")
	for name, c := range map[string]struct {
		old, next release
		want      string
		reopens   bool
	}{
		"rehearsal":          {next: release{Fault: stricterValidate}, want: `(?s)rehearsal: .*game "g".*stricter Validate`},
		"panic in rehearsal": {next: release{Fault: panicInRehearsal}, want: "Serve failed: .*panic in the rehearsal"},
		"wrong key":          {old: release{Keys: keys}, next: release{Keys: keyFile(t, "f")}, want: "rehearsal: .*key"},
		"no key":             {old: release{Keys: keys}, want: "rehearsal: .*key"},
		"newer file":         {old: release{Major: 2}, want: "rehearsal: .*written by a newer version"},
		"error in register":  {next: release{Fault: errorInRegister}, want: "Serve failed: .*error in register", reopens: true},
		"panic in start":     {next: release{Fault: panicInStart, Major: 2}, want: "Serve failed: .*panic in start", reopens: true},
		"crash in start":     {next: release{Fault: crashInStart, Major: 2}, want: "panic: .*crash in start", reopens: true},
		"nil handler":        {next: release{Fault: nilHandler}, want: "start returned a nil handler", reopens: true},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "crash in start" || name == "rehearsal" || long.Race())
			survives(t, c.old, func(h *host, old *server) {
				c.next.Name = "new"
				next := h.spawn(c.next)
				require.Error(t, next.wait())
				assert.Regexp(t, c.want, next.output())
				h.awaitServing(old)
				assert.Equal(t, c.reopens, old.reached("reopened"))
			})
		})
	}
}

func TestFault_UnreadableExtract(t *testing.T) {
	survives(t, release{}, func(h *host, _ *server) {
		next := h.run(release{Name: "new", PauseAt: "has extract"}).awaitStep("has extract")
		require.NoError(t, os.WriteFile(h.extract(), []byte(strings.Repeat("an unknown format ", 1000)), 0o600))
		next.resume()
		require.ErrorIs(t, next.wait(), savepoint.ErrForeign)
	})
}

func TestFault_NewProcessIsStopped(t *testing.T) {
	for _, step := range []string{"welcomed", "has listener", "opened"} {
		t.Run(step, func(t *testing.T) {
			long.Sample(t, step == "has listener" || long.Race())
			survives(t, release{}, func(h *host, _ *server) {
				next := h.spawn(release{Name: "new", PauseAt: step, Fault: hangInStart}).awaitStep(step)
				next.cancel()
				next.resume()
				require.Error(t, next.wait())
				assert.Contains(t, next.output(), "terminated")
			})
		})
	}
}

// Only the process that should time out has a running clock, and only once the hang is certain, so
// that a process that is merely slow or suspended is not taken for the one that hangs.
func TestFault_Hangs(t *testing.T) {
	var all sync.WaitGroup // Unlike t.Parallel, it lets all cases wait at the same time.
	defer all.Wait()
	run := func(name string, f func(*testing.T)) { all.Go(func() { t.Run(name, f) }) }

	for f, steps := range map[fault][]string{
		hangInRehearsal: {"has extract"},
		hangInRegister:  {"opened", "followed"},
		hangInStart:     {"registered", "followed"},
	} {
		run(string(f), func(t *testing.T) {
			long.Sample(t, f == hangInStart)
			survives(t, release{Held: true}, func(h *host, _ *server) {
				next := h.spawn(release{Name: "new", Fault: f, Timeout: shortTimeout, Held: true})
				for _, step := range steps {
					next.awaitStep(step)
				}
				next.startClock()
				require.Error(t, next.wait())
				assert.Contains(t, next.output(), "raise Options.Timeout")
			})
		})
	}
	run("a request never finishes", func(t *testing.T) {
		h := newHost(t)
		old := h.spawn(release{Name: "old", PauseAt: "closed"})
		finish := h.slowMove(old)
		h.spawn(release{Name: "new", Timeout: shortTimeout, Held: true})
		old.awaitStep("closed")
		finish()
		require.ErrorContains(t, errors.Join(h.moves.failed()...), savepoint.ErrClosed.Error())
	})
	for _, step := range []string{"has listener", "started"} {
		run("new is frozen at "+step, func(t *testing.T) {
			long.Sweep(t)
			survives(t, release{Held: true}, func(h *host, old *server) {
				next := h.spawn(release{Name: "new", PauseAt: step, Timeout: shortTimeout, Held: true})
				next.awaitStep(step).signal(syscall.SIGSTOP)
				old.startClock()
				require.ErrorContains(t, next.wait(), "killed")
			})
		})
	}
	for _, step := range []string{"greeted", "drained", "closed", "released"} {
		run("old is frozen at "+step, func(t *testing.T) {
			long.Sample(t, step == "closed")
			h := newHost(t)
			strict := backup.Options{URL: "file://" + t.TempDir(), Strict: true} // Open waits for the old process.
			old := h.spawn(release{Name: "old", PauseAt: step, Backup: strict, Held: true})
			stop := h.play()
			h.awaitServing(old)
			next := h.spawn(release{Name: "new", Timeout: shortTimeout, Backup: strict, Held: true})
			old.awaitStep(step).signal(syscall.SIGSTOP)
			next.awaitStep("connected").startClock()
			require.ErrorContains(t, old.wait(), "killed")
			h.awaitServing(next)
			stop()
			h.finish(next)
		})
	}
}

// The PID of a process in another container is unknown. Here it is the test's own.
func TestFault_FrozenProcessCannotBeKilled(t *testing.T) {
	h := newHost(t)
	t.Chdir(filepath.Dir(h.path))
	frozen, err := net.Listen("unix", "games.db.handover")
	require.NoError(t, err)
	defer frozen.Close()
	require.ErrorContains(t, h.run(release{Name: "new", Timeout: 10 * time.Millisecond}).wait(), "stop it yourself")
}

// A suspension delays the timeout of the new process, so the old one can give up first. If it
// cannot kill the new process, it depends on that process to close the file.
func TestFault_SuspendedProcessHangsAndCannotBeKilled(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	oldClock, newClock := make(chan struct{}), make(chan struct{})
	handover.HoldClocks(t, shortTimeout, oldClock, newClock)
	h := newHost(t)
	old := h.run(release{Name: "old"})
	h.move(old)
	next := h.run(release{Name: "new", Fault: hangInStart, Timeout: shortTimeout})
	next.awaitStep("registered").awaitStep("followed")
	close(oldClock)
	old.awaitLog("cannot be killed")
	close(newClock)
	require.ErrorContains(t, next.wait(), "raise Options.Timeout")
	h.move(old.awaitStep("reopened"))
	h.finish(old)
}

func TestFault_FrozenRehearsalBlocksNothing(t *testing.T) {
	h := newHost(t)
	old := h.spawn(release{Name: "old"})
	h.move(old)
	frozen := h.spawn(release{Name: "frozen", PauseAt: "has extract"}).awaitStep("has extract")
	frozen.signal(syscall.SIGSTOP)
	next := h.spawn(release{Name: "new"})
	require.NoError(t, old.wait())
	h.move(next)

	frozen.signal(syscall.SIGCONT)
	frozen.resume()
	require.Error(t, frozen.wait())
	assert.Contains(t, frozen.output(), "was started after this one")
	h.move(next)
	h.finish(next)
}

func TestFault_StartedSeveralTimes(t *testing.T) {
	for _, running := range []bool{true, false} {
		t.Run(fmt.Sprint("running=", running), func(t *testing.T) {
			long.Sample(t, running || long.Race())
			h := newHost(t)
			stop := h.play()
			if running {
				h.awaitServing(h.spawn(release{Name: "old"}))
			}
			for i := range 3 {
				h.spawn(release{Name: fmt.Sprint("new", i)})
			}
			var left []*server
			await(t, "one process is left", func() bool {
				left = nil
				for _, s := range h.servers {
					if !s.exited() {
						left = append(left, s)
					} else if s.err != nil {
						require.Contains(t, s.output(), "was started after this one")
					}
				}
				return len(left) <= 1
			})
			require.Len(t, left, 1)
			assert.NotEqual(t, "old", left[0].Name)
			h.awaitServing(left[0])
			stop()
			assert.Empty(t, h.moves.failed())
			h.finish(left[0])
		})
	}
}

// The second process finds the file locked before the first one has a handover socket.
func TestFault_StartedDuringTheFirstStart(t *testing.T) {
	h := newHost(t)
	first := h.run(release{Name: "first", PauseAt: "started"}).awaitStep("started")
	second := h.run(release{Name: "second", configure: func(o *handover.Options) { o.DB.LockTimeout = time.Hour }})
	time.Sleep(50 * time.Millisecond) // Without it, the test would usually pass for another reason.
	first.resume()
	require.NoError(t, first.wait())
	h.move(second)
	h.finish(second)
}

// openingKeys calls a function while Open is running.
type openingKeys struct {
	encryption.Keys
	opening func()
}

func (k openingKeys) Current() (encryption.Key, error) {
	k.opening()
	return k.Keys.Current()
}

// A process that was waiting for the lock can get it while two others are handing over.
func TestFault_LockIsFreeDuringAHandover(t *testing.T) {
	h := newHost(t)
	t.Chdir(filepath.Dir(h.path))
	var others net.Listener
	appear := sync.OnceFunc(func() {
		var err error
		others, err = net.Listen("unix", "games.db.handover")
		assert.NoError(t, err)
	})
	s := h.run(release{Name: "waiting", Keys: keyFile(t, "0"), configure: func(o *handover.Options) {
		o.DB.Encryption = openingKeys{o.DB.Encryption, appear}
	}})
	await(t, "the process connects or serves", func() bool { return s.reached("connected") || s.reached("started") })
	assert.False(t, s.reached("started"))
	require.NoError(t, others.Close())
	h.move(s)
	h.finish(s)
}

func TestFault_NewProcessWritesAndDies(t *testing.T) {
	t.Run("same version", func(t *testing.T) {
		survives(t, release{}, func(h *host, _ *server) {
			h.spawn(release{Name: "new", Fault: writeInStart, PauseAt: "started"}).awaitStep("started").kill()
		})
	})
	t.Run("newer version", func(t *testing.T) {
		h := newHost(t)
		old := h.run(release{Name: "old"})
		h.move(old)
		h.spawn(release{Name: "new", Major: 2, Fault: writeInStart, PauseAt: "started"}).awaitStep("started").kill()
		require.ErrorIs(t, old.wait(), savepoint.ErrNewer)
		h.client.CloseIdleConnections()
		restarted := h.run(release{Name: "restarted", Major: 2})
		h.move(restarted)
		h.finish(restarted)
	})
}
