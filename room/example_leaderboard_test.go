package room_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/room"
)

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
