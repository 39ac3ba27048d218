package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// player is a client. It plays one game after another through the gateway, and reconnects whenever
// its connection is lost.
type player struct {
	gateway string // host and port
	name    string
	think   time.Duration
	acked   func(m Move, took time.Duration) // called for each move that is stored

	random *rand.Rand
	game   string
	seq    uint64    // the Seq of the latest View
	move   *Move     // the latest move, until it is acknowledged
	since  time.Time // when move was first sent
}

const (
	patience  = 10 * time.Second       // response timeout, after which the server is presumed dead
	reconnect = 100 * time.Millisecond // pause between connection attempts
)

// play plays until ctx is canceled. It returns an error if a server loses or rejects a move.
func (p *player) play(ctx context.Context) error {
	p.random = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	for number := 1; ctx.Err() == nil; number++ {
		p.game, p.seq, p.move = fmt.Sprintf("%s-%d", p.name, number), 0, nil
		for over := false; !over && ctx.Err() == nil; {
			var err error
			if over, err = p.connect(ctx); err != nil {
				return fmt.Errorf("game %s: %w", p.game, err)
			}
			if !over {
				sleep(ctx, reconnect)
			}
		}
	}
	return nil
}

// connect plays a game until it is over or the connection is lost.
func (p *player) connect(ctx context.Context) (over bool, err error) {
	dial, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	conn, _, err := websocket.Dial(dial, "ws://"+p.gateway+"/games/"+p.game, nil)
	if err != nil {
		return false, nil
	}
	defer conn.CloseNow()
	for {
		v, ok := receive(ctx, conn)
		if !ok {
			return false, nil
		}
		if err := p.see(v); err != nil || v.Game.Phase == game.GameOver {
			return true, err
		}
		if p.move == nil {
			sleep(ctx, p.think)
			m := moveOf(v.Seq, game.Bot(&v.Game, seat, p.random))
			p.move, p.since = &m, time.Now()
		}
		if wsjson.Write(ctx, conn, p.move) != nil { // this also resends an unacknowledged move after a reconnect
			return false, nil
		}
	}
}

// see compares a View with what was acknowledged before.
func (p *player) see(v View) error {
	switch {
	case v.Refused != "":
		return fmt.Errorf("the move %+v was rejected: %s", *p.move, v.Refused)
	case v.Seq < p.seq:
		return fmt.Errorf("the game went back from move %d to move %d: acknowledged moves were lost", p.seq, v.Seq)
	case p.move != nil && v.Seq > p.move.Seq:
		p.acked(*p.move, time.Since(p.since))
		p.move = nil
	}
	p.seq = v.Seq
	return nil
}

// receive waits for a View. ok is false if the connection is lost.
func receive(ctx context.Context, conn *websocket.Conn) (v View, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := wsjson.Read(ctx, conn, &v)
	return v, err == nil
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
