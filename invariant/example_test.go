package invariant_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/invariant"
)

// Table is a game in which three players put chips into a pot.
type Table struct {
	Chips [3]int
	Pot   int
	Seat  int // the seat to move
}

type Bet struct{ Chips int }

func (e Bet) Apply(t *Table, _ savepoint.Meta) error {
	t.Chips[t.Seat] = max(0, t.Chips[t.Seat]-e.Chips) // a bug: players can bet more than they have
	t.Pot += e.Chips
	t.Seat = (t.Seat + 1) % 3
	return nil
}

func tableKind() savepoint.Kind[Table] {
	return savepoint.Kind[Table]{
		Name:   "table",
		New:    func() Table { return Table{Chips: [3]int{100, 100, 100}} },
		Events: savepoint.Events[Table]{"bet": Bet{}},
	}
}

const tableRules = "{\"kind\": \"table\", \"rules\": [{\"rule\": \"`Pot` and `Chips.*` add up to 300\"}]}"

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func Example() {
	ctx := context.Background()
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	tables := must(savepoint.Register(db, tableKind()))
	for game := range 200 {
		for move := range 6 {
			must(tables.Append(ctx, fmt.Sprint("game-", game), Bet{1 + game%40 + move}))
		}
	}

	rules := must(invariant.Learn(ctx, db, "table", savepoint.ListOptions{}))
	if rules.Warning != "" {
		log.Fatal(rules.Warning) // There are too few games to trust the rules.
	}
	fmt.Println(rules) // To save them as a file, use json.MarshalIndent(rules, "", "\t").

	must(tables.Append(ctx, "game-7", Bet{500}))
	for v, err := range rules.Check(ctx, db, savepoint.ListOptions{}) {
		fmt.Println(must(v, err))
	}
	// Output:
	// table: 6 rules from 200 machines, 1200 states; the unseen half dropped 0
	//
	// Core rules:
	// `Pot` and `Chips.*` add up to 300 (100 machines)
	//
	// Other rules:
	// the length of `Chips` is 3 (100 machines)
	// `Seat` is 0 to 2 (100 machines)
	// `Chips.*` is at most 100 (100 machines)
	// `Pot` never falls (100 machines)
	// `Chips.*` never rises (100 machines)
	// table "game-7" at 7: `Pot` and `Chips.*` add up to 300, but the sum is 719
}

func ExampleWatcher() {
	ctx := context.Background()
	rules := must(invariant.Parse([]byte(tableRules)))
	watcher := must(invariant.NewWatcher(rules, slog.New(slog.DiscardHandler)))
	db := must(savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{watcher.Hooks()}}))
	defer db.Close()
	tables := must(savepoint.Register(db, tableKind()))
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go watcher.Run(ctx, db) // From now on, violations appear in the log and in db.Health().

	for _, chips := range []int{10, 500, 10} {
		must(tables.Append(ctx, "game-1", Bet{chips}))
	}
	for seq := uint64(3); seq > 0; seq-- { // Find a point that violates no rule.
		r := must(tables.Recover(ctx, "game-1", savepoint.RecoverOptions{To: savepoint.AtSeq(seq), DryRun: true}))
		fmt.Println(seq, r.Violations)
	}
	// Output:
	// 3 [`Pot` and `Chips.*` add up to 300]
	// 2 [`Pot` and `Chips.*` add up to 300]
	// 1 []
}

func ExampleValidator() {
	db := must(savepoint.Open(savepoint.Memory, nil))
	defer db.Close()
	kind := tableKind()
	kind.Validate = must(invariant.Validator(must(invariant.Parse([]byte(tableRules))), kind))
	tables := must(savepoint.Register(db, kind))

	_, err := tables.Append(context.Background(), "game-1", Bet{500})
	fmt.Println(err)
	// Output:
	// savepoint: append to table "game-1": the state after "bet" is not valid: invariant: `Pot` and `Chips.*` add up to 300, but the sum is 700
}
