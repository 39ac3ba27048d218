package savepoint_test

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
)

type Wallet struct{ Gold int }

// Earned is the event of the current release.
type Earned struct{ Gold int }

func (e Earned) Apply(w *Wallet, _ savepoint.Meta) error { w.Gold += e.Gold; return nil }

// EarnedAfterTax is the same event in the next release, which changes Apply without a migration.
type EarnedAfterTax struct{ Gold int }

func (e EarnedAfterTax) Apply(w *Wallet, _ savepoint.Meta) error { w.Gold += e.Gold - 1; return nil }

// A new release replays the games in play before it is deployed.
func ExampleDB_Rehearse() {
	ctx := context.Background()
	file := keptEngine{memory.New()} // stands in for a backup file
	db, err := savepoint.Open("games", &savepoint.Options{Engine: file})
	must(err)
	wallets, err := savepoint.Register(db, savepoint.Kind[Wallet]{Name: "wallet", Events: savepoint.Events[Wallet]{"earned": Earned{}}})
	must(err)
	_, err = wallets.Append(ctx, "ann", Earned{Gold: 10})
	must(err)
	must(db.Close())

	// The next release:
	db, err = savepoint.Open("games", &savepoint.Options{Engine: file, ReadOnly: true})
	must(err)
	defer db.Close()
	_, err = savepoint.Register(db, savepoint.Kind[Wallet]{Name: "wallet", Events: savepoint.Events[Wallet]{"earned": EarnedAfterTax{}}})
	must(err)
	fmt.Println(db.Rehearse(ctx))
	// Output:
	// savepoint: rehearse: the application fails on stored data: 1 problem:
	// 	wallet "ann": record 1 (earned): a replay differs from the stored snapshot 1 (they last matched at record 0): Gold: 9 != 10 (events since the last stored state: earned); what to do: make Apply and Phase give their old results for stored events, for example by putting the new rule behind a new field of the event; if Apply sets a new field of the state, raise Kind.Version and add a migration that computes it; if the stored result is wrong, because of a bug or a field that a rollback lost, deploy anyway (handover.Options.Accept) and call Store.Rebuild
}
