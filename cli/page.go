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

	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/pace"
)

func pageVerb() *verb {
	address := "localhost:0"
	return &verb{name: "page", args: "<file.db>", group: looks, about: "a page that shows any machine at any moment", opens: true, plain: true,
		text: `
Serve a page for a browser on this machine, until Ctrl-C: what the database has,
its machines, and each at any moment. Only the user who calls it is let in.

A program that passes its kinds to package cli shows every moment, and so does a
running server over its admin socket. Otherwise the states are those that are
stored. A server can start meanwhile, and the page goes on with it.`,
		flags: func(f *flag.FlagSet) {
			f.StringVar(&address, "http", address, "the `address` of the page; port 0 is one that is free")
		},
		run: func(ctx context.Context, c *call) error {
			l, url, err := listen(address)
			if err != nil {
				return err
			}
			defer l.Close()
			p := &page{c: c, ctx: ctx}
			if _, err := p.begin(); err != nil { // what is wrong with the file is said at once
				return err
			}
			defer p.close()
			p.end()
			fmt.Fprintf(c.out, "%s shows %s until Ctrl-C\n", url, printable(c.args[0]))
			if err := c.out.Flush(); err != nil {
				return err
			}
			server := &http.Server{Handler: p, ReadHeaderTimeout: 10 * time.Second}
			defer context.AfterFunc(ctx, func() { _ = server.Close() })() // its error is that of Serve
			if err = server.Serve(l); ctx.Err() != nil {
				return nil
			}
			return err
		}}
}

// listen takes the port of an address. It returns what to open in a browser, too.
func listen(address string) (net.Listener, string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" {
		return nil, "", wrongf("page: -http is %q: use localhost:8080, or another port", address)
	}
	l, err := net.Listen("tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, "", fmt.Errorf("another program uses %s: name another port with -http, or 0 for any", address)
	} else if err != nil {
		return nil, "", err
	}
	return l, fmt.Sprintf("http://%s/", net.JoinHostPort(cmp.Or(host, "localhost"), fmt.Sprint(l.Addr().(*net.TCPAddr).Port))), nil
}

// page serves a database, and has it open only while somebody asks: a server that starts meanwhile gets the file, and the page then reads it over the
// server's socket.
type page struct {
	c   *call
	ctx context.Context

	mu       sync.Mutex
	db       *database // nil if it is closed
	handler  http.Handler
	requests int
	idle     *time.Timer
	served   bool      // the newest opening has found a server
	turn     time.Time // when the newest turn of the streams begins
}

// The database is closed when nobody has asked for idleTime. In a file that nobody writes to nothing can be followed: a stream ends after streamTime, and the
// page asks again a second later. The streams of all tabs share turns, between which the file is free: a server waits a second for it.
const (
	idleTime   = 200 * time.Millisecond
	streamTime = 500 * time.Millisecond
	turnsApart = 900 * time.Millisecond
)

// ServeHTTP implements http.Handler.
func (p *page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := path.Base(r.URL.Path)
	stream := name == "live" || name == "follow"
	turn := time.Now()
	if stream {
		turn = p.nextTurn()
		if pace.Rest(r.Context(), time.Until(turn)) != nil {
			return
		}
	}
	db, err := p.begin()
	if err != nil {
		p.c.warn(err.Error())
		http.Error(w, "the database cannot be opened now: the terminal of the command says why", http.StatusServiceUnavailable)
		return
	}
	defer p.end()
	if stream && db.live == nil {
		ctx, cancel := context.WithTimeout(r.Context(), max(time.Until(turn.Add(streamTime)), streamTime/2))
		defer cancel()
		r = r.WithContext(ctx)
	}
	p.handler.ServeHTTP(w, r)
}

// nextTurn returns when a stream may begin. It joins the present turn during its first half.
func (p *page) nextTurn() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if since := time.Since(p.turn); p.served || since > turnsApart {
		p.turn = time.Now()
	} else if since > streamTime/2 {
		p.turn = p.turn.Add(turnsApart)
	}
	return p.turn
}

// begin opens the database, unless it is open. The caller calls end.
func (p *page) begin() (*database, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.db != nil && p.requests == 0 && (p.db.live != nil) != hasSocket(p.c.args[0]) { // a server has ended or started
		p.closeIdle()
	}
	if p.db == nil {
		db, err := p.c.open(p.ctx, p.c.args[0])
		if err != nil {
			return nil, err
		}
		if db.live == nil { // a server rebuilds the states itself
			p.register(db)
		}
		p.db, p.handler, p.served = db, inspect.Handler(db.DB, inspect.Options{}), db.live != nil
	}
	if p.idle != nil {
		p.idle.Stop()
	}
	p.requests++
	return p.db, nil
}

// register makes the program's types known. Of a kind that they do not fit the stored states are shown.
func (p *page) register(db *database) {
	kinds, err := db.Kinds(p.ctx)
	for i := range kinds {
		if _, err := db.program.machines(p.ctx, db.DB, kinds[i].Name); err != nil && !errors.Is(err, errNoTypes) {
			p.c.warn(err.Error())
		}
	}
	if err != nil {
		p.c.warn(err.Error())
	}
}

func (p *page) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.requests--; p.requests == 0 {
		p.idle = time.AfterFunc(idleTime, p.close)
	}
}

func (p *page) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closeIdle()
}

// closeIdle closes the database if nobody asks for anything. The caller holds mu.
func (p *page) closeIdle() {
	if p.db == nil || p.requests > 0 {
		return
	}
	if err := p.db.Close(); err != nil {
		p.c.warn(err.Error())
	}
	p.db = nil
}
