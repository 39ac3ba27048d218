package savepoint_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// blitz is a game that is lost when a turn takes too long. A chat message leaves the deadline
// alone.
type blitz struct {
	Moves, Chats int
	Deadline     time.Time
	Lost         time.Time
}

const blitzTurn = 30 * time.Second

type (
	blitzMove struct{}
	blitzChat struct{}
	blitzLost struct{}
)

func (blitzMove) Apply(g *blitz, m savepoint.Meta) error {
	g.Moves, g.Deadline = g.Moves+1, m.Time.Add(blitzTurn)
	return nil
}

func (blitzChat) Apply(g *blitz, _ savepoint.Meta) error { g.Chats++; return nil }
func (blitzLost) Apply(g *blitz, m savepoint.Meta) error { g.Lost = m.Time; return nil }

// blitzKind returns the kind in a major version, with migrations that change nothing.
func blitzKind(major uint16) savepoint.Kind[blitz] {
	k := savepoint.Kind[blitz]{
		Name:    "blitz",
		Version: savepoint.V(major, 0, 0),
		Events:  savepoint.Events[blitz]{"move": blitzMove{}, "chat": blitzChat{}, "lost": blitzLost{}},
		Phase: func(g *blitz) string {
			if g.Lost.IsZero() {
				return "playing"
			}
			return "over"
		},
		Final: []string{"over"},
		Timer: func(s *savepoint.State[blitz]) (time.Time, savepoint.Event[blitz]) {
			return s.Value.Deadline, blitzLost{}
		},
	}
	k.Migrations = unchangedUpTo(major)
	return k
}

// unchangedUpTo returns migrations from version 1 to a major version that change nothing.
func unchangedUpTo(major uint16) (all []savepoint.Migration) {
	same := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	for v := uint16(1); v < major; v++ {
		all = append(all, savepoint.Migration{From: savepoint.V(v, 0, 0), To: savepoint.V(v+1, 0, 0), Up: same, Down: same})
	}
	return all
}

func resumeBlitz(g *blitz, paused time.Duration) { g.Deadline = g.Deadline.Add(paused) }

// appendAll appends events, each in a write of its own.
func appendAll[S any](t *testing.T, s *savepoint.Store[S], id string, events ...savepoint.Event[S]) {
	t.Helper()
	for _, ev := range events {
		_, err := s.Append(t.Context(), id, ev)
		require.NoError(t, err)
	}
}

func current[S any](t *testing.T, s *savepoint.Store[S], id string) savepoint.State[S] {
	t.Helper()
	st, err := s.Load(t.Context(), id)
	require.NoError(t, err)
	return st
}

// runTimersFor runs the timers for the given duration. It is meant for a synctest bubble.
func runTimersFor[S any](t *testing.T, s *savepoint.Store[S], d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	require.ErrorIs(t, s.RunTimers(ctx), context.DeadlineExceeded)
}

// startTimers runs the timers until the test ends or the database is closed.
func startTimers[S any](t *testing.T, s *savepoint.Store[S]) {
	done := make(chan error, 1)
	go func() { done <- s.RunTimers(t.Context()) }()
	t.Cleanup(func() { <-done })
}
