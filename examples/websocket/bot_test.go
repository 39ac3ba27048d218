//go:build unix

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket/wsjson"
	"github.com/stretchr/testify/assert"
)

// A bot plays at one table as the page does, and remembers what it was told.
type bot struct {
	table, name string
	turn        atomic.Int64 // the latest turn that it has seen
	goal        atomic.Int64 // the turn that the test waits for, or finish

	views        []json.RawMessage
	acknowledged map[string]bool // by key
	requests     []request
	playedAt     string
}

const (
	spectator = "spectator" // the name of a bot that only watches
	players   = 4
	finish    = 1 << 30 // the goal at which bots call every bid
)

// play returns when the game is over and all moves are answered.
func (b *bot) play(ctx context.Context, t *testing.T, url string) {
	for ctx.Err() == nil && b.session(ctx, t, url+"/tables/"+b.table) != nil {
		time.Sleep(20 * time.Millisecond)
	}
}

func (b *bot) session(ctx context.Context, t *testing.T, url string) error {
	conn, err := dial(ctx, url, b.name)
	if err != nil {
		return err
	}
	defer conn.CloseNow()
	// The bot repeats its last two moves even if they were answered, as if the replies were lost.
	// So every new server gets moves that the previous one has stored.
	next, unanswered := max(0, len(b.requests)-2), 0
	var table Table
	for table.Phase != "over" || unanswered > 0 {
		for ; next < len(b.requests); next++ {
			if err := wsjson.Write(ctx, conn, b.requests[next]); err != nil {
				return err
			}
			unanswered++
		}
		var m message
		if err := wsjson.Read(ctx, conn, &m); err != nil {
			return err
		}
		if m.Key != "" {
			unanswered--
			b.acknowledged[m.Key] = assert.Empty(t, m.Refused, "move %s of %s", m.Key, b.name)
		} else if m.View != nil {
			assert.NoError(t, json.Unmarshal(m.View, &table))
			b.views = append(b.views, m.View)
			b.turn.Store(int64(table.Turn))
		}
		at := fmt.Sprint(table.You, table.Turn)
		if move := b.choose(table); move.Type != "" && unanswered == 0 && at != b.playedAt {
			data, _ := json.Marshal(move)
			b.requests, b.playedAt = append(b.requests, request{fmt.Sprint(len(b.requests)), data}), at
			b.think(ctx, table.Turn)
		}
	}
	return nil
}

// think slows down a game that is ahead of the test, so that it does not end too soon.
func (b *bot) think(ctx context.Context, turn int) {
	began := time.Now()
	for ctx.Err() == nil && time.Since(began).Milliseconds() < int64(turn)-b.goal.Load() {
		time.Sleep(time.Millisecond)
	}
}

func (b *bot) choose(t Table) Move {
	dice := 0
	for _, cup := range t.Cups {
		dice += len(cup.Dice)
	}
	switch {
	case t.Phase == "open" && t.You < 0 && b.name != spectator:
		return Move{Type: "join", Name: b.name}
	case t.Phase == "open" && t.You == 0 && len(t.Cups) == players:
		return Move{Type: "start"}
	case t.Phase != "playing" || t.You != t.Next:
		return Move{}
	case t.Bid.Count == dice || (t.Bid.Count > 0 && b.goal.Load() == finish):
		return Move{Type: "call", Turn: t.Turn}
	}
	return Move{Type: "raise", Turn: t.Turn, Count: max(1, t.Bid.Count+t.Bid.Face/6), Face: t.Bid.Face%6 + 1}
}
