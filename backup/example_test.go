package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
)

// played creates a database in dir with a continuous backup in dir/backup, and makes four moves in
// a game. It then removes the database file. It uses the engine directly, whereas an application
// only has to set savepoint.Options.Backup.
func played(dir string) {
	ctx := context.Background()
	path := filepath.Join(dir, "games.db")
	if err := os.Mkdir(filepath.Join(dir, "backup"), 0o700); err != nil {
		log.Fatal(err)
	}
	continuous := backup.New(path, backup.Options{Directory: filepath.Join(dir, "backup")}, nil)
	file, err := bolt.Open(path, &bolt.Options{Subscriber: continuous})
	if err != nil {
		log.Fatal(err)
	}
	var running sync.WaitGroup
	runCtx, stop := context.WithCancel(ctx)
	running.Go(func() { continuous.Run(runCtx, file, 0) })
	for continuous.Stats().Incomplete { // the first full copy takes a moment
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
	if err := errors.Join(continuous.Close(ctx), file.Close(), os.Remove(path)); err != nil {
		log.Fatal(err)
	}
}

func tempDir() string {
	dir, err := os.MkdirTemp("", "savepoint")
	if err != nil {
		log.Fatal(err)
	}
	return dir
}

// The disk with the database is lost. The backup is restored twice: to the latest state, and to the
// state two moves earlier.
func ExampleRestore() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	played(dir)

	ctx := context.Background()
	target := backup.Dir(filepath.Join(dir, "backup", "games.db"))
	latest, err := backup.Restore(ctx, target, filepath.Join(dir, "games.db"), backup.Moment{})
	if err != nil {
		log.Fatal(err)
	}
	earlier, err := backup.Restore(ctx, target, filepath.Join(dir, "earlier.db"), backup.Moment{Pos: 2})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("latest: position", latest.Moment.Pos)
	fmt.Println("earlier: position", earlier.Moment.Pos)

	_, err = backup.Restore(ctx, target, filepath.Join(dir, "later.db"), backup.Moment{Pos: 9})
	var e *backup.MomentError
	if errors.As(err, &e) {
		fmt.Println("there is no position 9, the nearest is", e.Nearest.Pos)
	}
	// Output:
	// latest: position 4
	// earlier: position 2
	// there is no position 9, the nearest is 4
}

func ExampleList() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	played(dir)

	generations, err := backup.List(context.Background(), backup.Dir(filepath.Join(dir, "backup", "games.db")))
	if err != nil {
		log.Fatal(err)
	}
	for _, g := range generations {
		fmt.Printf("%d full copy, up to position %d, %d gaps\n", len(g.Copies), g.Newest.Pos, len(g.Gaps))
	}
	// Output: 1 full copy, up to position 4, 0 gaps
}

func ExampleCheck() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	played(dir)

	found, err := backup.Check(context.Background(), backup.Dir(filepath.Join(dir, "backup", "games.db")))
	if err != nil {
		log.Fatal(err)
	}
	for _, p := range found.Problems {
		fmt.Println(p)
	}
	fmt.Println("every point in time can be restored:", found.OK())
	// Output: every point in time can be restored: true
}

func ExamplePrune() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	played(dir)

	removed, err := backup.Prune(context.Background(), backup.Dir(filepath.Join(dir, "backup", "games.db")), 1, 24*time.Hour)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("full copies removed:", removed.Copies)
	// Output: full copies removed: 0
}

// bucket is the client of an object store.
type bucket struct{ objects map[string][]byte }

// objects is a Target for that store. Each method calls the client.
type objects struct{ *bucket }

func (o objects) Put(_ context.Context, name string, data []byte) error {
	o.objects[name] = data
	return nil
}

func (o objects) Get(_ context.Context, name string) (io.ReadCloser, error) {
	data, ok := o.objects[name]
	if !ok {
		return nil, os.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}

func (o objects) List(_ context.Context, prefix string) (names []string, err error) {
	for name := range o.objects {
		if strings.HasPrefix(name, prefix) {
			names = append(names, name)
		}
	}
	return names, nil
}

func (o objects) Delete(_ context.Context, name string) error {
	delete(o.objects, name)
	return nil
}

// Four short methods turn an object store into a Target.
func ExampleTarget() {
	var target backup.Target = objects{&bucket{map[string][]byte{}}}
	generations, err := backup.List(context.Background(), target)
	fmt.Println(len(generations), err)
	// Output: 0 <nil>
}
