package arena

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/room"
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

func (s *typedServer) start(id string, first setup) (table, error) {
	r := &typedTable{server: s, id: id, ref: s.matches.Ref(id)}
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

// runRooms runs package room, and returns the function that starts a match in it. It calls count at
// each tick.
func (s *typedServer) runRooms(ctx context.Context, count func()) (starter, error) {
	rooms, err := room.Run(ctx, s.matches, room.Game[match, input]{
		Rate:   ticksPerSecond,
		Phases: []string{"playing", "ended"},
		Tick: func(_ *match, sent []room.Input[input]) savepoint.Event[match] {
			count()
			inputs := make([]input, len(sent))
			for i := range sent {
				inputs[i] = sent[i].Value
			}
			return ticked{inputs}
		},
		Frame: (*match).frame,
		Over:  (*match).ended,
		Pay: func(m *match, payout *room.Payout) savepoint.Event[match] {
			for _, p := range m.Players {
				payout.Add(s.wallets, p.Account, earned{int(p.Score)})
			}
			return paid{}
		},
	})
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, id string, first setup) (link, error) {
		return roomLink{rooms, id}, rooms.Start(ctx, id, started{first})
	}, nil
}

type roomLink struct {
	rooms *room.Rooms[match, input]
	id    string
}

func (l roomLink) send(account string, in input) error {
	if err := l.rooms.Send(l.id, account, in); !errors.Is(err, savepoint.ErrNotFound) {
		return err
	}
	return nil // The player has answered the last frame.
}

func (l roomLink) frames(ctx context.Context, account string) iter.Seq2[[]byte, error] {
	return l.rooms.Frames(ctx, l.id, account)
}

// A typedTable stores the same events as a room, without waiting for the clock.
type typedTable struct {
	server   *typedServer
	id       string
	ref      savepoint.Ref[match]
	previous *savepoint.Ack // of the latest write
}

func (r *typedTable) tick(inputs []input) error {
	ack := r.ref.Go(context.Background(), ticked{inputs}, savepoint.Within(commitDelay))
	previous := r.previous
	r.previous = ack
	select {
	case <-previous.Done():
		return previous.Err()
	default:
		return nil
	}
}

func (r *typedTable) finish() error {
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
