package savepoint_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
)

// With a backup URL, a server on an empty disk continues where the last one stopped.
func ExampleOpen_backupURL() {
	elsewhere, err := os.MkdirTemp("", "backup")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(elsewhere)
	url := "file:///" + strings.TrimPrefix(filepath.ToSlash(elsewhere), "/") // or s3://studio/games

	for range 2 {
		disk, err := os.MkdirTemp("", "disk")
		if err != nil {
			log.Fatal(err)
		}
		db, err := savepoint.Open(filepath.Join(disk, "games.db"), &savepoint.Options{Backup: backup.Options{URL: url}})
		if err != nil {
			log.Fatal(err)
		}
		games, err := savepoint.Register(db, document.Kind("games"))
		if err != nil {
			log.Fatal(err)
		}
		head, err := games.Append(context.Background(), "g-1", document.Transition{Action: "play"})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("move", head.Seq)
		if err := db.Close(); err != nil {
			log.Fatal(err)
		}
		os.RemoveAll(disk) // The host is lost.
	}
	// Output:
	// move 1
	// move 2
}
