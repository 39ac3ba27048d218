package keystore_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/keystore"
)

// A game is purged after a backup was made. It can then no longer be read from the backup either.
func ExampleDir() {
	dir, err := os.MkdirTemp("", "keystore")
	must(err)
	defer os.RemoveAll(dir)
	ctx := context.Background()
	keys := keystore.Dir(filepath.Join(dir, "keys")) // in production, use a disk that is not backed up
	open := func(name string) (*savepoint.DB, *savepoint.Store[savepoint.Doc]) {
		db, err := savepoint.Open(filepath.Join(dir, name), &savepoint.Options{KeyStore: keys})
		must(err)
		game := document.Kind("game")
		game.Erasable = true
		games, err := savepoint.Register(db, game)
		must(err)
		return db, games
	}

	db, games := open("games.db")
	_, err = games.Save(ctx, "g-1", savepoint.Doc{"player": "Ann"})
	must(err)
	_, err = db.BackupFile(ctx, filepath.Join(dir, "backup.db"))
	must(err)
	must(games.Purge(ctx, "g-1"))
	must(db.Close())

	db, games = open("backup.db")
	_, err = games.Load(ctx, "g-1")
	fmt.Println("no key:", errors.Is(err, keystore.ErrNoKey))
	must(db.Close())
	// Output: no key: true
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
