package stored

import "github.com/liap-tui/savepoint/examples/liaptui/game"

// The labels of unfinished games. A game that has started is labeled People or Bots. A game also
// has one label for each seated person: Player followed by that person's key.
const (
	People = "people" // at least one player is human
	Bots   = "bots"
	Player = "player:"
)

func labels(g *game.Game) (all []string) {
	if g.Phase == game.GameOver {
		return nil
	}
	for _, p := range g.People {
		all = append(all, Player+p.Key)
	}
	switch {
	case g.Phase == game.Waiting: // not listed, so only invited players can find it
	case all != nil:
		all = append(all, People)
	default:
		all = append(all, Bots)
	}
	return all
}
