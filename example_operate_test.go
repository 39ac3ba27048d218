package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint"
)

// A Wallet holds a player's gold.
type Wallet struct{ Gold int }

// Won has a bug: it awards only half of the gold.
type Won struct{ Gold int }

var share = 2 // the bug; the correct value is 1

func (e Won) Apply(w *Wallet, _ savepoint.Meta) error { w.Gold += e.Gold / share; return nil }

// A release had a bug in an Apply. The fixed release rebuilds the games from their events.
func ExampleStore_Rebuild() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	games, err := savepoint.Register(db, savepoint.Kind[Wallet]{
		Name:     "wallet",
		Events:   savepoint.Events[Wallet]{"won": Won{}},
		Recorded: true,
	})
	if err != nil {
		log.Fatal(err)
	}
	for _, id := range []string{"g-1", "g-2"} {
		for range 3 {
			_, err := games.Append(ctx, id, Won{Gold: 10})
			if err != nil {
				log.Fatal(err)
			}
		}
	}
	share = 1 // the fixed release starts
	for _, dry := range []bool{true, false} {
		for g, err := range games.List(ctx, savepoint.ListOptions{}) {
			if err != nil {
				log.Fatal(err)
			}
			options := savepoint.RebuildOptions{DryRun: dry, Reason: "half of the gold was missing"}
			rep, err := games.Rebuild(ctx, g.ID, options)
			if errors.Is(err, savepoint.ErrCompacted) { // Some of its moves are archived.
				_, err = games.Unarchive(ctx, g.ID)
				if err != nil {
					log.Fatal(err)
				}
				rep, err = games.Rebuild(ctx, g.ID, options)
			}
			if err != nil {
				log.Fatal(err)
			}
			fmt.Println(g.ID, rep.Differences, "record", rep.Rebuilt)
		}
	}
	// Output:
	// g-1 [Gold: 15 != 30] record 0
	// g-2 [Gold: 15 != 30] record 0
	// g-1 [Gold: 15 != 30] record 4
	// g-2 [Gold: 15 != 30] record 4
}

func ExampleMigration_documents() {
	addStake := savepoint.Migration{
		From: savepoint.V(2, 0, 0), To: savepoint.V(2, 1, 0),
		Up:   func(d savepoint.Doc) (savepoint.Doc, error) { d["Stake"] = 5; return d, nil },
		Down: func(d savepoint.Doc) (savepoint.Doc, error) { delete(d, "Stake"); return d, nil },
	}
	err := savepoint.CheckMigration(addStake, savepoint.Doc{"Turn": 0, "Moves": 2})
	fmt.Println(err)
	// Output: <nil>
}

// In a new version of the application, the state has an additional field, whose value is derived
// from an existing one.
func ExampleStructMigration() {
	type oldGame struct{ Moves int }
	type newGame struct{ Moves, Rounds int }
	m := savepoint.Migration{
		From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0),
		Up:   savepoint.StructMigration(func(o oldGame) (newGame, error) { return newGame{o.Moves, o.Moves / 2}, nil }),
		Down: savepoint.StructMigration(func(n newGame) (oldGame, error) { return oldGame{n.Moves}, nil }),
	}
	fmt.Println(savepoint.CheckMigration(m, savepoint.Doc{"Moves": 7})) // in the application's tests
	d, err := m.Up(savepoint.Doc{"Moves": int64(7)})
	fmt.Println(d["Rounds"], err)
	// Output:
	// <nil>
	// 3 <nil>
}

// Earned is the event of the current release.
type Earned struct{ Gold int }

func (e Earned) Apply(w *Wallet, _ savepoint.Meta) error { w.Gold += e.Gold; return nil }

// EarnedAfterTax is the same event in the next release, which changes Apply without a migration.
type EarnedAfterTax struct{ Gold int }

func (e EarnedAfterTax) Apply(w *Wallet, _ savepoint.Meta) error { w.Gold += e.Gold - 1; return nil }

// With Recorded, the past stays as it was played, and only later moves get a changed rule.
func ExampleKind_recorded() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "games")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "games.db")
	start := func(version savepoint.Version, earned savepoint.Event[Wallet]) *savepoint.Store[Wallet] {
		db, err := savepoint.Open(path, nil)
		if err != nil {
			log.Fatal(err)
		}
		wallets, err := savepoint.Register(db, savepoint.Kind[Wallet]{
			Name:     "wallet",
			Version:  version,
			Events:   savepoint.Events[Wallet]{"earned": earned},
			Recorded: true,
		})
		if err != nil {
			log.Fatal(err)
		}
		return wallets
	}

	wallets := start(savepoint.V(1, 0, 0), Earned{})
	for range 2 {
		_, err := wallets.Append(ctx, "ann", Earned{Gold: 10})
		if err != nil {
			log.Fatal(err)
		}
	}
	if err := wallets.DB().Close(); err != nil {
		log.Fatal(err)
	}

	wallets = start(savepoint.V(1, 1, 0), EarnedAfterTax{}) // The next release takes a tax of 1.
	defer wallets.DB().Close()
	head, err := wallets.Append(ctx, "ann", EarnedAfterTax{Gold: 10})
	if err != nil {
		log.Fatal(err)
	}
	for seq := uint64(1); seq <= head.Seq; seq++ {
		then, err := wallets.At(ctx, "ann", savepoint.AtSeq(seq))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(then.Value.Gold)
	}
	// Output:
	// 10
	// 20
	// 29
}

// A new release replays the games in play before it is deployed.
func ExampleDB_Rehearse() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "games")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "games.db")
	db, err := savepoint.Open(path, nil)
	if err != nil {
		log.Fatal(err)
	}
	wallets, err := savepoint.Register(db, savepoint.Kind[Wallet]{
		Name:     "wallet",
		Events:   savepoint.Events[Wallet]{"earned": Earned{}},
		Recorded: true,
	})
	if err != nil {
		log.Fatal(err)
	}
	_, err = wallets.Append(ctx, "ann", Earned{Gold: 10})
	if err != nil {
		log.Fatal(err)
	}
	if err := db.Close(); err != nil {
		log.Fatal(err)
	}

	// The next release opens the file, or a backup of it.
	db, err = savepoint.Open(path, &savepoint.Options{ReadOnly: true})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	_, err = savepoint.Register(db, savepoint.Kind[Wallet]{
		Name:     "wallet",
		Events:   savepoint.Events[Wallet]{"earned": EarnedAfterTax{}},
		Recorded: true,
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(db.Rehearse(ctx))
	// Output:
	// savepoint: rehearse: the application fails on stored data: 1 problem:
	// 	wallet "ann": record 1 (earned): a replay differs from the recorded state, which stays: Gold: 9 != 10; what to do: if this release or an earlier one has changed a rule on purpose, raise the minor version; otherwise make Apply and Phase give their old results
}
