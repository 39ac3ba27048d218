package rollback_test

import sp "github.com/liap-tui/savepoint"

// notedGame is oldGame with an added field.
type notedGame struct {
	Raises int
	Note   string
}

type noted struct{ N int }

func (e noted) Apply(g *notedGame, _ sp.Meta) error {
	g.Raises, g.Note = g.Raises+e.N, "new"
	return nil
}

type (
	idleMove[S any] struct{ N int }

	goldPurse  struct{ Gold int }
	widerPurse struct{ Gold, Extra int }
	coinPurse  struct {
		Coins int `msgpack:"Coins,alias:Gold"`
	}
)

func (idleMove[S]) Apply(*S, sp.Meta) error { return nil }
