package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
)

// A Match is a sprint in which each player holds down a button to run.
type Match struct {
	Balance Balance
	Runners []Runner
	Tick    int
	Paid    bool
}

// Balance holds the numbers that a patch may change.
type Balance struct{ Speed, Distance, Prize int }

type Runner struct {
	Account string
	X       int
}

// winner returns the index of the runner who has won, or -1.
func (m *Match) winner() int {
	return slices.IndexFunc(m.Runners, func(r Runner) bool { return r.X >= m.Balance.Distance })
}

func (m *Match) over() bool { return m.winner() >= 0 }

func (m *Match) frame() string { return fmt.Sprint("tick ", m.Tick, ": ", m.Runners) }

// Started is the first event of a match.
type Started struct {
	Balance Balance
	Runners []Runner
}

func (e Started) Apply(m *Match, _ savepoint.Meta) error {
	m.Balance, m.Runners = e.Balance, e.Runners
	return nil
}

// Ticked holds the inputs of one tick: the seats that are running.
type Ticked struct{ Running []int }

func (e Ticked) Apply(m *Match, _ savepoint.Meta) error {
	m.Tick++
	for seat := range m.Runners {
		if slices.Contains(e.Running, seat) {
			m.Runners[seat].X += m.Balance.Speed
		}
	}
	return nil
}

// Settled records that the prize has been paid.
type Settled struct{}

func (Settled) Check(m *Match, _ savepoint.Meta) error {
	if !m.over() {
		return errors.New("the match is not over")
	}
	return nil
}

func (Settled) Apply(m *Match, _ savepoint.Meta) error { m.Paid = true; return nil }

// An Account is a player's profile.
type Account struct{ Gold int }

type Rewarded struct{ Gold int }

func (e Rewarded) Apply(a *Account, _ savepoint.Meta) error { a.Gold += e.Gold; return nil }

// Players stands for your connections to the players of one match. No method may block.
type Players interface {
	Inputs() []int // what has arrived since the last tick
	Send(frame string)
	Close() // closes the connections, so that the clients reconnect
}

// An arena is the server.
type arena struct {
	matches  *savepoint.Store[Match]
	accounts *savepoint.Store[Account]
	rooms    sync.WaitGroup
}

func registerArena(db *savepoint.DB) (a *arena, err error) {
	a = new(arena)
	a.matches, err = savepoint.Register(db, savepoint.Kind[Match]{
		Name:   "match",
		Events: savepoint.Events[Match]{"started": Started{}, "ticked": Ticked{}, "settled": Settled{}},
		Phase: func(m *Match) string {
			if m.Paid {
				return "paid"
			}
			return "playing"
		},
		Final:         []string{"paid"},
		FinalAsStored: true,
		Retention:     savepoint.RetentionPolicy{PurgeAfter: 7 * 24 * time.Hour},
	})
	if err != nil {
		return nil, err
	}
	a.accounts, err = savepoint.Register(db, savepoint.Kind[Account]{
		Name:     "account",
		Events:   savepoint.Events[Account]{"rewarded": Rewarded{}},
		Recorded: true,
	})
	return a, err
}

// resume starts a room for each match that has not been paid.
func (a *arena) resume(ctx context.Context, playersOf func(id string) Players) {
	for head, err := range a.matches.List(ctx, savepoint.ListOptions{Phase: "playing"}) {
		if err != nil {
			log.Print(err)
			continue
		}
		a.rooms.Go(func() { a.room(ctx, head.ID, playersOf(head.ID)) })
	}
}

// room runs a match until it is paid, or the server stops.
func (a *arena) room(ctx context.Context, id string, players Players) {
	defer players.Close()
	for {
		err := a.play(ctx, id, players)
		if err == nil || ctx.Err() != nil {
			return
		}
		log.Printf("match %s continues from its stored state: %v", id, err)
		time.Sleep(time.Second)
	}
}

// play ticks until the match is over, and then pays the winner.
func (a *arena) play(ctx context.Context, id string, players Players) error {
	ticker := time.NewTicker(time.Second / 20)
	defer ticker.Stop()
	var previous *savepoint.Ack
	for over := false; !over; {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		var frame string
		ack := a.matches.GoUpdate(ctx, id, func(m *savepoint.Machine[Match]) error {
			if over = m.State().over(); over {
				return nil
			}
			err := m.Append(Ticked{players.Inputs()})
			frame = m.State().frame()
			return err
		}, savepoint.Within(100*time.Millisecond), savepoint.MustExist())
		if err := errors.Join(failure(previous), failure(ack)); err != nil {
			return err
		}
		previous = ack
		if !over {
			players.Send(frame)
		}
	}
	return a.pay(ctx, id)
}

// failure returns the error of a write that has already failed. It never waits.
func failure(ack *savepoint.Ack) error {
	if ack == nil {
		return nil
	}
	select {
	case <-ack.Done():
		return ack.Err()
	default:
		return nil
	}
}

// pay marks a match as paid and rewards its winner, in one transaction.
func (a *arena) pay(ctx context.Context, id string) error {
	return a.matches.DB().Update(ctx, func(tx *savepoint.Tx) error {
		match, err := a.matches.In(tx, id)
		if err != nil || match.State().Paid {
			return err
		}
		if err := match.Append(Settled{}); err != nil {
			return err
		}
		m := match.State()
		account, err := a.accounts.In(tx, m.Runners[m.winner()].Account)
		if err != nil {
			return err
		}
		return account.Append(Rewarded{m.Balance.Prize})
	})
}

// bots are the players of this example. The one in seat 0 always runs.
type bots struct{ onFrame func(frame string) }

func (b bots) Inputs() []int     { return []int{0} }
func (b bots) Send(frame string) { b.onFrame(frame) }
func (b bots) Close()            { fmt.Println("disconnected") }

// withArena runs fn on a server whose database is at path.
func withArena(path string, fn func(*arena) error) {
	db, err := savepoint.Open(path, nil)
	if err != nil {
		log.Fatal(err)
	}
	a, err := registerArena(db)
	if err == nil {
		err = fn(a)
	}
	if err := errors.Join(err, db.Close()); err != nil {
		log.Fatal(err)
	}
}

// A game with a fixed tick stores the inputs of each tick as one event, and never waits for the disk
// while it plays. Here the server stops in the middle of a match, and the next one finishes it.
func ExampleWithin() {
	dir, err := os.MkdirTemp("", "arena")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "arena.db")
	ctx := context.Background()

	withArena(path, func(a *arena) error {
		first := Started{Balance{Speed: 10, Distance: 30, Prize: 50}, []Runner{{Account: "ann"}, {Account: "bob"}}}
		if _, err := a.matches.Append(ctx, "m1", first, savepoint.IfSeq(0)); err != nil {
			return err
		}
		serving, stop := context.WithCancel(ctx)
		defer stop()
		a.room(serving, "m1", bots{func(frame string) { fmt.Println(frame); stop() }})
		return nil
	})

	for range 2 { // The second of these servers finds nothing to resume.
		withArena(path, func(a *arena) error {
			a.resume(ctx, func(string) Players { return bots{func(frame string) { fmt.Println(frame) }} })
			a.rooms.Wait()
			ann, err := a.accounts.Load(ctx, "ann")
			fmt.Println("ann has", ann.Value.Gold, "gold")
			return err
		})
	}

	withArena(path, func(a *arena) error {
		past, err := a.matches.At(ctx, "m1", savepoint.AtSeq(1+2)) // Started, and two ticks
		fmt.Println("replay of", past.Value.frame())
		return err
	})
	// Output:
	// tick 1: [{ann 10} {bob 0}]
	// disconnected
	// tick 2: [{ann 20} {bob 0}]
	// tick 3: [{ann 30} {bob 0}]
	// disconnected
	// ann has 50 gold
	// ann has 50 gold
	// replay of tick 2: [{ann 20} {bob 0}]
}
