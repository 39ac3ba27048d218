package room_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/room"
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
	Running bool
	X       int
}

// winner returns the seat of the runner who has won, or -1.
func (m *Match) winner() int {
	return slices.IndexFunc(m.Runners, func(r Runner) bool { return r.X >= m.Balance.Distance })
}

// Started is the first event of a match.
type Started struct {
	Balance Balance
	Runners []Runner
}

func (e Started) Apply(m *Match, _ savepoint.Meta) error {
	m.Balance, m.Runners = e.Balance, e.Runners
	return nil
}

// A Button is a player's input.
type Button struct{ Down bool }

// Ticked holds the inputs of one tick.
type Ticked struct{ Inputs []room.Input[Button] }

func (e Ticked) Apply(m *Match, _ savepoint.Meta) error {
	m.Tick++
	for seat := range m.Runners {
		r := &m.Runners[seat]
		for _, in := range e.Inputs {
			if in.Player == r.Account {
				r.Running = in.Value.Down
			}
		}
		if r.Running {
			r.X += m.Balance.Speed
		}
	}
	return nil
}

// Settled records that the prize has been paid.
type Settled struct{}

func (Settled) Apply(m *Match, _ savepoint.Meta) error { m.Paid = true; return nil }

var matchKind = savepoint.Kind[Match]{
	Name:       "match",
	Events:     savepoint.Events[Match]{"started": Started{}, "ticked": Ticked{}, "settled": Settled{}},
	Unrecorded: true,
	Phase: func(m *Match) string {
		if m.Paid {
			return "paid"
		}
		return "playing"
	},
	Final:         []string{"paid"},
	FinalAsStored: true,
	Retention:     savepoint.RetentionPolicy{PurgeAfter: 7 * 24 * time.Hour},
}

// An Account is a player's profile.
type Account struct {
	Name string
	Gold int
}

type SignedUp struct{ Name string }

func (e SignedUp) Apply(a *Account, _ savepoint.Meta) error { a.Name = e.Name; return nil }

type Rewarded struct{ Gold int }

func (e Rewarded) Apply(a *Account, _ savepoint.Meta) error { a.Gold += e.Gold; return nil }

var accountKind = savepoint.Kind[Account]{
	Name:   "account",
	Events: savepoint.Events[Account]{"signed_up": SignedUp{}, "rewarded": Rewarded{}},
}

func sprint(accounts *savepoint.Store[Account]) room.Game[Match, Button] {
	return room.Game[Match, Button]{
		Rate:   20,
		Phases: []string{"playing"},
		Tick: func(_ *Match, inputs []room.Input[Button]) savepoint.Event[Match] {
			return Ticked{inputs}
		},
		Frame: func(m *Match, _ string) ([]byte, error) {
			return fmt.Appendf(nil, "%d to %d", m.Runners[0].X, m.Runners[1].X), nil
		},
		Over: func(m *Match) bool { return m.winner() >= 0 },
		Pay: func(m *Match, p *room.Payout) savepoint.Event[Match] {
			p.Give(accounts, m.Runners[m.winner()].Account, Rewarded{m.Balance.Prize})
			return Settled{}
		},
	}
}

// routes connects the rooms to browsers. Frames are server-sent events, and inputs are requests.
func routes(rooms *room.Rooms[Match, Button], playerOf func(*http.Request) string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /matches/{id}/{button}", func(w http.ResponseWriter, r *http.Request) {
		if rooms.Send(r.PathValue("id"), playerOf(r), Button{Down: r.PathValue("button") == "down"}) != nil {
			http.Error(w, "the input was not accepted", http.StatusConflict)
		}
	})
	mux.HandleFunc("GET /matches/{id}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "retry: 100\n\n")
		out := http.NewResponseController(w)
		for frame, err := range rooms.Frames(r.Context(), r.PathValue("id"), "") {
			if errors.Is(err, savepoint.ErrNotFound) {
				break
			} else if err != nil {
				return // The browser reconnects.
			}
			out.SetWriteDeadline(time.Now().Add(3 * time.Second))
			fmt.Fprintf(w, "data: %s\n\n", frame)
			if out.Flush() != nil {
				return
			}
		}
		out.SetWriteDeadline(time.Now().Add(3 * time.Second))
		fmt.Fprint(w, "event: end\ndata:\n\n")
	})
	return mux
}

// serve runs a server on the file at path, until fn returns.
func serve(path string, fn func(context.Context, *room.Rooms[Match, Button], *savepoint.Store[Account]) error) {
	db, err := savepoint.Open(path, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	matches, err := savepoint.Register(db, matchKind)
	if err != nil {
		log.Fatal(err)
	}
	accounts, err := savepoint.Register(db, accountKind)
	if err != nil {
		log.Fatal(err)
	}

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	rooms, err := room.Run(ctx, matches, sprint(accounts))
	if err != nil {
		log.Fatal(err)
	}
	if err := fn(ctx, rooms, accounts); err != nil {
		log.Fatal(err)
	}
}

// A server stops after it has started a match, and the next one finishes it.
func Example() {
	dir, err := os.MkdirTemp("", "sprint")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "sprint.db")

	serve(path, func(ctx context.Context, rooms *room.Rooms[Match, Button], accounts *savepoint.Store[Account]) error {
		if _, err := accounts.Append(ctx, "p1", SignedUp{"Ann"}); err != nil {
			return err
		}
		first := Started{Balance{Speed: 10, Distance: 30, Prize: 50}, []Runner{{Account: "p1"}, {Account: "p2"}}}
		return rooms.Start(ctx, "m1", first)
	})

	serve(path, func(ctx context.Context, rooms *room.Rooms[Match, Button], accounts *savepoint.Store[Account]) error {
		server := routes(rooms, func(*http.Request) string { return "p1" })
		server.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/matches/m1/down", nil))
		stream := httptest.NewRecorder()
		server.ServeHTTP(stream, httptest.NewRequest("GET", "/matches/m1", nil))
		events := strings.Split(stream.Body.String(), "\n\n")

		ann, err := accounts.Load(ctx, "p1")
		fmt.Printf("%s\n%s has %d gold\n", events[len(events)-3], ann.Value.Name, ann.Value.Gold)
		return err
	})
	// Output:
	// data: 30 to 0
	// Ann has 50 gold
}

// A Board holds the points of players or teams, by their IDs.
type Board struct{ Points map[string]int }

type Scored struct {
	ID     string
	Points int
}

func (e Scored) Apply(b *Board, _ savepoint.Meta) error {
	b.Points[e.ID] += e.Points
	return nil
}

var boardKind = savepoint.Kind[Board]{
	Name:     "board",
	New:      func() Board { return Board{Points: map[string]int{}} },
	Events:   savepoint.Events[Board]{"scored": Scored{}},
	Recorded: true,
}

// top returns the n best players that still have a profile.
func top(ctx context.Context, b Board, accounts *savepoint.Store[Account], n int) (lines []string, err error) {
	byPoints := func(x, y string) int { return cmp.Or(b.Points[y]-b.Points[x], cmp.Compare(x, y)) }
	for _, id := range slices.SortedFunc(maps.Keys(b.Points), byPoints) {
		account, err := accounts.Load(ctx, id)
		if errors.Is(err, savepoint.ErrNotFound) {
			continue // The player was purged.
		} else if err != nil {
			return nil, err
		}
		if lines = append(lines, fmt.Sprint(account.Value.Name, " ", b.Points[id])); len(lines) == n {
			break
		}
	}
	return lines, nil
}

// The leaderboard of a day is a machine, which the payout writes along with the prize.
func Example_leaderboard() {
	check := func(_ any, err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	db, err := savepoint.Open(savepoint.Memory, nil)
	check(db, err)
	defer db.Close()
	matches, err := savepoint.Register(db, matchKind)
	check(matches, err)
	accounts, err := savepoint.Register(db, accountKind)
	check(accounts, err)
	boards, err := savepoint.Register(db, boardKind)
	check(boards, err)

	now := func() time.Time { return time.Date(2026, 3, 1, 18, 0, 0, 0, time.UTC) } // time.Now in a server

	game := sprint(accounts)
	game.Pay = func(m *Match, p *room.Payout) savepoint.Event[Match] {
		winner := m.Runners[m.winner()].Account
		if p.Give(accounts, winner, Rewarded{m.Balance.Prize}) {
			p.Add(boards, now().UTC().Format(time.DateOnly), Scored{winner, m.Balance.Prize})
		}
		return Settled{}
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	rooms, err := room.Run(ctx, matches, game)
	check(rooms, err)

	check(accounts.Append(ctx, "p1", SignedUp{"Ann"}))
	check(accounts.Append(ctx, "p2", SignedUp{"Bob"}))
	for i, winner := range []string{"p2", "p1", "p2"} {
		id := fmt.Sprint("m", i)
		runners := []Runner{{Account: winner, Running: true}, {Account: "bot"}}
		check(nil, rooms.Start(ctx, id, Started{Balance{Speed: 10, Distance: 10, Prize: 50}, runners}))
		for frame, err := range rooms.Frames(ctx, id, "") { // The frames end when the match is paid.
			check(frame, err)
		}
	}

	show := func() {
		board, err := boards.Load(ctx, "2026-03-01")
		check(board, err)
		lines, err := top(ctx, board.Value, accounts, 10)
		check(lines, err)
		fmt.Println(lines)
	}
	show()
	check(nil, accounts.Purge(ctx, "p2"))
	show()
	// Output:
	// [Bob 100 Ann 50]
	// [Ann 50]
}
