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
	ctx, db, races := inMemory(raceKind())
	defer db.Close()
	play := func(event savepoint.Event[Race], player string) {
		_, err := races.Append(ctx, "r-1", event, savepoint.By(player))
		must(err)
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
	must(db.Update(ctx, func(tx *savepoint.Tx) error {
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
	}, savepoint.By("ann")))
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
	must(err)
	defer db.Close()
	races, err := savepoint.Register(db, raceKind())
	must(err)
	ctx := context.Background()
	for range 2 {
		_, err := races.Append(ctx, "r-1", Stepped{}, savepoint.By("ann"))
		must(err)
		now = now.Add(20 * time.Second)
	}
	must(takeBack(ctx, races, "r-1", "ann"))
	race, err := races.Load(ctx, "r-1")
	fmt.Println(race.Value.Square, race.Value.Deadline.Sub(now), err)
	// Output: 1 10s <nil>
}

// A player undoes her move. The game's rules decide who may do that, and the callback has the state
// to check them.
func ExampleBeforeLast() {
	ctx, db, games := inMemory(gameKind())
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH") // seats 0, 1 and 0
	for _, seat := range []int{1, 0, 1} {
		_, err := games.Update(ctx, "g-1", func(g *savepoint.Machine[Game]) error {
			if g.State().Turn == seat {
				return errors.New("the last move was not yours")
			}
			return g.RevertTo(savepoint.BeforeLast())
		})
		game, _ := games.Load(ctx, "g-1")
		fmt.Println(game.Value.Table, "refused:", errors.Is(err, savepoint.ErrRefused))
	}
	// Output:
	// [7H 9H TH] refused: true
	// [7H 9H] refused: false
	// [7H] refused: false
}

// Two moves are undone and then redone.
func ExampleBeforeUndo() {
	ctx, db, games := inMemory(gameKind())
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH")
	undo, redo := savepoint.BeforeLast(), savepoint.BeforeUndo()
	for _, to := range []savepoint.Point{undo, undo, redo, redo} {
		_, err := games.Update(ctx, "g-1", func(g *savepoint.Machine[Game]) error { return g.RevertTo(to) })
		must(err)
		game, _ := games.Load(ctx, "g-1")
		fmt.Println(game.Value.Table)
	}
	// Output:
	// [7H 9H]
	// [7H]
	// [7H 9H]
	// [7H 9H TH]
}

// A player can undo and redo a move, but cannot undo a move that someone else has made since.
func ExampleMachine_RevertTo() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H")
	revert := func(p savepoint.Point, seen uint64) (savepoint.Head, error) {
		return games.Update(ctx, "g-1", func(g *savepoint.Machine[Game]) error { return g.RevertTo(p) }, savepoint.IfSeq(seen), savepoint.By("bob"))
	}
	show := func(what string) {
		st, err := games.Load(ctx, "g-1")
		must(err)
		fmt.Println(what, st.Value.Table)
	}
	move, err := games.Append(ctx, "g-1", Played{Seat: 1, Card: "9S"}, savepoint.By("bob"))
	must(err)
	undone, err := revert(savepoint.BeforeLast(), move.Seq)
	must(err)
	show("undone:")
	redone, err := revert(savepoint.BeforeUndo(), undone.Seq)
	must(err)
	show("redone:")
	_, err = games.Append(ctx, "g-1", Played{Seat: 0, Card: "TH"}, savepoint.By("ann"))
	must(err)
	_, err = revert(savepoint.BeforeLast(), redone.Seq)
	fmt.Println("too late:", errors.Is(err, savepoint.ErrConflict))
	show("now:")
	// Output:
	// undone: [7H]
	// redone: [7H 9S]
	// too late: true
	// now: [7H 9S TH]
}

// A new game starts from a point in this game's history.
func ExampleStore_Fork() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH")
	_, err := games.Fork(ctx, "g-1", savepoint.AtSeq(2), "g-2")
	must(err)
	_, err = games.Append(ctx, "g-2", Played{Seat: 0, Card: "AS"})
	must(err)
	for _, id := range []string{"g-1", "g-2"} {
		st, err := games.Load(ctx, id)
		must(err)
		fmt.Println(id, st.Value.Table)
	}
	// Output:
	// g-1 [7H 9H TH]
	// g-2 [7H 9H AS]
}

// Compact shortens a machine's log without changing its state.
func ExampleStore_Compact() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H", "TH")
	rep, err := games.Compact(ctx, "g-1", savepoint.AtSeq(2)) // Options.Archive, if set, receives the records
	must(err)
	st, err := games.Load(ctx, "g-1")
	must(err)
	fmt.Println(rep.Records, "records removed, the table is", st.Value.Table)
	// Output: 2 records removed, the table is [7H 9H TH]
}

// A deleted machine keeps its history; Purge would remove it.
func ExampleStore_Delete() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H")
	_, err := games.Delete(ctx, "g-1")
	must(err)
	_, err = games.Load(ctx, "g-1")
	st, atErr := games.At(ctx, "g-1", savepoint.AtSeq(1))
	must(atErr)
	fmt.Println(errors.Is(err, savepoint.ErrDeleted), st.Value.Table)
	// Output: true [7H]
}

// When the last player leaves, the room is removed from the lobby and deleted in one transaction.
func ExampleMachine_Delete() {
	ctx := context.Background()
	db, games := openGames()
	defer db.Close()
	playGame(games, "room-1", "7H")
	playGame(games, "lobby", "room-1")
	must(db.Update(ctx, func(tx *savepoint.Tx) error {
		lobby, err := games.In(tx, "lobby")
		if err != nil {
			return err
		}
		room, err := games.In(tx, "room-1")
		if err != nil {
			return err
		}
		if err := lobby.Append(Ended{}); err != nil {
			return err
		}
		return room.Delete()
	}))
	for head, err := range games.List(ctx, savepoint.ListOptions{Deleted: true}) {
		fmt.Println(head.ID, head.Phase, head.Deleted, err)
	}
	// Output:
	// lobby over false <nil>
	// room-1 turn true <nil>
}

// A player leaves a game that is still running, and what he said is removed from its records.
func ExampleStore_Redact() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	games, err := savepoint.Register(db, document.Kind("game"))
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

// Before you set RetentionPolicy.PurgeAfter, check what it would delete.
func ExampleDB_PreviewExpiry() {
	kind := gameKind()
	kind.Final = []string{"over"}
	db, err := savepoint.Open(savepoint.Memory, nil)
	must(err)
	defer db.Close()
	games, err := savepoint.Register(db, kind)
	must(err)
	ctx := context.Background()
	playGame(games, "in-play", "7H")
	_, err = games.Append(ctx, "finished", Ended{})
	must(err)
	time.Sleep(20 * time.Millisecond)

	rep, err := db.PreviewExpiry(ctx, time.Millisecond) // typically 90 * 24 * time.Hour
	must(err)
	for _, m := range rep.Machines {
		fmt.Println(m.ID, "would be purged:", m.Purged)
	}
	// Output: finished would be purged: true
}

// Erase a value from recorded states, even if a rule that no longer exists has put it there.
func ExampleStore_RedactWith() {
	kind := gameKind()
	kind.Recorded = true
	_, db, games := inMemory(kind)
	defer db.Close()
	playGame(games, "g-1", "Ann's joker", "7H")

	ctx := context.Background()
	editRecord := func(r *savepoint.Record[Game]) error {
		r.Event = Played{Card: "joker"}
		return nil
	}
	must(games.RedactWith(ctx, "g-1", []uint64{1}, editRecord, savepoint.RedactOptions[Game]{
		State: func(g *Game, _ savepoint.Meta) error {
			g.Table[0] = "joker"
			return nil
		},
	}))
	now, err := games.Load(ctx, "g-1")
	fmt.Println(now.Value.Table, err)
	// Output: [joker 7H] <nil>
}
