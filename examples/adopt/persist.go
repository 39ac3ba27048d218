package main

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// persist loads the server's tables from db, and saves them there from now on.
func persist(ctx context.Context, db *savepoint.DB, s *Server) error {
	tables, err := keep.Register(db, keep.Kind[Table]{
		Name:     "table",
		Phase:    func(t *Table) string { return t.phase },
		Final:    []string{finished, abandoned},
		Deadline: func(t *Table) time.Time { return t.deadline },
	})
	if err != nil {
		return err
	}

	s.save = func(t *Table) error {
		_, err := tables.Save(context.Background(), t.id, t)
		if errors.Is(err, savepoint.ErrInDoubt) || errors.Is(err, savepoint.ErrStopped) {
			log.Fatal(err) // Only opening the file again shows what is on disk.
		}
		if err != nil {
			log.Print(err)
			// Take the move back. A table whose first save failed is not found.
			_, err := tables.Reload(context.Background(), t.id, t)
			if err != nil && !errors.Is(err, savepoint.ErrNotFound) {
				log.Fatal(err)
			}
		}
		return err
	}
	s.load = func(id string) (*Table, error) {
		state, err := tables.Load(ctx, id)
		return state.Value, err
	}

	for state, err := range tables.Active(ctx) {
		if err != nil {
			return err
		}
		s.tables.Store(state.ID, state.Value)
	}
	go func() { log.Print("timers stopped: ", tables.RunTimers(ctx, s.expire)) }()
	return nil
}
