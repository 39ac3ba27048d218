package main

import (
	"fmt"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// seat is the player's seat. Bots occupy the other three.
const seat = 0

// Move is the message that a player sends. It is applied at most once, however often it is sent,
// because afterwards the game is no longer at Seq.
type Move struct {
	Seq    uint64       // the Seq of the View that the move is based on
	Name   string       // the name of the event
	Piles  int          `json:",omitempty"` // for "declared"
	Pieces []game.Piece `json:",omitempty"` // for "played"
}

// View is the message that the server sends when a player connects, and after each Move.
type View struct {
	Seq     uint64    // the game's latest seq; all records up to it are durable
	Game    game.Game // without the other players' hands
	Refused string    `json:",omitempty"` // why the rules forbid the Move
}

// event converts the move to a game event. The server sets the seat, so that a player cannot move
// for someone else.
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

// moveOf returns the Move for event e in a game that is at seq.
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
