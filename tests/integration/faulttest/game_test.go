//go:build linux

package faulttest

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"github.com/liap-tui/savepoint"
)

var gameIDs = []string{"a", "b", "c"}

// A prefix identifies the first N moves of a game. Each move has a unique name and is one record,
// so N is also the game's seq.
type prefix struct {
	N    int
	Hash uint32
}

func (p prefix) with(name string) prefix {
	return prefix{p.N + 1, crc32.Update(p.Hash, crc32.IEEETable, []byte(name))}
}

type game struct {
	Moves  prefix
	Timers []timer
}

type timer struct {
	Move string // the move that set it
	Due  time.Time
}

const (
	timerDelay  = time.Second
	timerSuffix = "/timer" // follows the name of a move in the name of its timer's move
)

type moved struct {
	Name  string
	Turn  int  // if not 0, the move is refused unless it gets this seq
	Timer bool // the move sets a timer
}

// wrongTurn is a refusal, with the state on which it was decided.
type wrongTurn struct{ seen prefix }

func (e wrongTurn) Error() string { return fmt.Sprint("it is turn ", e.seen.N+1) }

func (e moved) Apply(g *game, meta savepoint.Meta) error {
	if e.Turn != 0 && e.Turn != g.Moves.N+1 {
		return wrongTurn{g.Moves}
	}
	g.Moves = g.Moves.with(e.Name)
	g.Timers = slices.DeleteFunc(g.Timers, func(t timer) bool { return t.Move+timerSuffix == e.Name })
	if e.Timer {
		g.Timers = append(g.Timers, timer{e.Name, meta.Time.Add(timerDelay)})
	}
	return nil
}

// labelAt returns the label of a game with n moves.
func labelAt(n int) string { return strconv.Itoa(n % 2) }

var gameKind = savepoint.Kind[game]{
	Name:       "game",
	Events:     savepoint.Events[game]{"moved": moved{}},
	Unrecorded: true,
	Labels:     func(g *game) []string { return []string{labelAt(g.Moves.N)} },
	Timer: func(s *savepoint.State[game]) (time.Time, savepoint.Event[game]) {
		if len(s.Value.Timers) == 0 {
			return time.Time{}, nil
		}
		next := s.Value.Timers[0]
		return next.Due, moved{Name: next.Move + timerSuffix}
	},
}

// totals is the result of an exactly-once projection of all games. It is also its own event.
type totals struct {
	Position string
	Games    map[string]prefix
}

func (e totals) Apply(t *totals, _ savepoint.Meta) error {
	*t = e
	return nil
}

var totalsKind = savepoint.Kind[totals]{Name: "totals", Events: savepoint.Events[totals]{"set": totals{}}, Unrecorded: true}
