package write_test

import (
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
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
		Name:       "blitz",
		Version:    savepoint.V(major, 0, 0),
		Events:     savepoint.Events[blitz]{"move": blitzMove{}, "chat": blitzChat{}, "lost": blitzLost{}},
		Unrecorded: true,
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
	k.Migrations = dbtest.UnchangedUpTo(major)
	return k
}

func resumeBlitz(g *blitz, paused time.Duration) { g.Deadline = g.Deadline.Add(paused) }
