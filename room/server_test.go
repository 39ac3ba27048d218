package room_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/room"
)

const period = 50 * time.Millisecond

// A race lasts for a number of ticks, and notes its inputs.
type race struct {
	Tick, Length int
	Inputs       []string
	Closed       bool
}

type (
	begun   struct{ Length int }
	stepped struct{ Inputs []room.Input[string] }
	closed  struct{}
)

func (e begun) Apply(r *race, _ savepoint.Meta) error { r.Length = e.Length; return nil }
func (closed) Apply(r *race, _ savepoint.Meta) error  { r.Closed = true; return nil }

func (e stepped) Apply(r *race, _ savepoint.Meta) error {
	r.Tick++
	for _, in := range e.Inputs {
		switch in.Value {
		case "panic":
			panic("a bug")
		case "cheat":
			return errors.New("not allowed")
		case "close":
			r.Closed = true
		}
		r.Inputs = append(r.Inputs, in.Player+":"+in.Value)
	}
	return nil
}

var raceKind = savepoint.Kind[race]{
	Name:       "race",
	Events:     savepoint.Events[race]{"begun": begun{}, "stepped": stepped{}, "closed": closed{}},
	Unrecorded: true,
	Phase: func(r *race) string {
		switch {
		case r.Closed:
			return "closed"
		case r.Tick < 5:
			return "early"
		}
		return "late"
	},
	Final: []string{"closed"},
}

// raceGame pays one gold each to ann and bob. A frame is the tick, the viewer, and whether it is paid.
func raceGame(accounts *savepoint.Store[Account]) room.Game[race, string] {
	return room.Game[race, string]{
		Rate:   int(time.Second / period),
		Phases: []string{"early", "late"},
		Tick:   func(_ *race, inputs []room.Input[string]) savepoint.Event[race] { return stepped{inputs} },
		Frame: func(r *race, viewer string) ([]byte, error) {
			if viewer == "broken" {
				return nil, errFrame
			}
			return fmt.Appendf(nil, "%d %s %t", r.Tick, viewer, r.Closed), nil
		},
		Over: func(r *race) bool { return r.Tick >= r.Length },
		Pay: func(_ *race, p *room.Payout) savepoint.Event[race] {
			p.Give(accounts, "ann", Rewarded{1})
			p.Give(accounts, "bob", Rewarded{1})
			return closed{}
		},
	}
}

var errFrame = errors.New("no frame")

// A server runs races on an engine that outlives it.
type server struct {
	*testing.T
	*room.Rooms[race, string]
	disk     *faulty.Memory
	db       *savepoint.DB
	races    *savepoint.Store[race]
	accounts *savepoint.Store[Account]
	stop     context.CancelFunc
	log      logbook
}

// scenario runs fn with a new server, on a fake clock. The changes apply to its Game.
func scenario(t *testing.T, fn func(*server), changes ...func(*server, *room.Game[race, string])) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{T: t, disk: faulty.NewMemory(faulty.KeepOpen())}
		s.open(changes...)
		defer func() { s.close() }()
		for _, id := range []string{"ann", "bob"} {
			_, err := s.accounts.Append(t.Context(), id, SignedUp{id})
			require.NoError(t, err)
		}
		fn(s)
	})
}

func (s *server) open(changes ...func(*server, *room.Game[race, string])) {
	var err error
	s.db, err = savepoint.Open("races", &savepoint.Options{Engine: s.disk, Logger: slog.New(slog.NewTextHandler(&s.log, nil))})
	require.NoError(s, err)
	s.races, err = savepoint.Register(s.db, raceKind)
	require.NoError(s, err)
	s.accounts, err = savepoint.Register(s.db, accountKind)
	require.NoError(s, err)
	game := raceGame(s.accounts)
	for _, change := range changes {
		change(s, &game)
	}
	var ctx context.Context
	ctx, s.stop = context.WithCancel(s.Context())
	s.Rooms, err = room.Run(ctx, s.races, game)
	require.NoError(s, err)
}

func (s *server) close() {
	s.stop()
	s.db.Close()
	synctest.Wait()
}

// crash stops the server without storing anything more.
func (s *server) crash() {
	defer s.disk.Inject(faulty.FailCommits(faulty.ErrDisk))()
	s.close()
}

// stall holds up all commits until the result is called.
func (s *server) stall() (resume func()) {
	gate := make(chan struct{})
	s.disk.Inject(faulty.Gate(gate))
	return sync.OnceFunc(func() { close(gate) })
}

func (s *server) start(id string, length int) {
	require.NoError(s, s.Start(s.Context(), id, begun{length}))
	synctest.Wait()
}

// play lets n ticks pass.
func (s *server) play(n int) {
	time.Sleep(time.Duration(n) * period)
	synctest.Wait()
}

func (s *server) stored(id string) race {
	st, err := s.races.Load(s.Context(), id)
	require.NoError(s, err)
	return st.Value
}

func (s *server) gold(id string) int {
	st, err := s.accounts.Load(s.Context(), id)
	require.NoError(s, err)
	return st.Value.Gold
}

// A screen is a connection that collects frames.
type screen struct {
	mu     sync.Mutex
	frames []string
	err    error
	ended  bool
}

// watch connects a screen, which takes the given time for each frame.
func (s *server) watch(id, viewer string, delay time.Duration) *screen {
	c := new(screen)
	frames := s.Frames(s.Context(), id, viewer)
	go func() {
		for frame, err := range frames {
			c.mu.Lock()
			if c.err = err; err == nil {
				c.frames = append(c.frames, string(frame))
			}
			c.mu.Unlock()
			if err == nil {
				time.Sleep(delay)
			}
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.ended = true
	}()
	synctest.Wait()
	return c
}

func (c *screen) ticks() (ticks []int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, frame := range c.frames {
		n, _ := strconv.Atoi(strings.Fields(frame)[0])
		ticks = append(ticks, n)
	}
	return ticks
}

type logbook struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logbook) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logbook) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}
