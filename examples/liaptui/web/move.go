package web

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// request is the body of a player's request. Each endpoint uses some of the fields.
type request struct {
	ID     string // the table's ID
	Name   string
	Bots   bool         // play against three bots
	Step   string       // the table's Step when the player chose the move
	Nonce  string       // random; reused only when the page repeats a request
	Redeal bool         // ask for a redeal, or keep the weak hand
	Piles  int          // to declare
	Pieces []game.Piece // to play
}

// post returns a handler for a player's action. me is the player's key.
func (h *handler) post(do func(ctx context.Context, me string, q *request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var q request
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&q); err != nil {
			http.Error(w, "That is not a valid move: "+err.Error(), http.StatusBadRequest)
			return
		}
		if err := do(r.Context(), keyOf(w, r), &q); err != nil {
			h.fail(w, r, q.ID, err)
			return
		}
		send(w, map[string]string{"ID": q.ID})
	}
}

// open creates a table with the player in the first seat. Anyone who knows the table's ID may join,
// so the ID is unguessable. It follows from the Nonce, so that a double click or a retry opens only
// one table.
func (h *handler) open(ctx context.Context, me string, q *request) error {
	q.ID = hash(me + cmp.Or(q.Nonce, rand.Text()))[:16]
	name, err := checkName(q.Name)
	if err != nil {
		return err
	}
	_, err = h.games.Update(ctx, q.ID, func(m *savepoint.Machine[game.Game]) error {
		if err := m.Append(stored.Event(game.Joined{Seat: 0, Name: name, Key: me})); err != nil || !q.Bots {
			return err
		}
		return fill(m)
	}, savepoint.By(name), savepoint.IfSeq(0), savepoint.Key("open"))
	return err
}

// sit gives the player a free seat.
func (h *handler) sit(ctx context.Context, me string, q *request) error {
	name, err := checkName(q.Name)
	if err != nil {
		return err
	}
	_, err = h.games.Update(ctx, q.ID, func(m *savepoint.Machine[game.Game]) error {
		free := m.State().FreeSeat()
		if free == game.NoSeat {
			return refused("All seats are taken. You can watch.")
		}
		return m.Append(stored.Event(game.Joined{Seat: free, Name: name, Key: me}))
	}, savepoint.By(name), savepoint.MustExist(), savepoint.Key("sit "+me))
	return err
}

// bots gives the free seats to bots.
func (h *handler) bots(ctx context.Context, me string, q *request) error {
	table, err := h.seated(ctx, me, q.ID)
	if err != nil {
		return err
	}
	_, err = h.games.Update(ctx, q.ID, fill, savepoint.By(table.Seats[table.You].Name), savepoint.MustExist())
	return err
}

func fill(m *savepoint.Machine[game.Game]) error {
	for m.State().FreeSeat() != game.NoSeat {
		if err := m.Append(stored.Event(game.Next(m.State(), nil))); err != nil {
			return err
		}
	}
	return nil
}

func (h *handler) redeal(ctx context.Context, me string, q *request) error {
	return h.move(ctx, me, q, func(seat int) game.Event {
		if q.Redeal {
			return game.RedealAsked{Seat: seat}
		}
		return game.RedealDeclined{Seat: seat}
	})
}

func (h *handler) declare(ctx context.Context, me string, q *request) error {
	return h.move(ctx, me, q, func(seat int) game.Event { return game.Declared{Seat: seat, Piles: q.Piles} })
}

func (h *handler) play(ctx context.Context, me string, q *request) error {
	return h.move(ctx, me, q, func(seat int) game.Event { return game.Played{Seat: seat, Pieces: q.Pieces} })
}

// move makes a player's move, which is on disk when it returns. The page retries a move that got no
// response, for example because the server was killed. The Key ensures that the move is applied
// once, and the Step rejects it if the player's time ran out in between.
func (h *handler) move(ctx context.Context, me string, q *request, event func(seat int) game.Event) error {
	table, err := h.seated(ctx, me, q.ID)
	if err != nil {
		return err
	}
	_, err = h.games.Update(ctx, q.ID, func(m *savepoint.Machine[game.Game]) error {
		if stepOf(m.State()) != q.Step {
			return refused("The table has changed in the meantime. Check it and try again.")
		}
		return m.Append(stored.Event(event(table.You)))
	}, savepoint.By(table.Seats[table.You].Name), savepoint.MustExist(), savepoint.Key(hash(me+q.Step+q.Nonce)))
	return err
}

// seated returns the table if the player has a seat there.
func (h *handler) seated(ctx context.Context, me, id string) (*Table, error) {
	seen, err := h.tables.Load(ctx, id, me)
	if err == nil && seen.Value.You == game.NoSeat {
		err = refused("You have no seat at this table.")
	}
	return &seen.Value, err
}
