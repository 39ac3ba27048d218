package game

import "slices"

// Person is a human player.
type Person struct {
	Seat   int
	Key    string // identifies the person to the server
	Missed int    // the current streak of moves that the clock made for this person
}

// Person returns the person in a seat, or nil if the seat is free or has a bot.
func (g *Game) Person(seat int) *Person {
	i := slices.IndexFunc(g.People, func(p Person) bool { return p.Seat == seat })
	if i < 0 {
		return nil
	}
	return &g.People[i]
}

// Moved records whether a person made their own move or the clock made it for them.
func (g *Game) Moved(seat int, byClock bool) {
	switch p := g.Person(seat); {
	case p == nil:
	case byClock:
		p.Missed++
	default:
		p.Missed = 0
	}
}
