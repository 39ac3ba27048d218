package savepoint_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/liap-tui/savepoint"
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

// Stats returns counters for an operator.
func ExampleDB_Stats() {
	db, games := openGames()
	defer db.Close()
	playGame(games, "g-1", "7H", "9H")
	s := db.Stats()
	fmt.Println(s.Machines, "machine,", s.Operations["append"].Count, "appends,", s.Refused, "refused")
	// Output: 1 machine, 2 appends, 0 refused
}
