package backup_test

import (
	"context"
	"errors"
	"log"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// played creates a database in dir with a continuous backup in dir/backup, and makes four moves in
// a game. It then removes the database file. It uses the engine directly, because importing package
// savepoint would compile most of the library a second time for these tests.
func played(dir string) {
	ctx := context.Background()
	path := filepath.Join(dir, "games.db")
	if err := os.Mkdir(filepath.Join(dir, "backup"), 0o700); err != nil {
		log.Fatal(err)
	}
	service := continuous.NewService(path, backup.Options{Target: backup.Dir(filepath.Join(dir, "backup", filepath.Base(path)))}, nil)
	file, err := bolt.Open(path, &bolt.Options{Subscriber: service})
	if err != nil {
		log.Fatal(err)
	}
	var running sync.WaitGroup
	runCtx, stop := context.WithCancel(ctx)
	running.Go(func() { service.Run(runCtx, file, 0) })
	for service.Stats().Incomplete { // the first full copy takes a moment
		time.Sleep(time.Millisecond)
	}
	for seq := range uint64(4) {
		move := engine.Write{Machine: "g-1", Expect: seq, Seq: seq + 1, Events: []engine.Event{{Bytes: []byte("move")}}}
		results := make([]engine.Result, 1)
		err := file.Commit(ctx, []engine.Step{{Writes: []engine.Write{move}}}, results)
		if err = errors.Join(err, results[0].Err); err != nil {
			log.Fatal(err)
		}
	}
	stop()
	running.Wait()
	if err := errors.Join(service.Close(ctx), file.Close(), os.Remove(path)); err != nil {
		log.Fatal(err)
	}
}
