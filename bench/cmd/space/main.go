//go:build linux

// Command space writes rooms to a savepoint file. After each stage it prints a breakdown of the
// file's size and the memory use of the process, in MiB.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint"
)

type Room struct {
	Turn  int
	Table []string
	Score map[string]int
}

type Played struct {
	Seat int
	Card string
}

func (e Played) Apply(g *Room, _ savepoint.Meta) error {
	g.Table = append(g.Table, e.Card)
	if len(g.Table) > 20 {
		g.Table = g.Table[1:]
	}
	if g.Score == nil {
		g.Score = map[string]int{}
	}
	g.Score[fmt.Sprint("seat ", e.Seat)]++
	g.Turn++
	return nil
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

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

func rss(name string) int64 {
	f, _ := os.Open("/proc/self/status")
	defer f.Close()
	s := bufio.NewScanner(f)
	for s.Scan() {
		if v, ok := strings.CutPrefix(s.Text(), name+":"); ok {
			var kb int64
			fmt.Sscan(v, &kb)
			return kb << 10
		}
	}
	return 0
}

func cpu() time.Duration {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

const mb = 1 << 20

func mib(n int64) string { return fmt.Sprintf("%.2f", float64(n)/mb) }

func header() {
	fmt.Println("stage\tfile\tdisk\tvalues\tpageovh\tjournal\tspare\tfree\tsystem\tbeyond\trssanon\theapinuse\theapalloc\toffheap")
}

func stage(name string, db *savepoint.DB) {
	info, err := os.Stat(*path)
	must(err)
	st := info.Sys().(*syscall.Stat_t)
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	anon := rss("RssAnon")
	off := anon - int64(m.Sys-m.HeapReleased)
	if db == nil {
		fmt.Printf("%s\t%s\t%s\t\t\t\t\t\t\t\t%s\t%s\t%s\t%s\n", name, mib(info.Size()), mib(st.Blocks*512), mib(anon), mib(int64(m.HeapInuse)), mib(int64(m.HeapAlloc)), mib(off))
		return
	}
	u, err := db.Buckets(context.Background())
	must(err)
	var values, ovh, jour, spare int64
	for _, b := range u.Buckets {
		switch b.Name {
		case "journal":
			jour = b.Pages * u.PageBytes
		case "spare":
			spare = b.Pages * u.PageBytes
		default:
			values += b.KeyBytes + b.ValueBytes
			if b.Pages > 0 {
				ovh += b.Pages*u.PageBytes - b.KeyBytes - b.ValueBytes
			}
		}
	}
	fmt.Printf("%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", name, mib(u.FileBytes), mib(st.Blocks*512), mib(values), mib(ovh), mib(jour), mib(spare), mib(u.FreePages*u.PageBytes),
		mib(u.SystemPages*u.PageBytes), mib(u.FileBytes-u.Pages*u.PageBytes), mib(anon), mib(int64(m.HeapInuse)), mib(int64(m.HeapAlloc)), mib(off))
}

func open() (*savepoint.DB, *savepoint.Store[Room]) {
	db, err := savepoint.Open(*path, &savepoint.Options{Journal: *journal, NoVerify: true, Cache: savepoint.CacheOptions{Bytes: int64(*cacheMB) << 20}})
	must(err)
	rooms, err := savepoint.Register(db, savepoint.Kind[Room]{Name: "room", Events: savepoint.Events[Room]{"played": Played{}}})
	must(err)
	return db, rooms
}

func main() {
	flag.Parse()
	ctx := context.Background()
	if !*keep {
		os.Remove(*path)
	}
	db, rooms := open()
	header()
	stage("new", db)
	var done atomic.Int64
	var peak atomic.Int64
	quit := make(chan struct{})
	go func() {
		for {
			select {
			case <-quit:
				return
			case <-time.After(20 * time.Millisecond):
				if r := rss("RssAnon"); r > peak.Load() {
					peak.Store(r)
				}
			}
		}
	}()
	write := func(n int) {
		id := uint64(n)
		if *random {
			id = id * 0x9e3779b97f4a7c15
		}
		e := Played{Seat: rand.IntN(4), Card: fmt.Sprint("card ", rand.IntN(52))}
		if *noWait {
			rooms.Go(ctx, fmt.Sprint("room-", id), e)
		} else {
			_, err := rooms.Append(ctx, fmt.Sprint("room-", id), e)
			must(err)
		}
		done.Add(1)
	}
	start, used := time.Now(), cpu()
	pace := func() {
		if *rate > 0 {
			for float64(done.Load()) > time.Since(start).Seconds()*float64(*rate) {
				time.Sleep(time.Millisecond)
			}
		}
	}
	var wg sync.WaitGroup
	for w := range *writers {
		wg.Go(func() {
			for range *events {
				for id := w; id < *machines; id += *writers {
					pace()
					write(id)
				}
			}
		})
	}
	wg.Wait()
	fmt.Fprintf(os.Stderr, "%d events in %v, %.2f us cpu each\n", done.Load(), time.Since(start), float64((cpu()-used).Microseconds())/float64(done.Load()))
	stage("loaded", db)
	if *more > 0 {
		start, used = time.Now(), cpu()
		done.Store(0)
		for range *writers {
			wg.Go(func() {
				for time.Since(start) < *more {
					pace()
					write(rand.IntN(*machines))
				}
			})
		}
		wg.Wait()
		fmt.Fprintf(os.Stderr, "more: %d events in %v, %.2f us cpu each\n", done.Load(), time.Since(start), float64((cpu()-used).Microseconds())/float64(done.Load()))
		stage("more", db)
	}
	close(quit)
	if *prof != "" {
		runtime.GC()
		f, _ := os.Create(*prof)
		must(pprof.WriteHeapProfile(f))
		f.Close()
	}
	fmt.Fprintf(os.Stderr, "peak RssAnon %s MiB, cache says %s MiB\n", mib(peak.Load()), mib(db.Stats().Cache.Bytes))
	if *idle > 0 {
		time.Sleep(*idle)
		stage("idle", db)
	}
	closing := time.Now()
	must(db.Close())
	fmt.Fprintf(os.Stderr, "close took %v\n", time.Since(closing))
	stage("closed", nil)
	db, rooms = open()
	_ = rooms
	stage("reopened", db)
	must(db.Close())
	stage("closed2", nil)
	if *vacuum {
		db, _ = open()
		_, err := db.Vacuum(ctx)
		must(err)
		stage("vacuumed", db)
		must(db.Close())
		stage("vac+close", nil)
		debug.FreeOSMemory()
		db, _ = open()
		stage("reopened", db)
		must(db.Close())
		stage("closed", nil)
	}
}
