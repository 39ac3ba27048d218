// Websocket serves Liar's Dice to browsers at ADDR (default localhost:8080). Players keep their
// moves and their turns through crashes, deploys and rollbacks. Start it twice to see a handover.
//
// For a game of your own, keep socket.go and page/socket.js, adapt main.go and routes.go, and
// replace the rest. docs/GAMES.md explains how they work.
package main

import (
	"cmp"
	"context"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/handover"
)

func main() {
	if len(os.Args) > 1 { // For example, "websocket ls dice.db".
		cli.Main(cli.Kind(kind(nil)))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// Admin lets the commands reach the running server.
	settings, err := savepoint.FromEnv(&savepoint.Options{Admin: true})
	if err != nil {
		log.Fatal(err)
	}
	addr := cmp.Or(os.Getenv("ADDR"), "localhost:8080")
	options := handover.Options{Path: "dice.db", DB: settings, Addr: addr}
	if err := handover.Serve(ctx, options, register, start); err != nil {
		log.Fatal(err)
	}
}

func register(db *savepoint.DB) (*savepoint.Store[Game], error) {
	return savepoint.Register(db, kind(db))
}

func start(ctx context.Context, games *savepoint.Store[Game]) http.Handler {
	go func() {
		if err := games.RunTimers(ctx); ctx.Err() == nil {
			log.Print("the timers have stopped: ", err)
		}
	}()
	return routes(games)
}
