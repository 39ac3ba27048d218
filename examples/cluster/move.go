package main

import (
	"fmt"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// seat is that of the player. Bots have the other three.
const seat = 0

// Move is what a player sends. It is made at most once, however often it is sent: after it the game
// is not at Seq any more.
type Move struct {
	Seq    uint64       // of the View on which the player has decided
	Name   string       // of the event
	Piles  int          `json:",omitempty"` // of "declared"
	Pieces []game.Piece `json:",omitempty"` // of "played"
}

// View is what the server sends, first and after each Move.
type View struct {
	Seq     uint64    // of the newest record of the game: all until it are stored
	Game    game.Game // without the pieces in the hands of the others
	Refused string    `json:",omitempty"` // why the rules forbid the Move
}

// event returns the move as the game has it. The server sets the seat, so nobody moves for others.
func (m Move) event() (game.Event, error) {
	switch m.Name {
	case "redeal_asked":
		return game.RedealAsked{Seat: seat}, nil
	case "redeal_declined":
		return game.RedealDeclined{Seat: seat}, nil
	case "declared":
		return game.Declared{Seat: seat, Piles: m.Piles}, nil
	case "played":
		return game.Played{Seat: seat, Pieces: m.Pieces}, nil
	}
	return nil, fmt.Errorf("%q is not a move that a player can make", m.Name)
}

// moveOf returns the Move that makes the event in the game at seq.
func moveOf(seq uint64, e game.Event) Move {
	m := Move{Seq: seq, Name: game.Name(e)}
	switch e := e.(type) {
	case game.Declared:
		m.Piles = e.Piles
	case game.Played:
		m.Pieces = e.Pieces
	}
	return m
}
