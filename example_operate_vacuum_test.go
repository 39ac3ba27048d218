//go:build !windows

package savepoint_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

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
	kind := document.Kind("game")
	games, err := savepoint.Register(db, kind)
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	move := document.Update{Set: map[string]any{"table": "7H", "chat": strings.Repeat("Good luck! ", 300)}}
	for i := range 300 {
		games.Go(ctx, fmt.Sprint("g-", i), move)
	}
	for i := range 299 {
		_ = games.Purge(ctx, fmt.Sprint("g-", i))
	}

	report, err := db.Vacuum(ctx) // Stats.FileFree tells whether it is worth the copy.
	fmt.Println(report.After < report.Before, err)
	game, err := games.Load(ctx, "g-299")
	fmt.Println(game.Value["table"], err)
	// Output:
	// true <nil>
	// 7H <nil>
}
