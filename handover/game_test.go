//go:build unix

package handover_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/keep"
)

// A release is one build of the test's game server. Its exported fields reach a child process.
type release struct {
	Name    string
	Path    string
	Addr    string // if set, the server listens there instead of using the host's socket
	Major   uint16 // of the kind "game"; default 1
	Fault   fault
	PauseAt string        // a step at which the server waits for the test
	Timeout time.Duration // default waitLimit
	Held    bool          // the timeouts of a child process do not run until server.startClock
	Keys    string        // a key file
	Backup  backup.Options
	Admin   bool

	Recorded   bool // of the kind "game"
	Reversible bool // the migration to Major 2 has a Down
	Ends       bool // lastMove finishes a game, and the server has endingRoutes

	configure func(*handover.Options)
	kind      func(*savepoint.Kind[game])
	routes    func(*http.ServeMux, *savepoint.Store[game])
}

type fault string

const (
	stricterValidate fault = "stricter Validate"
	hangInRehearsal  fault = "hang in the rehearsal"
	panicInRehearsal fault = "panic in the rehearsal"
	errorInRegister  fault = "error in register"
	hangInRegister   fault = "hang in register"
	panicInStart     fault = "panic in start"
	crashInStart     fault = "crash in start"
	hangInStart      fault = "hang in start"
	nilHandler       fault = "nil handler"
	writeInStart     fault = "write in start"
	closeInClose     fault = "the handler closes the database"
)

// A game lists the IDs of its moves, so that a lost or repeated move is visible.
type game struct{ Moves []string }

type move struct{ ID string }

func (m move) Apply(g *game, _ savepoint.Meta) error {
	g.Moves = append(g.Moves, m.ID)
	return nil
}

// A lobby is saved only when the handler is closed.
type lobby struct {
	mu     sync.Mutex
	Visits int
}

var lobbyKind = keep.Kind[lobby]{Name: "lobby"}

type stores struct {
	db      *savepoint.DB
	games   *savepoint.Store[game]
	lobbies *keep.Store[lobby]
}

// options completes o. The server logs to out, and reads a byte from resume to continue after
// PauseAt.
func (r release) options(o handover.Options, out io.Writer, resume io.Reader) handover.Options {
	o.Path, o.Timeout = r.Path, cmp.Or(r.Timeout, waitLimit)
	o.Logger = slog.New(&stepLogger{out: out, pauseAt: r.PauseAt, resume: resume})
	o.DB = &savepoint.Options{Backup: r.Backup, Admin: r.Admin, Logger: slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	if r.Addr != "" {
		o.Listen, o.Addr = nil, r.Addr
	}
	if r.Keys != "" {
		o.DB.Encryption = encryption.File(r.Keys)
	}
	if r.configure != nil {
		r.configure(&o)
	}
	return o
}

func (r release) serve(ctx context.Context, o handover.Options, out io.Writer, resume io.Reader) error {
	o = r.options(o, out, resume)
	return handover.Serve(ctx, o, r.register, func(ctx context.Context, s stores) http.Handler { return r.start(ctx, s, o.Logger) })
}

func (r release) register(db *savepoint.DB) (s stores, err error) {
	s.db = db
	bridge.Of(db).AwaitBackupAtClose()
	switch rehearsal := db.Path() != r.Path; {
	case r.Fault == hangInRehearsal, r.Fault == hangInRegister && !rehearsal:
		select {}
	case r.Fault == panicInRehearsal:
		panic(r.Fault)
	case r.Fault == errorInRegister && !rehearsal:
		return s, errors.New(string(r.Fault))
	}
	if s.games, err = savepoint.Register(db, r.gameKind()); err == nil {
		s.lobbies, err = keep.Register(db, lobbyKind)
	}
	return s, err
}

func (r release) gameKind() savepoint.Kind[game] {
	k := savepoint.Kind[game]{Name: "game", Version: savepoint.V(cmp.Or(r.Major, 1), 0, 0), Events: savepoint.Events[game]{"move": move{}}}
	k.Recorded = r.Recorded
	if f := reflect.ValueOf(&k).Elem().FieldByName("Unrecorded"); f.IsValid() { // See serverFiles.
		f.SetBool(!r.Recorded)
	}
	if r.Ends {
		endingKind(&k)
	}
	if r.Major == 2 {
		k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }}}
		if r.Reversible {
			k.Migrations[0].Down = k.Migrations[0].Up
		}
	}
	if r.Fault == stricterValidate {
		k.Validate = func(g *game) error {
			if len(g.Moves) > 0 {
				return errors.New(string(r.Fault))
			}
			return nil
		}
	}
	if r.kind != nil {
		r.kind(&k)
	}
	return k
}

type closingHandler struct {
	http.Handler
	close func() error
}

func (h closingHandler) Close() error { return h.close() }

func (r release) start(ctx context.Context, s stores, log *slog.Logger) http.Handler {
	switch r.Fault {
	case panicInStart:
		panic(r.Fault)
	case crashInStart:
		go panic(r.Fault)
		select {}
	case hangInStart:
		select {}
	case nilHandler:
		return nil
	case writeInStart:
		if _, err := s.games.Append(ctx, "g", move{"from start"}); err != nil {
			panic(err)
		}
	}
	l := &lobby{}
	for saved, err := range s.lobbies.Active(ctx) {
		if err != nil {
			panic(err)
		}
		l = saved.Value
	}

	mux := http.NewServeMux()
	mux.HandleFunc("POST /move/{id}", func(w http.ResponseWriter, req *http.Request) {
		if req.ContentLength != 0 {
			log.Info("reading " + req.PathValue("id"))
			_, _ = io.Copy(io.Discard, req.Body) // The test decides how long this takes.
		}
		head, err := s.games.Append(context.Background(), "g", move{req.PathValue("id")})
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, r.Name, " ", head.Seq)
	})
	mux.HandleFunc("POST /visit", func(w http.ResponseWriter, _ *http.Request) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.Visits++
		fmt.Fprint(w, r.Name, " ", l.Visits)
	})
	if r.Ends {
		endingRoutes(mux, s.games)
	}
	if r.routes != nil {
		r.routes(mux, s.games)
	}
	return closingHandler{mux, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if ctx.Err() == nil {
			return errors.New("the context of start is still active")
		}
		if l.Visits == 0 {
			return nil
		}
		_, err := s.lobbies.Save(context.Background(), "main", l)
		if r.Fault == closeInClose {
			return errors.Join(err, s.db.Close())
		}
		return err
	}}
}

// A stepLogger prints each record as one line, and pauses the first time that it sees a given step.
type stepLogger struct {
	out     io.Writer
	pauseAt string
	resume  io.Reader
	paused  atomic.Bool
}

func (*stepLogger) Enabled(context.Context, slog.Level) bool { return true }
func (l *stepLogger) WithAttrs([]slog.Attr) slog.Handler     { return l }
func (l *stepLogger) WithGroup(string) slog.Handler          { return l }

func (l *stepLogger) Handle(_ context.Context, r slog.Record) error {
	line, pause := fmt.Sprint(r.Time.Format("05.000 "), r.Level, " ", r.Message, " "), false
	for a := range r.Attrs {
		line += fmt.Sprintf("[%v]", a)
		pause = pause || (a.Key == "step" && a.Value.String() == l.pauseAt)
	}
	_, err := fmt.Fprintln(l.out, line)
	if pause && !l.paused.Swap(true) {
		_, err = l.resume.Read(make([]byte, 1))
	}
	return err
}
