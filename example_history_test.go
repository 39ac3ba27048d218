package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

// Race is a board game in which each turn has a deadline.
type Race struct {
	Square   int
	Deadline time.Time
	Over     bool
}

type (
	Stepped struct{}
	Rolled  struct{}
	TimeUp  struct{}
)

func (Stepped) Apply(r *Race, m savepoint.Meta) error {
	r.Square, r.Deadline = r.Square+1, m.Time.Add(30*time.Second)
	return nil
}

func (Rolled) Apply(r *Race, m savepoint.Meta) error {
	r.Square, r.Deadline = r.Square+1+m.Rand().IntN(6), m.Time.Add(30*time.Second)
	return nil
}

func (TimeUp) Apply(r *Race, _ savepoint.Meta) error { r.Over = true; return nil }

func raceKind() savepoint.Kind[Race] {
	kind := savepoint.Kind[Race]{
		Name:   "race",
		Events: savepoint.Events[Race]{"stepped": Stepped{}, "rolled": Rolled{}, "time_up": TimeUp{}},
		Phase: func(r *Race) string {
			if r.Over {
				return "over"
			}
			return "playing"
		},
		Final:         []string{"over"},
		FinalAsStored: true,
		Recorded:      true,
	}
	addDeadline(&kind)
	return kind
}

func addDeadline(kind *savepoint.Kind[Race]) {
	kind.Timer = func(s *savepoint.State[Race]) (time.Time, savepoint.Event[Race]) {
		return s.Value.Deadline, TimeUp{}
	}
	kind.Resume = func(r *Race, paused time.Duration) {
		if !r.Deadline.IsZero() {
			r.Deadline = r.Deadline.Add(paused)
		}
	}
}

func takeBack(ctx context.Context, races *savepoint.Store[Race], id, player string) error {
	_, err := races.Update(ctx, id, func(m *savepoint.Machine[Race]) error {
		undo, err := m.Preview(savepoint.BeforeLast())
		if err != nil {
			return err
		}
		switch move := undo.Undone[0]; {
		case m.Head().Phase == "over" && undo.To.Phase != "over":
			return errors.New("the game is over")
		case move.Actor != player:
			return errors.New("the last move was not yours")
		case move.Drew:
			return errors.New("you cannot roll again")
		case move.Joint:
			return errors.New("a trade cannot be taken back")
		}
		return m.RevertTo(savepoint.BeforeLast())
	}, savepoint.By(player))
	return err
}

// The rules of the game decide which moves a player may undo.
func ExampleMachine_Preview() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	races, err := savepoint.Register(db, raceKind())
	if err != nil {
		log.Fatal(err)
	}
	play := func(event savepoint.Event[Race], player string) {
		_, err := races.Append(ctx, "r-1", event, savepoint.By(player))
		if err != nil {
			log.Fatal(err)
		}
	}
	try := func(player string) {
		if no, ok := errors.AsType[*savepoint.RefusedError](takeBack(ctx, races, "r-1", player)); ok {
			fmt.Println(no.Why)
		} else {
			fmt.Println("taken back")
		}
	}
	play(Stepped{}, "ann")
	try("bob")
	try("ann")
	try("ann")
	play(Rolled{}, "ann")
	try("ann")
	err = db.Update(ctx, func(tx *savepoint.Tx) error {
		for _, id := range []string{"r-1", "r-2"} {
			race, err := races.In(tx, id)
			if err == nil {
				err = race.Append(Stepped{})
			}
			if err != nil {
				return err
			}
		}
		return nil
	}, savepoint.By("ann"))
	if err != nil {
		log.Fatal(err)
	}
	try("ann")
	play(TimeUp{}, "ann")
	try("ann")
	// Output:
	// the last move was not yours
	// taken back
	// there is nothing to undo
	// you cannot roll again
	// a trade cannot be taken back
	// the game is over
}

// After an undo, the player has the 10 seconds that were left, although the old deadline has
// passed.
func ExampleKind_resume() {
	now := time.Date(2030, 1, 7, 12, 0, 0, 0, time.UTC)
	db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Now: func() time.Time { return now }, NoVerify: true})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	races, err := savepoint.Register(db, raceKind())
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	for range 2 {
		_, err := races.Append(ctx, "r-1", Stepped{}, savepoint.By("ann"))
		if err != nil {
			log.Fatal(err)
		}
		now = now.Add(20 * time.Second)
	}
	if err := takeBack(ctx, races, "r-1", "ann"); err != nil {
		log.Fatal(err)
	}
	race, err := races.Load(ctx, "r-1")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(race.Value.Square, race.Value.Deadline.Sub(now))
	// Output: 1 10s
}

// A player leaves a game that is still running, and what he said is removed from its records.
func ExampleStore_Redact() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	kind := document.Kind("game")
	kind.Recorded = true
	games, err := savepoint.Register(db, kind)
	if err != nil {
		log.Fatal(err)
	}
	for _, who := range []string{"Ann", "Bob"} {
		if _, err := games.Save(ctx, "g-1", savepoint.Doc{"last": who}, savepoint.By(who)); err != nil {
			log.Fatal(err)
		}
	}
	page, err := games.Query(ctx, savepoint.Query{Actor: "Bob"})
	if err != nil {
		log.Fatal(err)
	}
	for _, found := range page.Records {
		err := games.Redact(ctx, found.ID, []uint64{found.Seq}, func(r *savepoint.Record[savepoint.Doc]) error {
			r.Event.(*savepoint.Replaced[savepoint.Doc]).State["last"] = "a player who left"
			r.Actor = ""
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	now, err := games.Load(ctx, "g-1")
	fmt.Println(now.Value, err)
	// Output: map[last:a player who left] <nil>
}
