package keep_test

import (
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
)

type den struct {
	mu     sync.Mutex
	phase  string
	host   string
	label  string
	effect any
}

// dens is a store whose disk the test can fill, on a fake clock.
type dens struct {
	*keep.Store[den]
	t    *testing.T
	kind keep.Kind[den]
	full atomic.Bool
	slow atomic.Bool
	log  strings.Builder
}

func withDens(t *testing.T, legal map[string][]string, fn func(t *testing.T, s *dens)) {
	synctest.Test(t, func(t *testing.T) {
		s := &dens{t: t, kind: keep.Kind[den]{Name: "den", Phase: func(d *den) string { return d.phase }, Final: []string{"over"}, Legal: legal}}
		s.kind.Labels = func(d *den) []string { return strings.FieldsFunc(d.label, func(r rune) bool { return r == ',' }) }
		eng := faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
			if s.full.Load() {
				time.Sleep(time.Second)
				return engine.ErrNothingStored
			}
			if s.slow.Load() {
				time.Sleep(time.Second)
			}
			return c.Run()
		}})
		s.Store = register(t, open(t, "dens", &savepoint.Options{Engine: eng, Logger: slog.New(slog.NewTextHandler(&s.log, nil))}), s.kind)
		fn(t, s)
	})
}

// send returns when its message has been sent.
func (s *dens) send(d *den) {
	sent := make(chan struct{})
	s.Send("a", d, &d.mu, func() { close(sent) })
	select {
	case <-sent:
	case <-time.After(time.Hour):
		s.t.Fatal("the message was not sent")
	}
}

// logged returns the log, which is written in the background.
func (s *dens) logged() string {
	synctest.Wait()
	return s.log.String()
}

// host returns the host of the stored game, or "" if there is none.
func (s *dens) host() string {
	state, err := s.At(s.t.Context(), "a", savepoint.Latest()) // Load would outdate older structs.
	if err != nil {
		require.ErrorIs(s.t, err, savepoint.ErrNotFound)
		return ""
	}
	return state.Value.host
}

// moves checks that Send still stores a game.
func (s *dens) moves(d *den) {
	s.t.Helper()
	d.host += "+"
	s.send(d)
	assert.Equal(s.t, d.host, s.host())
}
