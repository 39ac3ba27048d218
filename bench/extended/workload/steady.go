package workload

import (
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

const (
	shortestGame, longestGame = 24, 72 // events
	endedPhase                = "ended"
)

// ended ends a game in any phase.
type ended struct{}

func (ended) Apply(g *game.Game, _ meta) error {
	g.Phase = endedPhase
	return nil
}

// Steady builds the load of a long-running server. Games reach a final phase after about 48
// events, at different times, and their IDs are random.
func Steady(machines int) (*Load, error) {
	lists := make([][]savepoint.Event[game.Game], min(machines, distinctGames))
	for i := range lists {
		list, err := Play(uint64(i), shortestGame+i%(longestGame-shortestGame+1)-1)
		if err != nil {
			return nil, err
		}
		lists[i] = append(list, ended{})
	}
	kind := GameKind()
	kind.Events["ended"], kind.Final, kind.Legal = ended{}, []string{endedPhase}, nil
	return newLoad("games", kind, lists, machines, randomID), nil
}

// randomID returns IDs in no particular order. Each step is reversible, so they are unique.
func randomID(machine int, turn uint64) string {
	n := (turn<<32 | uint64(machine)) * 0x9e3779b97f4a7c15
	return fmt.Sprintf("%016x", (n^n>>29)*0xbf58476d1ce4e5b9)
}
