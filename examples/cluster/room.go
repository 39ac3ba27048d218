package main

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// room is a game of one player against three bots.
type room struct {
	game   savepoint.Ref[game.Game]
	player string
}

type machine = savepoint.Machine[game.Game]

// enter seats the player if the game is new, and makes the moves that are due before theirs. Some
// are also due after an operator has taken the game back.
func (r room) enter(ctx context.Context) error {
	_, err := r.game.Update(ctx, func(m *machine) error {
		if g := m.State(); g.Phase == game.Waiting && g.Players[seat].Name == "" {
			if err := m.Append(stored.Event(game.Joined{Seat: seat, Name: r.player})); err != nil {
				return err
			}
		}
		return goOn(m)
	}, savepoint.By(r.player))
	return err
}

// awaitsServer reports whether a bot or the server makes the next move.
func awaitsServer(g *game.Game) bool { return g.ToMove != seat && g.Phase != game.GameOver }

// move applies the player's move, and all moves that follow until it is the player's turn again.
// They are stored atomically. Repeating a move has no effect. If the rules forbid the move, refused
// is the reason.
func (r room) move(ctx context.Context, move Move) (refused, err error) {
	_, err = r.game.Update(ctx, func(m *machine) error {
		e, err := move.event()
		if err == nil {
			err = m.Append(stored.Event(e))
		}
		refused = err
		if err != nil {
			return err
		}
		return goOn(m)
	}, savepoint.IfSeq(move.Seq), savepoint.By(r.player))
	if refused != nil || errors.Is(err, savepoint.ErrConflict) {
		return refused, nil
	}
	return nil, err
}

// goOn makes the moves of the bots and of the server, until it is the player's turn or the game is
// over.
func goOn(m *machine) error {
	if err := m.With(savepoint.By("system")); err != nil {
		return err
	}
	random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	for g := m.State(); awaitsServer(g); g = m.State() {
		if err := m.Append(stored.Event(game.Next(g, random))); err != nil {
			return err
		}
	}
	return nil
}

// view returns the game as the player may see it. Everything that it shows is durable.
func (r room) view(ctx context.Context) (v View, err error) {
	err = r.game.View(ctx, func(s *savepoint.State[game.Game]) error {
		v = View{Seq: s.Seq, Game: s.Value.Seen(seat)}
		return nil
	})
	return v, err
}
