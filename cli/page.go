package cli

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"path"
	"sync"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/pace"
)

// Picture adds drawings of games to the web inspector that the "page" command serves. draw returns
// the SVG for a state of type S; see [inspect.PictureOf]. You must also add the kind of those
// games, with [Kind] or [KeepKind].
//
// The page command shows no pictures while a running server has the database file open. In that
// case, use the server's own inspector to see them.
func Picture[S any](draw func(state *S) string) Option {
	return func(p *program) { p.views = append(p.views, inspect.PictureOf(draw)) }
}

func pageCommand() *command {
	address := "localhost:0"
	return &command{name: "page", args: "<file.db>", group: groupInspect, summary: "browse a database in the web inspector", opens: true, shards: directly, plain: true,
		text: `
Serve the web inspector until you press Ctrl-C. It shows an overview of the
database, its machines, and their states at any point in time. The address that
the command prints contains a random token, without which no one has access.

Rebuilding past states requires your kind's Go types, or a running server with
an admin socket. Otherwise only the stored states are shown. A server can start
while the inspector is running; the inspector then reads through that server.`,
		flags: func(f *flag.FlagSet) {
			f.StringVar(&address, "http", address, "listen on `address`; port 0 is any port")
		},
		run: func(ctx context.Context, c *call) error {
			l, url, err := listen(address)
			if err != nil {
				return err
			}
			defer l.Close()
			p := &inspector{c: c, ctx: ctx}
			if _, err := p.begin(); err != nil { // report problems with the file immediately
				return err
			}
			defer p.close()
			p.end()
			fmt.Fprintf(c.out, "%s is serving %s; press Ctrl-C to stop\n", inspect.URL(url), term.Printable(c.args[0]))
			if err := c.out.Flush(); err != nil {
				return err
			}
			server := &http.Server{Handler: p, ReadHeaderTimeout: 10 * time.Second}
			defer context.AfterFunc(ctx, func() { _ = server.Close() })() // Serve reports the error
			err = server.Serve(l)
			if ctx.Err() != nil {
				return nil
			}
			return err
		}}
}

// listen listens on an address, and also returns the URL to open in a browser.
func listen(address string) (net.Listener, string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" {
		return nil, "", usageErrorf("page: invalid -http address %q: use a host and port, such as localhost:8080", address)
	}
	l, err := net.Listen("tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, "", fmt.Errorf("address %s is already in use: choose another port with -http, or 0 for any free port", address)
	} else if err != nil {
		return nil, "", err
	}
	return l, fmt.Sprintf("http://%s/", net.JoinHostPort(cmp.Or(host, "localhost"), fmt.Sprint(l.Addr().(*net.TCPAddr).Port))), nil
}

// An inspector serves the web UI, and keeps the database open only while it handles requests. A
// server that starts in the meantime can therefore open the file, and the inspector then reads
// through that server's socket.
type inspector struct {
	c   *call
	ctx context.Context

	mu       sync.Mutex
	db       *database // nil if it is closed
	handler  http.Handler
	requests int
	idle     *time.Timer
	served   bool      // the latest open found a running server, or a shard
	turn     time.Time // when the latest turn of the streams starts; see turnsApart
}

// These durations keep the inspector from locking out a server that is starting. Such a server
// waits one second for the file.
//
// The inspector closes the file after idleTime without a request. A stream of live updates would
// keep the file open, so the streams of all browser tabs run together, in short periods called
// turns. A turn lasts for streamTime, and the next one starts turnsApart after its start. The file
// is free in between. A longer stream would be useless anyway, because nothing can change while the
// inspector has the file open.
//
// A connection to a running server locks no one out. It is kept for servedIdleTime, so that it
// lasts from one poll to the next and the polls can measure rates.
const (
	idleTime       = 200 * time.Millisecond
	servedIdleTime = 5 * time.Second
	streamTime     = 500 * time.Millisecond
	turnsApart     = 900 * time.Millisecond
)

// ServeHTTP implements http.Handler.
func (in *inspector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := path.Base(r.URL.Path)
	stream := name == "live" || name == "follow"
	turn := time.Now()
	if stream {
		turn = in.nextTurn()
		if pace.Rest(r.Context(), time.Until(turn)) != nil {
			return
		}
	}
	db, err := in.begin()
	if err != nil {
		in.c.warn(err.Error())
		http.Error(w, "cannot open the database; see the command's terminal for the error", http.StatusServiceUnavailable)
		return
	}
	defer in.end()
	if stream && !db.mayChange() {
		ctx, cancel := context.WithTimeout(r.Context(), max(time.Until(turn.Add(streamTime)), streamTime/2))
		defer cancel()
		r = r.WithContext(ctx)
	}
	in.handler.ServeHTTP(w, r)
}

// nextTurn returns the start of the turn in which a new stream runs; see turnsApart. That is the
// current turn if less than half of streamTime has passed, and otherwise the next turn.
func (in *inspector) nextTurn() time.Time {
	in.mu.Lock()
	defer in.mu.Unlock()
	if since := time.Since(in.turn); in.served || since > turnsApart {
		in.turn = time.Now()
	} else if since > streamTime/2 {
		in.turn = in.turn.Add(turnsApart)
	}
	return in.turn
}

// begin opens the database if it is not already open. The caller must call end.
func (in *inspector) begin() (*database, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.db != nil && in.requests == 0 && in.outdated() {
		in.closeIdle()
	}
	if in.db == nil {
		db, err := in.c.open(in.ctx, in.c.args[0])
		if err != nil {
			return nil, err
		}
		if db.live == nil { // a server rebuilds the states itself
			in.register(db)
		}
		in.db, in.handler, in.served = db, inspect.Handler(db.DB, inspect.Options{Views: in.c.program.views}), db.mayChange()
	}
	if in.idle != nil {
		in.idle.Stop()
	}
	in.requests++
	return in.db, nil
}

// outdated reports whether a server has started or stopped since the database was opened.
func (in *inspector) outdated() bool {
	if in.db.live == nil {
		return hasSocket(in.c.args[0])
	}
	_, err := in.db.live.Status(in.ctx)
	return err != nil
}

// register registers the application's kinds. If the types do not match a stored kind, the
// inspector shows its stored states.
func (in *inspector) register(db *database) {
	kinds, err := db.Kinds(in.ctx)
	for i := range kinds {
		if _, err := db.program.machines(in.ctx, db.DB, kinds[i].Name); err != nil && !errors.Is(err, errNoTypes) {
			in.c.warn(err.Error())
		}
	}
	if err != nil {
		in.c.warn(err.Error())
	}
}

func (in *inspector) end() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.requests--
	if in.requests == 0 {
		idle := idleTime
		if in.served {
			idle = servedIdleTime
		}
		in.idle = time.AfterFunc(idle, in.close)
	}
}

func (in *inspector) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closeIdle()
}

// closeIdle closes the database if no request is in progress. The caller must hold mu.
func (in *inspector) closeIdle() {
	if in.db == nil || in.requests > 0 {
		return
	}
	if err := in.db.Close(); err != nil {
		in.c.warn(err.Error())
	}
	in.db = nil
}
