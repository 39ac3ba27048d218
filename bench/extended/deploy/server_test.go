//go:build unix

package deploy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/view"
)

// modeVariable turns the test binary into a server. Its arguments are the file, the address and
// the number of migrations.
const modeVariable = "SAVEPOINT_DEPLOY_SERVER"

// A mode is a way to deploy.
type mode string

const (
	byHandover mode = "Handover"
	byRestart  mode = "Restart" // SIGTERM, and a new process when the old one has exited
)

func TestMain(m *testing.M) {
	how := mode(os.Getenv(modeVariable))
	if how == "" {
		os.Exit(m.Run())
	}
	log.SetFlags(log.Lmicroseconds)
	slog.SetLogLoggerLevel(slog.LevelDebug)
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		log.Fatal("the benchmark has ended")
	}()
	if _, err := fmt.Sscan(os.Args[3], &migrations); err != nil {
		log.Fatal(err)
	}
	if err := serve(how, os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func serve(how mode, path, addr string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if how == byHandover {
		return handover.Serve(ctx, handover.Options{Path: path, Addr: addr, DB: &savepoint.Options{Logger: slog.Default()}}, register, start)
	}
	db, err := savepoint.Open(path, nil)
	if err != nil {
		return err
	}
	defer db.Close()
	games, err := register(db)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	s := http.Server{Handler: start(ctx, games)}
	go s.Serve(l)
	<-ctx.Done()
	return errors.Join(db.Close(), s.Close())
}

// A table is what a player sees.
type table struct {
	Players     []string
	Hand, Trick []int
	Won         [seats]int
}

func see(g *game, player string) table {
	t := table{Players: g.Players, Trick: g.Trick, Won: g.Won}
	if seat := slices.Index(g.Players, player); seat >= 0 {
		t.Hand = g.Hands[seat]
	}
	return t
}

func start(ctx context.Context, games *savepoint.Store[game]) http.Handler {
	if migrations > 0 {
		for _, err := range games.List(ctx, savepoint.ListOptions{Phase: "playing"}) {
			if err != nil {
				log.Fatal("list the lobby: ", err)
			}
		}
	}
	go func() {
		if err := games.RunTimers(ctx); ctx.Err() == nil {
			log.Fatal("the timers have stopped: ", err)
		}
	}()
	tables := view.New(games, see)
	mux := http.NewServeMux()
	mux.HandleFunc("POST /move/{id}/{key}", func(w http.ResponseWriter, r *http.Request) {
		head, err := games.Update(r.Context(), r.PathValue("id"), playNext, savepoint.Key(r.PathValue("key")), savepoint.MustExist())
		reply(w, head.Seq-uint64(head.Version.Major-1), err) // Each migration has added a record.
	})
	mux.HandleFunc("GET /live/{id}/{player}", func(w http.ResponseWriter, r *http.Request) {
		tables.Serve(w, r, r.PathValue("id"), r.PathValue("player"))
	})
	mux.HandleFunc("GET /games/{player}", func(w http.ResponseWriter, r *http.Request) {
		var n uint64
		var failed error
		for _, err := range games.List(r.Context(), savepoint.ListOptions{Label: r.PathValue("player")}) {
			n, failed = n+1, errors.Join(failed, err)
		}
		reply(w, n, failed)
	})
	fmt.Println("serving")
	return mux
}

func reply(w http.ResponseWriter, n uint64, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprint(w, n)
}

// A server is a process, as the benchmark sees it.
type server struct {
	*exec.Cmd
	exited chan error
}

// startServer starts a process and waits until it has opened the file. Its log goes to logs.
func startServer(b *testing.B, how mode, path, addr string, migrations int, logs *os.File) server {
	self, err := os.Executable()
	require.NoError(b, err)
	s := server{exec.CommandContext(b.Context(), self, path, addr, fmt.Sprint(migrations)), make(chan error, 1)}
	s.Env, s.Stderr = append(os.Environ(), modeVariable+"="+string(how)), logs
	_, err = s.StdinPipe() // The process exits when it is closed.
	require.NoError(b, err)
	out, err := s.StdoutPipe()
	require.NoError(b, err)
	require.NoError(b, s.Start())
	_, err = out.Read(make([]byte, 64))
	go func() { s.exited <- s.Wait() }()
	require.NoError(b, err, "the server did not start")
	return s
}

// stop asks the process to exit, and waits for it.
func (s server) stop(b *testing.B) {
	require.NoError(b, s.Process.Signal(syscall.SIGTERM))
	s.awaitExit(b)
}

func (s server) awaitExit(b *testing.B) {
	select {
	case err := <-s.exited:
		require.NoError(b, err)
	case <-time.After(2 * time.Minute):
		b.Fatal("the server did not exit")
	}
}
