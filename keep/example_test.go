package keep_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// Table and Player are the structs of a server that was not written for savepoint.
type Table struct {
	mu       sync.Mutex
	players  []*Player
	turn     *Player
	deadline time.Time
}

type Player struct {
	name  string
	score int
	table *Table
	conn  net.Conn
}

func newTable(names ...string) *Table {
	t := new(Table)
	for _, name := range names {
		t.players = append(t.players, &Player{name: name, table: t})
	}
	t.turn = t.players[0]
	return t
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func Example() {
	ctx := context.Background()
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	tables := must(keep.Register(db, keep.Kind[Table]{Name: "table"}))
	fmt.Println("not stored:", tables.Skipped())

	t := newTable("ann", "bob")
	must(tables.Save(ctx, "t1", t))

	t.mu.Lock()
	t.turn.score += 12
	t.turn = t.players[1]
	must(tables.Save(ctx, "t1", t)) // It stores only these two changes.
	t.mu.Unlock()

	for state, err := range tables.Active(ctx) { // as after a restart
		t := must(state, err).Value
		fmt.Println(state.ID, t.players[0].score, t.turn == t.players[1], t.turn.table == t)
	}
	// Output:
	// not stored: [Player.conn (connection) Table.mu (lock)]
	// t1 12 true true
}

// Go lets other goroutines use the game while the save waits for the disk.
func ExampleStore_Go() {
	ctx := context.Background()
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	tables := must(keep.Register(db, keep.Kind[Table]{Name: "table"}))
	t := newTable("ann", "bob")

	t.mu.Lock()
	t.turn.score++
	message := fmt.Sprintf("%s has %d", t.turn.name, t.turn.score)
	ack := tables.Go(ctx, "t1", t)
	t.mu.Unlock()

	if _, err := ack.Wait(ctx); err == nil {
		fmt.Println("broadcast:", message)
	}
	// Output: broadcast: ann has 1
}

// A move that cannot be saved is rolled back in memory.
func ExampleStore_Reload() {
	ctx := context.Background()
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	tables := must(keep.Register(db, keep.Kind[Table]{Name: "table"}))
	t := newTable("ann", "bob")
	ann := t.players[0]
	must(tables.Save(ctx, "t1", t))

	ann.score = 99
	if _, err := tables.Save(ctx, "t1", t, savepoint.IfSeq(7)); err != nil {
		must(tables.Reload(ctx, "t1", t))
	}
	fmt.Println(ann.score, t.players[0] == ann)
	// Output: 0 true
}

func ExampleStore_Revert() {
	ctx := context.Background()
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	tables := must(keep.Register(db, keep.Kind[Table]{Name: "table"}))
	t := newTable("ann", "bob")
	must(tables.Save(ctx, "t1", t))
	t.turn = t.players[1]
	must(tables.Save(ctx, "t1", t))

	must(tables.Revert(ctx, "t1", t, savepoint.BeforeLast()))
	fmt.Println("after undo:", t.turn.name)
	must(tables.Revert(ctx, "t1", t, savepoint.BeforeUndo()))
	fmt.Println("after redo:", t.turn.name)
	// Output:
	// after undo: ann
	// after redo: bob
}

func ExampleStore_RunTimers() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	tables := must(keep.Register(db, keep.Kind[Table]{
		Name:     "table",
		Deadline: func(t *Table) time.Time { return t.deadline },
	}))
	t := newTable("ann", "bob")
	t.deadline = time.Now().Add(10 * time.Millisecond)
	must(tables.Save(ctx, "t1", t))

	err := tables.RunTimers(ctx, func(ctx context.Context, id string) error {
		t.mu.Lock() // A server would look the table up by id.
		defer t.mu.Unlock()
		if t.deadline.IsZero() || time.Now().Before(t.deadline) {
			return nil // The player has moved just in time.
		}
		fmt.Println(t.turn.name, "ran out of time")
		t.turn, t.deadline = t.players[1], time.Now().Add(30*time.Second)
		defer stop()
		_, err := tables.Save(ctx, id, t)
		return err
	})
	fmt.Println(err)
	// Output:
	// ann ran out of time
	// context canceled
}

func ExampleMigration() {
	type ScoresV1 struct{ points map[string]int }
	type Scores struct{ rounds map[string][]int }
	kind := keep.Kind[Scores]{
		Name:    "scores",
		Version: savepoint.V(2, 0, 0),
		Migrations: []keep.Migration{{
			From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0),
			Up: func(old *ScoresV1) (*Scores, error) {
				s := &Scores{rounds: map[string][]int{}}
				for name, points := range old.points {
					s.rounds[name] = []int{points}
				}
				return s, nil
			},
		}},
	}

	ctx := context.Background()
	dir := must(os.MkdirTemp("", "scores"))
	defer os.RemoveAll(dir)
	db := must(savepoint.Open(dir+"/games.db", nil))
	v1 := must(keep.Register(db, keep.Kind[ScoresV1]{Name: "scores"}))
	must(v1.Save(ctx, "s1", &ScoresV1{map[string]int{"ann": 7}}))
	db.Close()

	db = must(savepoint.Open(dir+"/games.db", nil))
	defer db.Close()
	v2 := must(keep.Register(db, kind))
	fmt.Println(must(v2.Load(ctx, "s1")).Value.rounds)
	// Output: map[ann:[7]]
}

func ExampleStore_Redact() {
	ctx := context.Background()
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	tables := must(keep.Register(db, keep.Kind[Table]{Name: "table"}))
	t := newTable("ann")
	must(tables.Save(ctx, "t1", t))
	t.players = append(t.players, &Player{name: "bob", table: t})
	must(tables.Save(ctx, "t1", t, savepoint.By("bob")))

	err := tables.Redact(ctx, "t1", func(t *Table, meta *savepoint.Meta) error {
		for _, p := range t.players {
			if p.name == "bob" {
				p.name = "a former player"
			}
		}
		if meta.Actor == "bob" {
			meta.Actor = ""
		}
		return nil
	})
	must(tables.Reload(ctx, "t1", must(t, err)))
	fmt.Println(t.players[1].name)
	// Output: a former player
}

// Send holds a message back until the move that caused it is complete and on disk.
func ExampleStore_Send() {
	tables, _, err := keep.Open(savepoint.Memory, keep.Kind[Table]{Name: "table"})
	if err != nil {
		log.Fatal(err)
	}
	defer tables.Machines().DB().Close()
	t, sent := newTable("ann", "bob"), make(chan string, 1)

	t.mu.Lock()
	t.turn.score++
	message := t.turn.name + " has scored"
	tables.Send("t1", t, &t.mu, func() { sent <- message })
	t.turn = t.players[1] // The move is not over yet.
	t.mu.Unlock()

	fmt.Println(<-sent)
	fmt.Println("stored turn:", must(tables.Load(context.Background(), "t1")).Value.turn.name)
	// Output:
	// ann has scored
	// stored turn: bob
}
