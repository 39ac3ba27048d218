//go:build unix

package soak_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/view"
)

const (
	// releaseVariable holds a release as JSON, and turns the test binary into that game server.
	releaseVariable = "SAVEPOINT_SOAK_RELEASE"

	// These paths are relative to the working directory of the servers.
	databasePath = "data/games.db"
	addressPath  = "address"
)

func TestMain(m *testing.M) {
	text := os.Getenv(releaseVariable)
	if text == "" {
		os.Exit(long.Run(m))
	}
	log.SetFlags(log.Lmicroseconds)
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		log.Fatal("the test has ended")
	}()
	if err := serve(text); err != nil {
		log.Fatal("Serve failed: ", err)
	}
}

func serve(release string) error {
	if err := json.Unmarshal([]byte(release), &running); err != nil {
		return err
	}
	options, err := savepoint.FromEnv(nil)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	// With the default Timeout, a process on a busy host could be killed for being slow.
	o := handover.Options{Path: databasePath, DB: options, Listen: listen, Timeout: waitLimit}
	rehearsed := false
	return handover.Serve(ctx, o, func(db *savepoint.DB) (stores, error) {
		s, err := registerKinds(db)
		crashIf(crashInRehearsal)
		if rehearsed {
			crashIf(crashAfterOpen)
		}
		rehearsed = true
		return s, err
	}, start)
}

// listen opens a free port, and tells the test which one.
func listen() (net.Listener, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	return l, os.Symlink(l.Addr().String(), addressPath) // It fails if a second process listens.
}

// crashIf kills this process if the running release has the given fault.
func crashIf(f fault) {
	if running.Fault == f {
		log.Print(f)
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	}
}

// A reply describes a game, in a response or in a stream.
type reply struct {
	Release int
	Schema  int
	Seq     uint64 // 0 in a stream
	Moves   int
	Sum     int
}

func newReply(seq uint64, moves, total int) reply {
	return reply{running.Number, running.Schema, seq, moves, total / running.Schema}
}

// A status describes the process that is serving.
type status struct {
	Release  int
	Lease    string
	Complete bool // the backup can be restored to its latest change
}

func start(ctx context.Context, s stores) http.Handler {
	switch running.Fault {
	case panicInStart:
		panic(panicInStart)
	case crashAfterWrite:
		if _, err := s.games.Append(ctx, crashedGame(running), move{Number: 1, Card: 1}); err != nil {
			log.Fatal(err)
		}
		crashIf(crashAfterWrite)
	}
	go func() {
		if err := s.games.RunTimers(ctx); ctx.Err() == nil && !errors.Is(err, savepoint.ErrClosed) {
			log.Fatal("the timers have stopped: ", err)
		}
	}()
	var tables sync.Map
	for t, err := range s.tables.Active(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		tables.Store(t.ID, t.Value)
	}

	mux := http.NewServeMux()
	mux.Handle("POST /game/{id}", moveHandler(func(ctx context.Context, id string, m move) (reply, error) {
		head, err := s.games.Append(ctx, id, m)
		if err != nil {
			return reply{}, err
		}
		now, err := s.games.Load(ctx, id)
		return newReply(head.Seq, now.Value.Moves, now.Value.Total), err
	}))
	mux.Handle("POST /table/{id}", moveHandler(func(ctx context.Context, id string, m move) (reply, error) {
		entry, _ := tables.LoadOrStore(id, &table{})
		t := entry.(*table)
		t.mu.Lock()
		defer t.mu.Unlock()
		t.Moves, t.Total, t.Over = t.Moves+1, t.Total+m.Card*running.Schema, m.Last
		head, err := s.tables.Save(ctx, id, t)
		return newReply(head.Seq, t.Moves, t.Total), err
	}))
	views := view.New(s.games, func(g *game, _ string) reply { return newReply(0, g.Moves, g.Total) })
	mux.HandleFunc("GET /live/{id}", func(w http.ResponseWriter, r *http.Request) {
		views.Serve(w, r, r.PathValue("id"), "spectator")
	})
	mux.HandleFunc("POST /status", func(w http.ResponseWriter, _ *http.Request) {
		backup := s.games.DB().Stats().Continuous
		_ = json.NewEncoder(w).Encode(status{running.Number, backup.Lease, !backup.Incomplete})
	})
	return mux
}

// crashedGame returns the ID of the game that a release with crashAfterWrite starts.
func crashedGame(r release) string { return fmt.Sprint("crashed-", r.Number) }

type moveHandler func(ctx context.Context, id string, m move) (reply, error)

func (play moveHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var m move
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	result, err := play(r.Context(), r.PathValue("id"), m)
	if err != nil {
		http.Error(w, fmt.Sprintf("release %d: %v", running.Number, err), http.StatusInternalServerError)
		return
	}
	_ = json.NewEncoder(w).Encode(result) // The client reports a missing reply.
}
