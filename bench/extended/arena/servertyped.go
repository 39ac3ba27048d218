package arena

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
)

type started struct{ Setup setup }

func (e started) Apply(m *match, _ savepoint.Meta) error {
	*m = newMatch(e.Setup)
	return nil
}

type ticked struct{ Inputs []input }

func (e ticked) Apply(m *match, _ savepoint.Meta) error {
	m.advance(e.Inputs)
	return nil
}

type paid struct{}

func (paid) Check(m *match, _ savepoint.Meta) error {
	if m.phase() != "ended" {
		return fmt.Errorf("cannot pay a match that is %s, at tick %d", m.phase(), m.Tick)
	}
	return nil
}

func (paid) Apply(m *match, _ savepoint.Meta) error {
	m.Paid = true
	return nil
}

func (m *match) phase() string {
	if m.Paid {
		return "paid"
	}
	if m.ended() {
		return "ended"
	}
	return "playing"
}

type wallet struct{ Coins int }

type earned struct{ Coins int }

func (e earned) Apply(w *wallet, _ savepoint.Meta) error {
	w.Coins += e.Coins
	return nil
}

// typedServer is the server on savepoint, with default options. Each tick is an event that contains
// its inputs.
type typedServer struct {
	db      *savepoint.DB
	matches *savepoint.Store[match]
	wallets *savepoint.Store[wallet]
}

func openTypedServer(dir string, recorded bool) (s *typedServer, err error) {
	s = &typedServer{}
	if s.db, err = savepoint.Open(filepath.Join(dir, "arena.db"), nil); err != nil {
		return nil, err
	}
	s.matches, err = savepoint.Register(s.db, savepoint.Kind[match]{
		Name:          "match",
		Events:        savepoint.Events[match]{"started": started{}, "ticked": ticked{}, "paid": paid{}},
		Phase:         (*match).phase,
		Final:         []string{"paid"},
		FinalAsStored: true,
		Recorded:      recorded,
		Unrecorded:    !recorded,
	})
	if err == nil {
		s.wallets, err = savepoint.Register(s.db, savepoint.Kind[wallet]{
			Name:     "wallet",
			Events:   savepoint.Events[wallet]{"earned": earned{}},
			Recorded: true,
		})
	}
	if err != nil {
		return nil, errors.Join(err, s.db.Close())
	}
	return s, nil
}

func (s *typedServer) start(id string, first setup) (room, error) {
	r := &typedRoom{server: s, id: id, ref: s.matches.Ref(id)}
	r.previous = r.ref.Go(context.Background(), started{first})
	return r, r.previous.Err()
}

func (s *typedServer) checkpoint() error {
	return boltbridge.FileOf(bridge.Of(s.db).Engine()).Prepare(context.Background(), true)
}

func (s *typedServer) vacuum() error {
	_, err := s.db.Vacuum(context.Background())
	return err
}

func (s *typedServer) close() error { return s.db.Close() }

type typedRoom struct {
	server   *typedServer
	id       string
	ref      savepoint.Ref[match]
	previous *savepoint.Ack // of the latest write
}

func (r *typedRoom) tick(c *clients) error {
	ack := r.ref.GoUpdate(context.Background(), func(m *savepoint.Machine[match]) error {
		if err := m.Append(ticked{c.inputs()}); err != nil {
			return err
		}
		c.show(m.State())
		return nil
	}, savepoint.Within(commitDelay))
	previous := r.previous
	r.previous = ack
	select {
	case <-previous.Done():
		return previous.Err()
	default:
		return nil
	}
}

func (r *typedRoom) finish() error {
	return r.server.db.Update(context.Background(), func(tx *savepoint.Tx) error {
		m, err := r.server.matches.In(tx, r.id)
		if err != nil {
			return err
		}
		if err := m.Append(paid{}); err != nil {
			return err
		}
		for _, p := range m.State().Players {
			w, err := r.server.wallets.In(tx, p.Account)
			if err != nil {
				return err
			}
			if err := w.Append(earned{int(p.Score)}); err != nil {
				return err
			}
		}
		return nil
	})
}
