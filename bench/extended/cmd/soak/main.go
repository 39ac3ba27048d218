// Command soak plays games at a fixed rate with default settings, and prints the memory that the
// process uses. Games end and new ones start all the time. Run it under a memory limit:
//
//	go build ./cmd/soak && systemd-run --user --scope -p MemoryMax=256M ./soak
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

const movesPerGame = 48

func main() {
	o := measure.Rated{Writers: 256, Duration: time.Minute}
	flag.IntVar(&o.Machines, "games", 10_000, "games in play")
	flag.IntVar(&o.Rate, "rate", 10_000, "moves a second")
	minutes := flag.Int("minutes", 10, "how long to play")
	dir := flag.String("dir", ".", "where to put the temporary database, on a real disk")
	flag.Parse()
	if err := run(os.Stdout, *dir, o, *minutes); err != nil {
		log.Fatal(err)
	}
}

func run(w io.Writer, parent string, o measure.Rated, minutes int) error {
	if o.Machines < 1 || o.Rate < 1 || minutes < 1 {
		return errors.New("-games, -rate and -minutes must be positive")
	}
	o.Writers = min(o.Writers, o.Machines)
	load, err := workload.New("games", o.Machines, movesPerGame)
	if err != nil {
		return err
	}
	peers, err := peer.Find(peer.APIDefault)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(parent, "soak-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	tails, err := measure.Tails(peer.WithPolicy(peers[0], savepoint.SnapshotPolicy{}), dir, load, o, minutes)
	fmt.Fprintln(w, "minute\tmoves\tmedian, ms\tp99, ms\tslowest, ms\town memory, MiB")
	for i, t := range tails {
		ms := func(percentile float64) float64 { return float64(t.Latency.ValueAtPercentile(percentile)) / 1e3 }
		fmt.Fprintf(w, "%d\t%d\t%.1f\t%.0f\t%.0f\t%d\n", i+1, t.Latency.TotalCount(), ms(50), ms(99), ms(100), t.Memory>>20)
	}
	if len(tails) > 0 {
		fmt.Fprintf(w, "Close\t\t\t\t\t%d\n", tails[len(tails)-1].Closing>>20)
	}
	return err
}
