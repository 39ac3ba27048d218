package mirror_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/mirror"
)

// A directory receives the latest snapshot of each game. Close stores a snapshot of each game that
// was played, so the directory is complete afterwards.
func ExampleDir() {
	dir, err := os.MkdirTemp("", "mirror")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	opts := &savepoint.Options{Mirrors: []mirror.Mirror{mirror.Dir(dir)}}
	db, err := savepoint.Open(savepoint.Memory, opts)
	if err != nil {
		log.Fatal(err)
	}
	games, err := savepoint.Register(db, document.Kind("game"))
	if err != nil {
		log.Fatal(err)
	}
	if _, err := games.Save(context.Background(), "g-1", savepoint.Doc{"turn": 1}); err != nil {
		log.Fatal(err)
	}
	if err := db.Close(); err != nil {
		log.Fatal(err)
	}
	fmt.Println("snapshots in the mirror:", db.Stats().Mirrors.Stored)
	// Output: snapshots in the mirror: 1
}
