package main

import (
	"context"
	"log"
	"time"

	"github.com/liap-tui/savepoint/keep"
)

var tableKind = keep.Kind[Table]{
	Name:          "table",
	Phase:         func(t *Table) string { return t.phase },
	Final:         []string{finished, abandoned},
	FinalAsStored: true,
	Deadline:      func(t *Table) time.Time { return t.deadline },
}

// newServer returns a server that continues the tables which keep.Open has loaded.
func newServer(store *keep.Store[Table], tables map[string]*Table, turnTime time.Duration) *Server {
	s := &Server{store: store, turnTime: turnTime}
	for id, t := range tables {
		s.tables.Store(id, t)
	}
	go func() { log.Print("timers stopped: ", store.RunTimers(context.Background(), s.expire)) }()
	return s
}
