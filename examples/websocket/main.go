// Websocket serves a game to browsers at ADDR (default localhost:8080). Players keep their moves
// and their turns through crashes, deploys and rollbacks. Start it twice to see a handover.
//
// README.md lists the settings, and the files to replace for a game of your own.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/handover"
)

const databaseFile = gameName + ".db"

func main() {
	if len(os.Args) > 1 { // For example, "server help".
		cli.Main(append(commandKinds, cli.Kind(kind(nil)))...)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	database, err := savepoint.FromEnv(nil)
	if err != nil {
		log.Fatal(err)
	}
	s, err := readSettings(os.Getenv)
	if err != nil {
		log.Fatal(err)
	}
	if err := s.serve(ctx, database); err != nil {
		log.Fatal(s.advise(err, database))
	}
}

func (s settings) serve(ctx context.Context, database *savepoint.Options) error {
	options := handover.Options{
		Path: databaseFile, DB: database, Addr: s.addr, PrivateAddr: s.privateAddr,
		Server: func() *http.Server { // The timeouts do not apply to an open WebSocket.
			return &http.Server{
				ReadHeaderTimeout: 10 * time.Second, ReadTimeout: time.Minute,
				WriteTimeout: time.Minute, IdleTimeout: 2 * time.Minute,
			}
		},
	}
	err := handover.Serve(ctx, options, register, s.start)
	// Only Serve can tell whether a busy port belongs to the previous release.
	if s.privateMayMove && cannotListen(err, s.privateAddr) {
		slog.Warn("the private address is taken, so the probes and the inspector get a free port; set PRIVATE_ADDR to choose one",
			"address", s.privateAddr)
		s.privateAddr = "localhost:0"
		options.PrivateAddr = s.privateAddr
		err = handover.Serve(ctx, options, register, s.start)
	}
	return err
}

// cannotListen reports whether err is a failure to listen on the port of addr.
func cannotListen(err error, addr string) bool {
	_, port, _ := net.SplitHostPort(addr)
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "listen" && op.Addr != nil && strings.HasSuffix(op.Addr.String(), ":"+port)
}

func register(db *savepoint.DB) (*savepoint.Store[Game], error) {
	games, err := savepoint.Register(db, kind(db))
	if err != nil {
		return nil, err
	}
	for _, register := range featureKinds {
		if err := register(db); err != nil {
			return nil, err
		}
	}
	return games, nil
}

func (s settings) start(ctx context.Context, games *savepoint.Store[Game]) http.Handler {
	go func() {
		if err := games.RunTimers(ctx); ctx.Err() == nil {
			slog.Error("the timers have stopped", "error", err)
		}
	}()
	go sweep(ctx, games, waitingPhase)
	public, private := routes(ctx, games, s), privateRoutes(games, s.inspectPassword)
	if s.inspectPassword == "" {
		fmt.Println("the inspector is at", inspectorURL(s.privateAddr))
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if handover.IsPrivate(r) {
			private.ServeHTTP(w, r)
		} else {
			public.ServeHTTP(w, r)
		}
	})
}
