package stored

import "github.com/liap-tui/savepoint/examples/liaptui/game"

// The labels of games: those that are played, and, with the key of a person, those in which that
// person has a seat until they are over.
const (
	People = "people" // somebody plays who is no bot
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
	case g.Phase == game.Waiting: // nobody finds it who was not invited
	case all != nil:
		all = append(all, People)
	default:
		all = append(all, Bots)
	}
	return all
}
