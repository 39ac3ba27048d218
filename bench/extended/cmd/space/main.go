//go:build linux

// Command space writes rooms to a savepoint file. After each stage it prints a breakdown of the
// file's size and the memory use of the process, in MiB.
package main

import (
	"context"
	"errors"
	"flag"
	"io/fs"
	"log"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"time"

	"github.com/liap-tui/savepoint"
)

var (
	path     = flag.String("db", "space.db", "the file, which is removed first")
	machines = flag.Int("machines", 1000, "number of machines")
	events   = flag.Int("events", 1, "number of events per machine")
	writers  = flag.Int("writers", 8, "number of writing goroutines")
	rate     = flag.Int("rate", 0, "events per second, 0 = as fast as possible")
	more     = flag.Duration("more", 0, "write to random machines for this long after the load")
	cacheMB  = flag.Int("cache", 0, "Cache.Bytes in MiB, 0 = the default")
	journal  = flag.Int64("journal", 0, "Options.Journal")
	idle     = flag.Duration("idle", 0, "stay idle for this long before closing the file")
	vacuum   = flag.Bool("vacuum", true, "vacuum the closed file")
	prof     = flag.String("prof", "", "write a heap profile to this file")
	random   = flag.Bool("random", false, "use unordered IDs")
	noWait   = flag.Bool("nowait", false, "write with Store.Go")
	keep     = flag.Bool("keep", false, "continue with the existing file")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if err := run(context.Background()); err != nil {
		log.Fatal("space: ", err)
	}
}

// run goes through the stages. Each of them opens the file, and leaves it closed.
func run(ctx context.Context) error {
	if !*keep {
		if err := os.Remove(*path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	printHeader()
	if err := fill(ctx); err != nil {
		return err
	}
	if err := reopen(ctx, "closed2"); err != nil || !*vacuum {
		return err
	}
	if err := vacuumFile(ctx); err != nil {
		return err
	}
	debug.FreeOSMemory()
	return reopen(ctx, "closed")
}

func open() (*savepoint.DB, *savepoint.Store[Room], error) {
	cache := savepoint.CacheOptions{Bytes: int64(*cacheMB) << 20}
	db, err := savepoint.Open(*path, &savepoint.Options{Journal: *journal, NoVerify: true, Cache: cache})
	if err != nil {
		return nil, nil, err
	}
	rooms, err := savepoint.Register(db, roomKind)
	return db, rooms, err
}

// fill writes the rooms, and then lets the database rest for the time that -idle specifies.
func fill(ctx context.Context) error {
	db, rooms, err := open()
	if err != nil {
		return err
	}
	if err := printOpen(ctx, "new", db); err != nil {
		return err
	}
	peak, err := peakMemory(func() error { return play(ctx, rooms) })
	if err != nil {
		return err
	}
	if *prof != "" {
		if err := writeHeapProfile(*prof); err != nil {
			return err
		}
	}
	log.Printf("peak RssAnon %s MiB, cache says %s MiB", mib(peak), mib(db.Stats().Cache.Bytes))
	if *idle > 0 {
		time.Sleep(*idle)
		if err := printOpen(ctx, "idle", db); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := db.Close(); err != nil {
		return err
	}
	log.Printf("close took %v", time.Since(began))
	return printClosed("closed")
}

// reopen opens the file and closes it again. closed is the name of the stage after that.
func reopen(ctx context.Context, closed string) error {
	db, _, err := open()
	if err != nil {
		return err
	}
	return printAndClose(ctx, db, "reopened", closed)
}

func vacuumFile(ctx context.Context) error {
	db, _, err := open()
	if err != nil {
		return err
	}
	if _, err := db.Vacuum(ctx); err != nil {
		return err
	}
	return printAndClose(ctx, db, "vacuumed", "vac+close")
}

// printAndClose closes db, and prints a stage before and after that.
func printAndClose(ctx context.Context, db *savepoint.DB, before, after string) error {
	if err := errors.Join(printOpen(ctx, before, db), db.Close()); err != nil {
		return err
	}
	return printClosed(after)
}

func writeHeapProfile(name string) error {
	runtime.GC()
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(pprof.WriteHeapProfile(f), f.Close())
}
