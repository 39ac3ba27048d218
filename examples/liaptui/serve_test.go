//go:build unix

package main

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// freeAddress returns a loopback address that is not in use.
func freeAddress(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, l.Close())
	return l.Addr().String()
}

// A served is a running command that was started with -http.
type served struct {
	t         *testing.T
	out, errs output
	stop      context.CancelFunc
	code      int
	done      chan struct{}
}

// startServing runs the command until it has printed its address.
func startServing(t *testing.T, args ...string) *served {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	s := &served{t: t, stop: stop, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		s.code = run(ctx, args, &s.out, &s.errs)
	}()
	t.Cleanup(func() { <-s.done })
	s.prints("play at http")
	return s
}

func (s *served) prints(text string) {
	s.t.Helper()
	require.Eventually(s.t, func() bool { return strings.Contains(s.out.String(), text) }, time.Minute, time.Millisecond, "%s%s", &s.out, &s.errs)
}

// exits waits until the command has printed text and succeeded.
func (s *served) exits(text string) {
	s.t.Helper()
	s.prints(text)
	<-s.done
	assert.Zero(s.t, s.code)
	assert.Empty(s.t, s.errs.String())
}

func TestServe_TakesOver(t *testing.T) {
	t.Parallel()
	path, address := file(t), freeAddress(t)
	args := []string{"-db", path, "-http", address, "-tables", "2", "-games", "1"}
	first := startServing(t, append(args, "-pace", "50ms", "-turn", "1h")...)
	ann := newVisitor(t, "http://"+address+"/")
	ann.must("new", map[string]any{"Name": "Ann", "Bots": true})
	ann.declare()
	ann.watch(func(m *seen) bool { return m.ToMove == m.You })

	second := startServing(t, append(args, "-pace", "0", "-turn", "1s")...)
	first.exits("another process has taken over")
	second.prints("resumed 2 unfinished games")
	ann.watch(func(m *seen) bool { return m.Seats[m.You].Missed > 0 }) // The turn timer runs.
	second.prints("all games are finished")
	second.stop()
	second.exits(stopped)

	states := statesIn(t, path)
	delete(states, ann.table)
	require.Len(t, states, 2)
	requirePure(t, 1, states)
	for id, s := range states {
		assert.Equal(t, game.GameOver, s.Phase, id)
	}
}

// A second process that cannot take over reports the lock, and the first one keeps serving.
func TestServe_Locked(t *testing.T) {
	t.Parallel()
	for name, http := range map[string][2]string{
		"second without -http": {freeAddress(t), ""},
		"second on port 0":     {freeAddress(t), "localhost:0"},
		"first on port 0":      {"localhost:0", freeAddress(t)},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "second without -http")
			t.Parallel()
			path := file(t)
			first := startServing(t, "-db", path, "-tables", "1", "-http", http[0])
			code, out, errs := command(t, "-db", path, "-http", http[1])
			assert.Equal(t, 1, code)
			assert.Empty(t, out)
			assert.Contains(t, errs, "another process is using the file")
			first.stop()
			first.exits(stopped)
		})
	}
}

func TestServe_Memory(t *testing.T) {
	address := freeAddress(t)
	s := startServing(t, "-db", savepoint.Memory, "-http", address)
	newVisitor(t, "http://"+address+"/").must("new", map[string]any{"Name": "Ann"})
	s.stop()
	s.exits(stopped)
}
