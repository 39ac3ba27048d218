package savepoint_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/liap-tui/savepoint"
)

// A backup is taken while the games continue. To restore it, copy it to the path of the database
// and open it.
func ExampleDB_BackupFile() {
	dir, err := os.MkdirTemp("", "backup")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	db, err := savepoint.Open(filepath.Join(dir, "games.db"), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	games, err := savepoint.Register(db, gameKind())
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	_, _ = games.Append(ctx, "g-1", Played{Seat: 0, Card: "7H"})
	if _, err := db.BackupFile(ctx, filepath.Join(dir, "backup.db")); err != nil {
		log.Fatal(err)
	}

	backup, err := savepoint.Open(filepath.Join(dir, "backup.db"), &savepoint.Options{ReadOnly: true})
	if err != nil {
		log.Fatal(err)
	}
	defer backup.Close()
	old, err := savepoint.Register(backup, gameKind())
	if err != nil {
		log.Fatal(err)
	}
	game, err := old.Load(ctx, "g-1")
	fmt.Println(game.Value.Table, err)
	// Output: [7H] <nil>
}

// A backup is taken every day, and overwritten a week later.
func ExampleDB_BackupFile_daily() {
	dir, err := os.MkdirTemp("", "games") // the backups belong on another disk, or another machine
	must(err)
	defer os.RemoveAll(dir)
	db, err := savepoint.Open(filepath.Join(dir, "games.db"), nil)
	must(err)
	defer db.Close()
	daily := func(now time.Time) {
		if _, err := db.BackupFile(context.Background(), filepath.Join(dir, "games-"+now.Weekday().String()+".db")); err != nil {
			log.Print("no backup today: ", err)
		}
	}
	daily(time.Date(2030, 1, 7, 4, 0, 0, 0, time.UTC)) // in a server: for now := range time.Tick(24 * time.Hour) { daily(now) }

	files, err := filepath.Glob(filepath.Join(dir, "games-*"))
	fmt.Println(len(files), filepath.Base(files[0]), err)
	// Output: 1 games-Monday.db <nil>
}

// A tool such as cp or rsync copied the file while games were being played. AdoptCopy turns the
// copy into a database and reports which point in time it shows.
func ExampleAdoptCopy() {
	db, path := gamesInFile()
	defer os.RemoveAll(filepath.Dir(path))
	defer db.Close()
	copied := path + ".copy"
	if err := exec.Command("cp", path, copied).Run(); err != nil {
		log.Fatal(err)
	}
	report, err := savepoint.AdoptCopy(copied)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(report.Complete, report.Machines)
	// Output: true 1
}

// Nothing is written to the file while the function runs, so any tool can copy it.
func ExampleDB_Pause() {
	db, path := gamesInFile()
	defer os.RemoveAll(filepath.Dir(path))
	defer db.Close()
	copied := path + ".copy"
	err := db.Pause(context.Background(), func() error {
		return exec.Command("cp", path, copied).Run()
	})
	if err != nil {
		log.Fatal(err)
	}
	backup, err := savepoint.Open(copied, &savepoint.Options{ReadOnly: true})
	if err != nil {
		log.Fatal(err)
	}
	defer backup.Close()
	fmt.Println(backup.Stats().Machines)
	// Output: 1
}
