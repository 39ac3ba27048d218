package salvage_test

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/salvage"
)

type Purse struct{ Gold int }

type Paid struct{ Gold int }

func (e Paid) Apply(p *Purse, _ savepoint.Meta) error { p.Gold += e.Gold; return nil }

// This example salvages a file that has lost its first two pages, without which it cannot be
// opened.
func ExampleFile() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "salvage")
	must(err)
	defer os.RemoveAll(dir)
	damaged, fresh := filepath.Join(dir, "cards.db"), filepath.Join(dir, "new.db")

	db, purses := open(damaged)
	for range 5 {
		_, err := purses.Append(ctx, "ann", Paid{Gold: 10})
		must(err)
	}
	must(db.Close())
	file, err := os.OpenFile(damaged, os.O_RDWR, 0)
	must(err)
	_, err = file.Write(bytes.Repeat([]byte{0}, 2*os.Getpagesize()))
	must(err)
	must(file.Close())

	report, err := salvage.File(ctx, damaged, fresh, nil)
	must(err)
	fmt.Println(report.Machines, "machine,", report.Records, "records,", report.Lost, "lost")

	db, purses = open(fresh)
	ann, err := purses.Load(ctx, "ann")
	must(err)
	fmt.Println(ann.Value.Gold, "gold")
	must(db.Close())
	// Output:
	// 1 machine, 5 records, 0 lost
	// 50 gold
}

func open(path string) (*savepoint.DB, *savepoint.Store[Purse]) {
	db, err := savepoint.Open(path, nil)
	must(err)
	s, err := savepoint.Register(db, savepoint.Kind[Purse]{Name: "purse", Events: savepoint.Events[Purse]{"paid": Paid{}}})
	must(err)
	return db, s
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
