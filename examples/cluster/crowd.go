package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// crowd collects statistics about the players' moves.
type crowd struct {
	mu      sync.Mutex
	moves   int
	active  map[int]bool // the players that have moved since the last status line
	longest time.Duration
}

// play runs the players until ctx is canceled, and prints a status line every second.
func play(ctx context.Context, gateway string, players int, think time.Duration) error {
	c := crowd{active: map[int]bool{}}
	errs := make([]error, players)
	var all sync.WaitGroup
	for i := range players {
		p := player{gateway: gateway, name: fmt.Sprint("player-", i+1), think: think}
		p.acked = func(_ Move, took time.Duration) { c.count(i, took) }
		all.Go(func() { errs[i] = p.play(ctx) })
	}
	for tick := time.Tick(time.Second); ctx.Err() == nil; {
		select {
		case at := <-tick:
			fmt.Println(at.Format(time.TimeOnly), c.line(players))
		case <-ctx.Done():
		}
	}
	all.Wait()
	fmt.Printf("%d moves acknowledged; the longest wait for one was %v\n", c.moves, c.longest.Round(time.Millisecond))
	return errors.Join(errs...)
}

func (c *crowd) count(player int, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.moves++
	c.active[player] = true
	c.longest = max(c.longest, took)
}

// line returns a status line that covers the time since the previous one.
func (c *crowd) line(players int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer clear(c.active)
	return fmt.Sprintf("%3d of %d players have moved, %d moves so far", len(c.active), players, c.moves)
}
