package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/inspect"
)

// A server serves the tables where people play, while the bots play at their own.
type server struct {
	c              *config
	stdout, stderr io.Writer
	quit           context.CancelFunc // shuts the server down

	tally tally
	db    *savepoint.DB // the database that was served most recently
	err   error         // why the bots failed
}

// serve serves until ctx is done or another process has taken over.
func serve(ctx context.Context, c *config, stdout, stderr io.Writer) error {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	s := &server{c: c, stdout: stdout, stderr: stderr, quit: quit}
	run := s.withHandover
	_, port, _ := net.SplitHostPort(c.http) // parse has validated it.
	if n, _ := strconv.Atoi(port); n == 0 || c.db == savepoint.Memory {
		run = s.withoutHandover
	}
	err := run(ctx)
	if s.db == nil {
		return err
	}
	switch err = errors.Join(s.err, err); {
	case err != nil:
	case ctx.Err() != nil:
		fmt.Fprintln(stdout, stopped)
	default:
		fmt.Fprintln(stdout, "another process has taken over: the games continue there")
	}
	summary(stdout, c, &s.tally, s.db.Stats())
	return err
}

// withHandover takes over from the process that serves the file, if there is one, and lets the next
// one take over in turn.
func (s *server) withHandover(ctx context.Context) error {
	if _, err := os.Stat(s.c.db); err != nil { // Do not create a file if the port is taken.
		l, err := s.c.listen()
		if err != nil {
			return err
		}
		l.Close()
	}
	opts, err := options(false, s.stderr)
	if err != nil {
		return err
	}
	opts.LockTimeout = cmp.Or(opts.LockTimeout, time.Second) // Serve would wait for a minute.
	o := handover.Options{Path: s.c.db, DB: opts, Addr: s.c.http, Listen: s.c.listen, Logger: opts.Logger}
	if err = handover.Serve(ctx, o, s.c.register, s.start); err != nil && s.db == nil {
		return unopened{err}
	}
	return err
}

// withoutHandover serves when there is no file or no fixed port to pass on.
func (s *server) withoutHandover(ctx context.Context) error {
	l, err := s.c.listen() // Listen first, so that no file is created on failure.
	if err != nil {
		return err
	}
	defer l.Close()
	host, asked, _ := net.SplitHostPort(s.c.http)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	s.c.anyPort = asked != port
	s.c.http = net.JoinHostPort(host, port)
	db, store, err := open(s.c, false, s.stderr)
	if err != nil {
		return err
	}
	handler := s.start(ctx, store)
	web := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	defer web.Close()
	go func() { _ = web.Serve(l) }() // It returns after Close.
	<-ctx.Done()
	return errors.Join(handler.(io.Closer).Close(), db.Close())
}

// start runs the turn timers and the bots until ctx is done, and returns the handler. It is called
// again if another process fails to take over after the file was closed for it.
func (s *server) start(ctx context.Context, store *savepoint.Store[game.Game]) http.Handler {
	s.db = store.DB()
	h := &running{Handler: routes(store, s.c)}
	h.work.Go(func() {
		if err := store.RunTimers(ctx); ctx.Err() == nil {
			log.Print("liaptui: the turn timers have stopped: ", err)
		}
	})
	h.work.Go(func() {
		if err := playBots(ctx, s.c, store, &s.tally, s.stdout); err != nil {
			s.err = err
			s.quit()
		} else if ctx.Err() == nil {
			fmt.Fprintf(s.stdout, "all games are finished: view them at %s until you press Ctrl-C\n", inspect.URL(pageURL(s.c)))
		}
	})
	return h
}

// running is a handler with background work.
type running struct {
	http.Handler
	work sync.WaitGroup
}

// Close waits for the background work. Package handover calls it before it closes the database, so
// the bots finish the moves that they have begun.
func (r *running) Close() error {
	r.work.Wait()
	return nil
}
