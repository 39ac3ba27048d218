package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// window is the maximum number of moves per table that are not yet on disk. A table of people would
// wait for each move, as a table with -pace does.
const window = 32

// table plays its games one after the other, in one goroutine.
type table struct {
	c      *config
	store  *savepoint.Store[game.Game]
	number int

	finished int    // number of its finished games in the file
	latest   int    // number of its latest game in the file; 0 = none
	resume   int    // number of its latest unfinished game; 0 = none
	at       uint64 // the latest move of that game
}

// play plays until the table has finished its games or ctx is done.
func (t *table) play(ctx context.Context, y *tally) error {
	for t.wants() && ctx.Err() == nil {
		number, by := t.resume, ""
		if number == 0 {
			t.latest++
			number, by = t.latest, "system"
		}
		t.resume = 0
		result, err := t.playGame(ctx, number, by, y)
		if err != nil {
			return fmt.Errorf("table %d: %w", t.number, err)
		}
		if result != "" {
			t.finished++
			y.finished(result)
		}
	}
	return nil
}

func (t *table) wants() bool { return t.c.games == 0 || t.finished < t.c.games }

// playGame continues a game from its latest move. It returns how the game ended, or "" if ctx was
// done first. by is who moves next, or "" for a game that an earlier run started. When playGame
// returns, all of its moves are on disk.
func (t *table) playGame(ctx context.Context, number int, by string, y *tally) (result string, err error) {
	id := gameID(t.number, number)
	room := t.store.Ref(id)
	writes := context.WithoutCancel(ctx) // A move that has started is always completed.
	if by == "" {
		err := room.View(writes, func(s *savepoint.State[game.Game]) error {
			by = stored.Actor(&s.Value)
			return nil
		})
		if err != nil {
			return "", err
		}
	}
	move := func(m *savepoint.Machine[game.Game]) error {
		if now := stored.Actor(m.State()); now != by { // An operator reverted the game, and someone else is to move.
			by = now
			return nil
		}
		e := game.Next(m.State(), dice(t.c.seed, t.number, number, m.Head().Seq+1))
		if e == nil {
			return fmt.Errorf("no move in phase %s", m.State().Phase)
		}
		if err := m.Append(stored.Event(e)); err != nil {
			return err
		}
		by, result = stored.Actor(m.State()), outcome(id, m.State())
		return nil
	}
	var acks [window]*savepoint.Ack // a ring buffer, with the oldest at next
	next := 0
	for ; result == "" && err == nil && ctx.Err() == nil; next = (next + 1) % window {
		t.think(ctx)
		if err = t.awaitMove(acks[next], y); err == nil {
			acks[next] = room.GoUpdate(writes, move, savepoint.By(by))
		}
		if t.c.pace > 0 && err == nil { // There may be spectators.
			err, acks[next] = t.awaitMove(acks[next], y), nil
		}
	}
	for i := range window {
		if e := t.awaitMove(acks[(next+i)%window], y); err == nil {
			err = e
		}
	}
	return result, err
}

// think waits for a bot's thinking time: -pace, plus or minus up to half.
func (t *table) think(ctx context.Context) {
	if t.c.pace == 0 {
		return
	}
	select {
	case <-ctx.Done():
	case <-time.After(t.c.pace/2 + rand.N(t.c.pace)):
	}
}

// awaitMove waits until a move is on disk.
func (t *table) awaitMove(ack *savepoint.Ack, y *tally) error {
	if ack == nil {
		return nil
	}
	head, err := ack.Wait(context.Background())
	if err != nil {
		return err
	}
	y.moves.Add(1)
	if t.c.acked != nil {
		t.c.acked(head.ID, head.Seq)
	}
	return nil
}

// outcome returns how a game ended, or "" if it has not ended.
func outcome(id string, g *game.Game) string {
	if g.Phase != game.GameOver {
		return ""
	}
	var winners, scores []string
	for seat, p := range g.Players {
		if slices.Contains(g.Winners, seat) {
			winners = append(winners, p.Name)
		}
		scores = append(scores, fmt.Sprint(p.Score))
	}
	return fmt.Sprintf("%s: %s won in round %d (%s)", id, strings.Join(winners, " and "), g.Round, strings.Join(scores, ", "))
}
