// Adopt is a WebSocket server for the dice game Pig that survives kill -9. It shows how to add
// savepoint to a server that was not written for it; docs/ADOPTING.md is the guide.
//
// The rules (table.go) know nothing of savepoint. This file opens the database, persist.go resumes
// the games, and server.go passes each message to Store.Send, which holds it back until the table
// is on disk.
//
// Start it with "go run .", and open the address that it prints in two browser tabs. Kill it in the
// middle of a game and start it again: both tabs reconnect, and the game continues.
package main

import (
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"time"

	"github.com/liap-tui/savepoint/keep"
)

func main() {
	addr := flag.String("http", "127.0.0.1:8080", "the `address` to listen on")
	path := flag.String("db", "games.db", "the database `file`")
	turnTime := flag.Duration("turn", 30*time.Second, "the time limit for a move at new tables")
	flag.Parse()

	// Every save is durable, so the server can stop at any time without closing the database.
	s := &Server{turnTime: *turnTime}
	store, tables, err := keep.Open(*path, s.kind())
	if err != nil {
		log.Fatal(err)
	}
	s.resume(store, tables)

	listener, err := net.Listen("tcp", *addr)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("http://%s\n", listener.Addr())
	server := &http.Server{Handler: s.handler(), ReadHeaderTimeout: 10 * time.Second}
	log.Fatal(server.Serve(listener))
}
