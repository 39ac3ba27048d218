package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
)

func main() {
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") { // a subcommand, such as: liaptui ls liaptui.db
		cli.Main(cli.Kind(stored.Kind()), cli.Picture(web.Picture))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second Ctrl-C exits immediately.
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// config holds the flags.
type config struct {
	db     string
	tables int
	games  int // per table; 0 = until stopped
	seed   uint64
	verify bool
	http   string        // address to serve; "" = none
	pace   time.Duration // between two moves of a table
	clock  web.Clock     // for the tables where people play

	anyPort bool // -http had port 0, and http now has the port that was assigned

	acked func(id string, seq uint64) // called after each durable move; nil except in tests
}

const maxTables = 1_000_000

// run does the work of main and returns the exit code. When ctx is done, it returns once the moves
// that it started are on disk.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	c, err := parse(args, stderr)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if err != nil {
		fmt.Fprintf(stderr, "liaptui: %v\n", err)
		return 2
	}
	work := play
	if c.verify {
		work = verify
	} else if c.http != "" {
		work = serve
	}
	if err := work(ctx, &c, stdout, stderr); err != nil {
		complain(stderr, &c, err)
		return 1
	}
	return 0
}

func parse(args []string, stderr io.Writer) (config, error) {
	var c config
	f := flag.NewFlagSet("liaptui", flag.ContinueOnError)
	f.StringVar(&c.db, "db", "liaptui.db", "the database `file`")
	f.IntVar(&c.tables, "tables", 8, "number of tables that play concurrently")
	f.IntVar(&c.games, "games", 3, "games per table, including those already finished in the file; 0 = until stopped")
	f.Uint64Var(&c.seed, "seed", 1, "seed of the bots' random choices: the same seed produces the same games")
	f.BoolVar(&c.verify, "verify", false, "replay every game in the file and compare it with what is stored, instead of playing")
	f.StringVar(&c.http, "http", "", "serve the game and the inspector at this `address`, such as localhost:8080, until stopped or until another instance of the same command takes over")
	f.DurationVar(&c.pace, "pace", 0, "how long the bots think about a move; 0 = as fast as the disk allows; the default with -http is 300ms")
	f.DurationVar(&c.clock.Turn, "turn", 45*time.Second, "with -http, how long a person has for a move before a bot makes it")
	f.SetOutput(io.Discard) // run prints the error, once
	err := f.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintln(stderr, "Bots play Liap Tui at many tables; every move is kept in one file.\n\nusage: liaptui [flags]")
		f.SetOutput(stderr)
		f.PrintDefaults()
	case err != nil:
	case f.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q: only flags are accepted; see -help", f.Arg(0))
	case c.db == "":
		err = errors.New("-db is empty: name a file")
	case c.tables < 1 || c.tables > maxTables:
		err = fmt.Errorf("-tables is %d: use 1 to %d", c.tables, maxTables)
	case c.pace < 0:
		err = fmt.Errorf("-pace is %v: use a duration such as 300ms, or 0", c.pace)
	case c.clock.Turn < time.Second:
		err = fmt.Errorf("-turn is %v: use 1s or more", c.clock.Turn)
	case c.games < 0:
		err = fmt.Errorf("-games is %d: use 1 or more, or 0 to play until stopped", c.games)
	case c.http != "" && c.verify:
		err = errors.New("-http cannot be combined with -verify")
	case c.http != "":
		paced := false
		f.Visit(func(set *flag.Flag) { paced = paced || set.Name == "pace" })
		if !paced {
			c.pace = pagePace
		}
		c.http, err = pageAddress(c.http)
	}
	c.clock.Pace = c.pace
	return c, err
}
