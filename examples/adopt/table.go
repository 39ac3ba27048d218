package main

import (
	"crypto/subtle"
	"errors"
	"math/rand"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"
)

const (
	goal        = 100       // the score that wins
	maxTimeouts = 6         // in a row, after which a game is abandoned
	maxWait     = time.Hour // for a second player
)

// The phases of a table.
const (
	waiting   = "waiting"
	playing   = "playing"
	finished  = "finished"
	abandoned = "abandoned"
)

// A Table is one game of Pig for two players. On your turn you roll a die as often as you like, and
// each roll adds to the pot. Hold to score the pot; roll a 1 and you lose it.
//
// The caller of its methods must hold mu. A method that returns an error has changed nothing.
type Table struct {
	mu       sync.Mutex
	id       string
	phase    string
	players  []*Player
	turn     *Player // the winner, once the game is finished
	pot      int
	moves    []Move
	turnTime time.Duration
	deadline time.Time
	timeouts int
}

// A Player has a seat at a table.
type Player struct {
	name  string
	token string // a secret with which the player can rejoin
	score int
	table *Table
	conn  *websocket.Conn // nil while the player is disconnected
}

// A Move is a roll, a hold or a timeout.
type Move struct {
	Player string `json:"player"`
	Action string `json:"action"`
	Points int    `json:"points"`
}

func newTable(id string, turnTime time.Duration) *Table {
	return &Table{id: id, phase: waiting, turnTime: turnTime, deadline: time.Now().Add(maxWait)}
}

// join returns the player who has the token, or seats a new one. The client chooses the token, so
// it can repeat a join whose answer it never received.
func (t *Table) join(name, token string) (*Player, error) {
	for _, p := range t.players {
		if subtle.ConstantTimeCompare([]byte(p.token), []byte(token)) == 1 {
			return p, nil
		}
	}
	switch {
	case t.phase != waiting:
		return nil, errors.New("this table has no free seat")
	case name == "" || utf8.RuneCountInString(name) > 30:
		return nil, errors.New("a name must have 1 to 30 characters")
	case len(token) < 16:
		return nil, errors.New("a token must have at least 16 bytes")
	}
	p := &Player{name: name, token: token, table: t}
	t.players = append(t.players, p)
	if len(t.players) == 2 {
		t.phase = playing
		t.startTurn(t.players[rand.Intn(2)])
	}
	return p, nil
}

// play makes the move "roll" or "hold".
func (p *Player) play(action string) error {
	t := p.table
	switch {
	case t.phase != playing || t.turn != p:
		return errors.New("it is not your turn")
	case action == "roll":
		die := 1 + rand.Intn(6)
		t.moves = append(t.moves, Move{p.name, action, die})
		if die == 1 {
			t.startTurn(p.opponent())
		} else {
			t.pot += die
			t.deadline = time.Now().Add(t.turnTime)
		}
	case action == "hold" && t.pot > 0:
		t.moves = append(t.moves, Move{p.name, action, t.pot})
		if p.score += t.pot; p.score >= goal {
			t.end(finished)
		} else {
			t.startTurn(p.opponent())
		}
	default:
		return errors.New("roll the die, or hold once you have rolled")
	}
	t.timeouts = 0
	return nil
}

// expire ends the turn, or the wait for a second player, if its deadline has passed.
func (t *Table) expire() {
	switch {
	case t.over() || time.Now().Before(t.deadline):
	case t.phase == waiting:
		t.end(abandoned)
	default:
		t.moves = append(t.moves, Move{t.turn.name, "timeout", 0})
		t.startTurn(t.turn.opponent())
		if t.timeouts++; t.timeouts == maxTimeouts {
			t.end(abandoned)
		}
	}
}

func (t *Table) startTurn(p *Player) {
	t.turn, t.pot, t.deadline = p, 0, time.Now().Add(t.turnTime)
}

func (t *Table) end(phase string) {
	t.phase, t.pot, t.deadline = phase, 0, time.Time{}
}

func (t *Table) over() bool { return t.phase == finished || t.phase == abandoned }

func (p *Player) opponent() *Player {
	if players := p.table.players; players[0] == p {
		return players[1]
	}
	return p.table.players[0]
}
