package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/report"
)

// settingsFile writes a settings file and sets an environment variable.
func settingsFile(text string) (path string, remove func()) {
	dir, err := os.MkdirTemp("", "settings")
	must(err)
	path = filepath.Join(dir, "savepoint.json")
	must(os.WriteFile(path, []byte(text), 0o600))
	must(os.Setenv("CACHE_SIZE", "2000"))
	return path, func() { must(errors.Join(os.Unsetenv("CACHE_SIZE"), os.RemoveAll(dir))) }
}

// Settings come from a file, then from the environment, and then from the application.
func ExampleFromFile() {
	path, remove := settingsFile(`{"snapshot": {"max_per_state": 5}, "cache": {"size": 1000}}`)
	defer remove()

	opts, err := savepoint.FromFile(path, nil)
	must(err)
	opts, err = savepoint.FromEnv(opts) // CACHE_SIZE=2000
	must(err)
	opts.MaxEvent = 4096
	for line := range strings.Lines(opts.Sources()) {
		if strings.HasPrefix(line, "MaxEvent") || strings.HasPrefix(line, "Cache.Machines") || strings.HasPrefix(line, "Strategy") {
			fmt.Println(strings.Join(strings.Fields(line), " "))
		}
	}
	// Output:
	// Strategy hybrid default
	// MaxEvent 4096 program
	// Cache.Machines 2000 variable CACHE_SIZE
}

// Hooks are called after the fact: here, after a write has become durable or was refused.
func ExampleHooks() {
	db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{{
		Committed: func(w report.Write) {
			for _, ev := range w.Events {
				fmt.Printf("%s %s: %s, %s -> %s\n", w.Kind, w.ID, ev.Name, ev.From, ev.To)
			}
		},
		Refused: func(w report.Write) { fmt.Println(w.Err) },
	}}})
	if err != nil {
		log.Fatal(err)
	}
	games, err := savepoint.Register(db, gameKind())
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	_, _ = games.Append(ctx, "g-1", Played{Seat: 0, Card: "7H"})
	_, _ = games.Append(ctx, "g-1", Played{Seat: 0, Card: "8H"})
	_, _ = games.Append(ctx, "g-1", Ended{})
	if err := db.Close(); err != nil { // Close waits for the hooks
		log.Fatal(err)
	}
	// Output:
	// game g-1: played, turn -> turn
	// savepoint: seat 0 is not to play
	// game g-1: ended, turn -> over
}

// Health is meant for monitoring. Package monitor reports it to load balancers.
func ExampleDB_Health() {
	db, _ := openGames()
	defer db.Close()
	health := db.Health()
	fmt.Println(health.Status)
	for _, reason := range health.Reasons {
		fmt.Println(reason.Text)
	}
	// Output: good
}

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

// A database is encrypted with keys from a file, and its key is rotated while it is in use.
func ExampleDB_Rekey() {
	dir, err := os.MkdirTemp("", "keys")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	keys := filepath.Join(dir, "savepoint.keys")
	first := "1 " + strings.Repeat("5a", encryption.SecretLen) + "\n" // in production: openssl rand -hex 32
	if err := os.WriteFile(keys, []byte(first), 0o600); err != nil {
		log.Fatal(err)
	}
	db, err := savepoint.Open(filepath.Join(dir, "games.db"), &savepoint.Options{Encryption: encryption.File(keys)})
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

	second := "2 " + strings.Repeat("c3", encryption.SecretLen) + "\n"
	if err := os.WriteFile(keys, []byte(first+second), 0o600); err != nil {
		log.Fatal(err)
	}
	use, err := db.Rekey(ctx)
	for _, u := range use {
		fmt.Println("the file needs key", u.Key)
	}
	game, _ := games.Load(ctx, "g-1")
	fmt.Println(game.Value.Table, err)
	// Output:
	// the file needs key 2
	// [7H] <nil>
}

// gamesInFile opens a file with one game, in a new directory.
func gamesInFile() (db *savepoint.DB, path string) {
	dir, err := os.MkdirTemp("", "games")
	must(err)
	path = filepath.Join(dir, "games.db")
	db, err = savepoint.Open(path, nil)
	must(err)
	games, err := savepoint.Register(db, gameKind())
	must(err)
	playGame(games, "g-1", "7H", "QS")
	return db, path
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

// Vacuum shrinks the file while the games continue. Here, three hundred games were played, and all
// but one were removed.
func ExampleDB_Vacuum() {
	dir, err := os.MkdirTemp("", "vacuum")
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
	for i := range 300 {
		games.Go(ctx, fmt.Sprint("g-", i), Played{Seat: 0, Card: "7H"})
	}
	for i := range 299 {
		_ = games.Purge(ctx, fmt.Sprint("g-", i))
	}

	if stats := db.Stats(); stats.FileFree > stats.FileBytes/10 {
		report, err := db.Vacuum(ctx)
		fmt.Println(report.After < report.Before, err)
	}
	game, err := games.Load(ctx, "g-299")
	fmt.Println(game.Value.Table, err)
	// Output:
	// true <nil>
	// [7H] <nil>
}

// A player leaves a game that is still running, and what he said is removed from its records.
func ExampleStore_Redact() {
	ctx := context.Background()
	db, err := savepoint.Open(savepoint.Memory, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	games, err := savepoint.Register(db, document.Kind("game"))
	if err != nil {
		log.Fatal(err)
	}
	for _, who := range []string{"Ann", "Bob"} {
		if _, err := games.Save(ctx, "g-1", savepoint.Doc{"last": who}, savepoint.By(who)); err != nil {
			log.Fatal(err)
		}
	}
	page, err := games.Query(ctx, savepoint.Query{Actor: "Bob"})
	if err != nil {
		log.Fatal(err)
	}
	for _, found := range page.Records {
		err := games.Redact(ctx, found.ID, []uint64{found.Seq}, func(r *savepoint.Record[savepoint.Doc]) error {
			r.Event.(*savepoint.Replaced[savepoint.Doc]).State["last"] = "a player who left"
			r.Actor = ""
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	now, err := games.Load(ctx, "g-1")
	fmt.Println(now.Value, err)
	// Output: map[last:a player who left] <nil>
}

// Buckets reports what takes up the space in a file.
func ExampleDB_Buckets() {
	ctx := context.Background()
	db, games := openGames() // in memory; a file also reports pages
	defer db.Close()
	for i := range 10 {
		if _, err := games.Append(ctx, fmt.Sprint("g-", i), Played{Card: "7 of hearts"}); err != nil {
			log.Fatal(err)
		}
	}
	usage, err := db.Buckets(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, b := range usage.Buckets {
		fmt.Printf("%s: %d entries\n", b.Name, b.Entries)
	}
	fmt.Printf("%d pages, %d of them free\n", usage.Pages, usage.FreePages)
	// Output:
	// events: 10 entries
	// machines: 10 entries
	// notes: 2 entries
	// snapshots: 10 entries
	// 0 pages, 0 of them free
}
