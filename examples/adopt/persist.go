package main

import (
	"context"
	"log"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/keep"
)

// kind describes how the server's tables are stored.
func (s *Server) kind() keep.Kind[Table] {
	return keep.Kind[Table]{
		Name:          "table",
		Phase:         func(t *Table) string { return t.phase },
		Final:         []string{finished, abandoned},
		FinalAsStored: true,
		Deadline:      func(t *Table) time.Time { return t.deadline },
		Attach:        func(id string, t *Table) { t.id = id }, // A fork has its original's fields.
		Repaired:      s.repaired,
	}
}

// resume continues the tables that keep.Open has loaded.
func (s *Server) resume(store *keep.Store[Table], tables map[string]*Table) {
	s.store = store
	for id, t := range tables {
		s.tables.Store(id, t)
	}
	go func() { log.Print("timers stopped: ", store.RunTimers(context.Background(), s.expire)) }()
}

// repaired shows the players a change that was made from outside, as by "savepoint set". If the
// table is gone, it disconnects them.
func (s *Server) repaired(id string, reload func(*Table) error) {
	found, ok := s.tables.Load(id)
	if !ok {
		return
	}
	t := found.(*Table)
	t.mu.Lock()
	defer t.mu.Unlock()
	seated := slices.Clone(t.players)
	err := reload(t)
	if err == nil {
		s.broadcast(t)
	} else {
		log.Print(err)
		s.tables.Delete(id)
	}
	for _, p := range seated {
		if p.conn != nil && (err != nil || !slices.Contains(t.players, p)) {
			p.conn.CloseNow()
		}
	}
}
