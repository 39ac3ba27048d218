package room

import (
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint"
)

// A Game describes matches with the state S, whose players send inputs of type I. All fields are
// required.
//
// Its functions run while the match is locked. They must not change the state, keep a pointer into
// it, or call a Store or the DB. They run concurrently for different matches.
type Game[S, I any] struct {
	// Rate is the number of ticks a second, from 1 to 1,000.
	Rate int

	// Phases lists the results of Kind.Phase that a match has until it is paid. It has a room in
	// those phases. A tick must not leave them, because a crash could then lose the payout. Another
	// write may, which ends the match without a payout.
	Phases []string

	// Tick returns the event that advances the match by one tick. The inputs have arrived since the
	// last tick, and are in that order.
	Tick func(match *S, inputs []Input[I]) savepoint.Event[S]

	// Frame returns what a viewer sees of the match. It is called once after each tick for each
	// viewer that is passed to [Rooms.Frames], however many connections share it. A slow connection
	// skips frames, so each must be complete. An error ends that viewer's frames.
	Frame func(match *S, viewer string) ([]byte, error)

	// Over reports whether the match has ended. It must also end a match that all players have
	// left, or that match runs forever.
	Over func(match *S) bool

	// Pay adds the rewards of a match that is over to p, and returns the event that takes the match
	// out of Phases. They are stored in one transaction, exactly once. Pay may run several times,
	// so it must have no other effect.
	Pay func(match *S, p *Payout) savepoint.Event[S]
}

// An Input is a value that a player has sent. An event can store it as it is.
type Input[I any] struct {
	Player string
	Value  I
}

const maxRate = 1000

func (g *Game[S, I]) check() error {
	switch {
	case g.Rate < 1 || g.Rate > maxRate:
		return fmt.Errorf("Game.Rate is %d: set it to the ticks a second, from 1 to %d", g.Rate, maxRate)
	case len(g.Phases) == 0 || slices.Contains(g.Phases, ""):
		return fmt.Errorf("Game.Phases is %q: list the results of Kind.Phase for a match that is not paid yet", g.Phases)
	case g.Tick == nil, g.Frame == nil, g.Over == nil, g.Pay == nil:
		return errors.New("a function of the Game is nil: set Tick, Frame, Over and Pay")
	}
	return nil
}

// inPlay reports whether a match needs a room.
func (g *Game[S, I]) inPlay(h savepoint.Head) bool {
	return !h.Deleted && slices.Contains(g.Phases, h.Phase)
}

// lastFrame returns the frame of a match that is not in play. A panic has no match to stop, so it
// becomes the frame's error.
func (g *Game[S, I]) lastFrame(match *S, viewer string) (data []byte, err error) {
	defer guard("Game.Frame", &err)
	return g.Frame(match, viewer)
}

// A phaseError reports that an event disagrees with Game.Phases.
type phaseError struct{ event, phase, remedy string }

func (e *phaseError) Error() string {
	return fmt.Sprintf("%s leaves the match in phase %q: %s", e.event, e.phase, e.remedy)
}
