package view_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

// In a Draft, the players take turns to draw a card until the pile is empty.
type Draft struct {
	Players []string
	Bots    map[string]bool
	Next    int
	Pile    []string
	Log     []Entry
}

// An Entry is one line of the move log. Only its player may see the card.
type Entry struct{ Player, Did, Card string }

type Drew struct{}

func (Drew) Check(d *Draft, m savepoint.Meta) error {
	if len(d.Pile) == 0 || m.Actor != d.Players[d.Next] {
		return errors.New("it is not your turn")
	}
	return nil
}

func (Drew) Apply(d *Draft, m savepoint.Meta) error {
	d.Log = append(d.Log, Entry{m.Actor, "drew", d.Pile[0]})
	d.Pile, d.Next = d.Pile[1:], (d.Next+1)%len(d.Players)
	return nil
}

func logFor(d *Draft, viewer string) (entries []Entry) {
	for _, e := range d.Log {
		if e.Player != viewer {
			e.Card = "?"
		}
		entries = append(entries, e)
	}
	return entries
}

const botPause = 10 * time.Millisecond // People need about a second to follow a move.

func botMove(*Draft) savepoint.Event[Draft] { return Drew{} }

func addBots(kind *savepoint.Kind[Draft]) {
	kind.Timer = func(s *savepoint.State[Draft]) (time.Time, savepoint.Event[Draft]) {
		if d := &s.Value; len(d.Pile) > 0 && d.Bots[d.Players[d.Next]] {
			return s.Updated.Add(botPause), botMove(d)
		}
		return time.Time{}, nil // Return a person's turn timer here.
	}
	kind.TimerActor = func(d *Draft) string { return d.Players[d.Next] }
}

// Ann plays against two bots. Her log has every move, even if Watch skips a state.
func Example_moveLogAndBots() {
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	kind := savepoint.Kind[Draft]{
		Name:   "draft",
		Events: savepoint.Events[Draft]{"drew": Drew{}},
		New: func() Draft {
			return Draft{
				Players: []string{"ann", "bot 1", "bot 2"},
				Bots:    map[string]bool{"bot 1": true, "bot 2": true},
				Pile:    []string{"9H", "KS", "2C"},
			}
		},
	}
	addBots(&kind)
	drafts, err := savepoint.Register(db, kind)
	if err != nil {
		log.Fatal(err)
	}
	go drafts.RunTimers(ctx)
	if _, err := drafts.Append(ctx, "d-1", Drew{}, savepoint.By("ann")); err != nil {
		log.Fatal(err)
	}

	shown := 0
	for entries, err := range view.New(drafts, logFor).Watch(ctx, "d-1", "ann") {
		if err != nil {
			log.Fatal(err)
		}
		for _, e := range entries.Value[shown:] {
			fmt.Println(e.Player, e.Did, e.Card)
		}
		if shown = len(entries.Value); shown == 3 {
			break
		}
	}
	// Output:
	// ann drew 9H
	// bot 1 drew ?
	// bot 2 drew ?
}
