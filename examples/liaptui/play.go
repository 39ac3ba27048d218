package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
	"github.com/liap-tui/savepoint/report"
)

// tally counts the moves and games of this run.
type tally struct {
	moves atomic.Int64 // moves that are on disk
	games atomic.Int64 // finished

	played bool          // whether the bots were seated
	took   time.Duration // how long they played

	mu   sync.Mutex
	last string // how the last game ended
}

func (y *tally) finished(result string) {
	y.games.Add(1)
	y.mu.Lock()
	defer y.mu.Unlock()
	y.last = result
}

// options returns the database's options, including those from the environment.
func options(readOnly bool, stderr io.Writer) (*savepoint.Options, error) {
	logger := slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return savepoint.FromEnv(&savepoint.Options{ReadOnly: readOnly, Admin: true, Logger: logger})
}

// register registers the kind, with the turn clock that the flags specify.
func (c *config) register(db *savepoint.DB) (*savepoint.Store[game.Game], error) {
	kind := stored.Kind()
	kind.Timer = c.clock.Timer(db)
	return savepoint.Register(db, kind)
}

// open opens the file and registers the kind.
func open(c *config, readOnly bool, stderr io.Writer) (*savepoint.DB, *savepoint.Store[game.Game], error) {
	opts, err := options(readOnly, stderr)
	if err != nil {
		return nil, nil, err
	}
	db, err := savepoint.Open(c.db, opts)
	if err != nil {
		return nil, nil, unopened{err}
	}
	store, err := c.register(db)
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return db, store, nil
}

const stopped = "stopped: all moves are on disk; run the same command again to continue"

// play resumes the games in the file, and plays until every table has finished its games or ctx is
// done.
func play(ctx context.Context, c *config, stdout, stderr io.Writer) error {
	db, store, err := open(c, false, stderr)
	if err != nil {
		return err
	}
	var y tally
	if err = playBots(ctx, c, store, &y, stdout); err == nil && ctx.Err() != nil {
		fmt.Fprintln(stdout, stopped)
	}
	err = errors.Join(err, db.Close())
	summary(stdout, c, &y, db.Stats())
	return err
}

// playBots seats the bots and lets them play, until they have finished or ctx is done.
func playBots(ctx context.Context, c *config, store *savepoint.Store[game.Game], y *tally, stdout io.Writer) error {
	tables, found, err := seat(ctx, c, store)
	if err != nil && ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	kept := "every move is kept in " + c.db
	if c.db == savepoint.Memory {
		kept = "nothing is kept"
	}
	fmt.Fprintf(stdout, "Liap Tui: %s, four bots each, %s; %s\n", count(c.tables, "table"), goal(c), kept)
	if c.http != "" {
		printURLs(stdout, c)
	}
	found.print(stdout)
	if c.http != "" {
		printRestart(stdout, c)
	}

	// After a failed handover, y already counts what this process played before it.
	found.toPlay += int(y.games.Load())
	start := time.Now().Add(-y.took)
	stop := watch(stdout, func() (float64, string) { return progress(c, found, y, time.Since(start)) })
	err = playAll(ctx, tables, y)
	stop()
	y.played, y.took = true, time.Since(start)
	return err
}

// playAll runs each table in its own goroutine. A table that fails does not stop the others.
func playAll(ctx context.Context, tables []*table, y *tally) error {
	errs := make([]error, len(tables))
	var all sync.WaitGroup
	for i, t := range tables {
		all.Go(func() { errs[i] = t.play(ctx, y) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func goal(c *config) string {
	if c.games == 0 {
		return "until stopped"
	}
	return count(c.games, "game") + " a table"
}

// progress returns the fraction of the run that is done, and the text of the progress line. The
// fraction is negative if the run is endless.
func progress(c *config, f *found, y *tally, took time.Duration) (part float64, text string) {
	games, moves := y.games.Load(), y.moves.Load()
	text = fmt.Sprintf("%s moves, %s/s", thousands(moves), thousands(perSecond(moves, took)))
	if c.games == 0 {
		return -1, count(int(games), "game") + " finished, " + text
	}
	return float64(games) / float64(max(f.toPlay, 1)), fmt.Sprintf("%s of %s, %s", thousands(games), count(f.toPlay, "game"), text)
}

// summary prints what the bots did, if they were seated. Call it after the database is closed, when
// its counts and the size of the file are final.
func summary(w io.Writer, c *config, y *tally, s report.Stats) {
	if !y.played {
		return
	}
	moves, took := y.moves.Load(), y.took
	fmt.Fprintf(w, "\n%s finished in %s\n", count(int(y.games.Load()), "game"), took.Round(time.Millisecond))
	if y.last != "" {
		fmt.Fprintf(w, "  the last   %s\n", y.last)
	}
	fmt.Fprintf(w, "  events     %s, %s/s\n", thousands(moves), thousands(perSecond(moves, took)))
	fmt.Fprintf(w, "  snapshots  %s\n", thousands(s.Snapshots))
	if l := s.Operations["update"]; l.Count > 0 {
		fmt.Fprintf(w, "  append     p50 %s, p99 %s from the move until it is on disk\n", round(l.P50), round(l.P99))
		fmt.Fprintf(w, "  commits    %s of %.1f moves each\n", thousands(s.Groups), float64(s.Steps)/float64(max(s.Groups, 1)))
	}
	if info, err := os.Stat(c.db); err == nil {
		fmt.Fprintf(w, "  file       %s\n", bytesOf(info.Size()))
	}
}
