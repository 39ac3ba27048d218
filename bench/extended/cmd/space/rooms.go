//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint"
)

// Room is the state of a card game. It stops growing after 20 moves.
type Room struct {
	Turn  int
	Table []string
	Score map[string]int
}

// Played is a move in a Room.
type Played struct {
	Seat int
	Card string
}

// Apply implements savepoint.Event.
func (e Played) Apply(g *Room, _ savepoint.Meta) error {
	g.Table = append(g.Table, e.Card)
	if len(g.Table) > 20 {
		g.Table = g.Table[1:]
	}
	if g.Score == nil {
		g.Score = map[string]int{}
	}
	g.Score[fmt.Sprint("seat ", e.Seat)]++
	g.Turn++
	return nil
}

var roomKind = savepoint.Kind[Room]{Name: "room", Events: savepoint.Events[Room]{"played": Played{}}}

// play makes the moves that the flags ask for, and prints the stages "loaded" and "more".
func play(ctx context.Context, rooms *savepoint.Store[Room]) error {
	first := &load{rooms: rooms}
	if err := first.run(ctx, first.everyRoom); err != nil {
		return err
	}
	log.Print(first)
	if err := printOpen(ctx, "loaded", rooms.DB()); err != nil || *more <= 0 {
		return err
	}
	second := &load{rooms: rooms}
	if err := second.run(ctx, second.randomRooms); err != nil {
		return err
	}
	log.Print("more: ", second)
	return printOpen(ctx, "more", rooms.DB())
}

// A load is a period in which several goroutines make moves.
type load struct {
	rooms *savepoint.Store[Room]
	began time.Time
	moves atomic.Int64

	took, cpu time.Duration // set when run returns
}

// run calls write in each writer's goroutine, with the number of that writer.
func (l *load) run(ctx context.Context, write func(ctx context.Context, writer int) error) error {
	l.began = time.Now()
	cpuBefore := cpuTime()
	errs := make([]error, *writers)
	var wg sync.WaitGroup
	for writer := range *writers {
		wg.Go(func() { errs[writer] = write(ctx, writer) })
	}
	wg.Wait()
	l.took, l.cpu = time.Since(l.began), cpuTime()-cpuBefore
	return errors.Join(errs...)
}

// String summarizes a finished load.
func (l *load) String() string {
	moves := l.moves.Load()
	return fmt.Sprintf("%d events in %v, %.2f us cpu each", moves, l.took, float64(l.cpu.Microseconds())/float64(moves))
}

// everyRoom makes as many moves as -events specifies in each of a writer's rooms.
func (l *load) everyRoom(ctx context.Context, writer int) error {
	for range *events {
		for room := writer; room < *machines; room += *writers {
			if err := l.move(ctx, room); err != nil {
				return err
			}
		}
	}
	return nil
}

// randomRooms makes moves in random rooms for the time that -more specifies.
func (l *load) randomRooms(ctx context.Context, _ int) error {
	for time.Since(l.began) < *more {
		if err := l.move(ctx, rand.IntN(*machines)); err != nil {
			return err
		}
	}
	return nil
}

// move plays a random card in a room, as soon as -rate allows it.
func (l *load) move(ctx context.Context, room int) (err error) {
	for *rate > 0 && float64(l.moves.Load()) > time.Since(l.began).Seconds()*float64(*rate) {
		time.Sleep(time.Millisecond)
	}
	e := Played{Seat: rand.IntN(4), Card: fmt.Sprint("card ", rand.IntN(52))}
	if *noWait {
		l.rooms.Go(ctx, roomID(room), e)
	} else {
		_, err = l.rooms.Append(ctx, roomID(room), e)
	}
	l.moves.Add(1)
	return err
}

func roomID(room int) string {
	n := uint64(room)
	if *random {
		n *= 0x9e3779b97f4a7c15 // An odd factor scatters the numbers, and keeps them distinct.
	}
	return fmt.Sprint("room-", n)
}
