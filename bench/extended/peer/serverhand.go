package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint/bench/extended/workload/cards"
)

// roomServer is a Server written by hand. It has the design and the storage of handServer, and adds
// timers, watchers, idempotency keys, a lobby in memory, and a stored list of the games in play,
// all of which it loads when it starts. It stores no snapshots, because a game ends before the
// first would be due.
type roomServer struct {
	log    gameLog
	failed FirstError

	mu    sync.Mutex // is locked after a room's
	rooms map[string]*room
	lists map[string][]string // the IDs of each player's games, and of the open games under ""
}

// A room is a game in play.
type room struct {
	id      string
	mu      sync.Mutex
	game    cards.Game
	seq     uint64
	keys    []string
	timer   *time.Timer   // nil until the first move, and after Close
	changed chan struct{} // is closed and replaced after each move
}

// storedMove is the event that a roomServer stores.
type storedMove struct {
	//lint:ignore U1000 msgpack reads the tag
	_msgpack    struct{} `msgpack:",as_array"`
	At          time.Time
	Player, Key string
	Move        cards.Move
}

// serveByHand returns a function that runs a roomServer on the log that open returns.
func serveByHand(open func(dir string) (gameLog, error)) func(string) (Server, error) {
	return func(dir string) (Server, error) {
		log, err := open(dir)
		if err != nil {
			return nil, err
		}
		s := &roomServer{log: log, rooms: map[string]*room{}, lists: map[string][]string{}}
		if err := log.replay(s.replay); err != nil {
			return nil, errors.Join(err, log.Close())
		}
		s.eachRoom(s.setTimer)
		return s, nil
	}
}

func (s *roomServer) replay(id string, event []byte) error {
	var m storedMove
	if err := msgpack.Unmarshal(event, &m); err != nil {
		return fmt.Errorf("load game %s: %w", id, err)
	}
	s.apply(s.room(id, true), &m)
	return nil
}

// room returns the room of a game. If there is none, it creates it or returns nil.
func (s *roomServer) room(id string, create bool) *room {
	s.mu.Lock()
	defer s.mu.Unlock()
	if create && s.rooms[id] == nil {
		s.rooms[id] = &room{id: id, changed: make(chan struct{})}
	}
	return s.rooms[id]
}

// eachRoom calls fn for each room, which is locked during the call.
func (s *roomServer) eachRoom(fn func(*room)) {
	s.mu.Lock()
	rooms := slices.Collect(maps.Values(s.rooms))
	s.mu.Unlock()
	for _, r := range rooms {
		r.mu.Lock()
		fn(r)
		r.mu.Unlock()
	}
}

func (s *roomServer) Play(_ context.Context, id, player, key string, m cards.Move) error {
	r := s.room(id, m.Players != nil)
	if r == nil {
		return fmt.Errorf("game %s is not in play", id)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.keys, key) {
		return nil
	}
	return s.play(r, &storedMove{At: time.Now(), Player: player, Key: key, Move: m})
}

// play makes a move in a locked room. If the log fails, the room is ahead of it, which is
// acceptable here because any error ends the measurement.
func (s *roomServer) play(r *room, m *storedMove) error {
	if err := r.game.Check(&m.Move); err != nil {
		return err
	}
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	e.out.Reset()
	if err := e.Encode(m); err != nil {
		return err
	}
	s.apply(r, m)
	row := logRow{id: r.id, seq: r.seq, event: e.out.Bytes(), list: r.seq == 1, unlist: r.game.Phase() == cards.Over}
	if err := s.log.append(row); err != nil {
		return err
	}
	s.setTimer(r)
	close(r.changed)
	r.changed = make(chan struct{})
	return nil
}

func (s *roomServer) apply(r *room, m *storedMove) {
	before := r.game.Phase()
	r.game.Apply(&m.Move, m.At)
	r.seq++
	if m.Key != "" {
		r.keys = append(r.keys, m.Key)
	}
	if r.seq == 1 || r.game.Phase() != before {
		s.enterPhase(r)
	}
}

// enterPhase updates the lobby. A finished game leaves memory.
func (s *roomServer) enterPhase(r *room) {
	s.mu.Lock()
	defer s.mu.Unlock()
	phase := r.game.Phase()
	s.setListed("", r.id, phase == cards.Open)
	for _, player := range r.game.Labels() {
		s.setListed(player, r.id, phase == cards.Playing)
	}
	if phase == cards.Over {
		delete(s.rooms, r.id)
	}
}

func (s *roomServer) setListed(list, id string, listed bool) {
	ids := slices.DeleteFunc(s.lists[list], func(other string) bool { return other == id })
	if listed {
		ids = append(ids, id)
	}
	s.lists[list] = ids
}

func (s *roomServer) setTimer(r *room) {
	switch wait := time.Until(r.game.Deadline); {
	case r.timer == nil:
		r.timer = time.AfterFunc(wait, func() { s.timeOut(r) })
	case r.game.Phase() == cards.Over:
		r.timer.Stop()
	default:
		r.timer.Reset(wait)
	}
}

func (s *roomServer) timeOut(r *room) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// A move or Close may have taken the lock first.
	now := time.Now()
	stopped := r.timer == nil || r.game.Phase() == cards.Over
	if stopped || now.Before(r.game.Deadline) {
		return
	}
	s.failed.Keep(s.play(r, &storedMove{At: now, Move: cards.Timeout()}))
}

func (s *roomServer) Watch(id, seat string, show func(cards.Table) bool) error {
	r := s.room(id, false)
	if r == nil {
		return fmt.Errorf("game %s is not in play", id)
	}
	for {
		r.mu.Lock()
		table := cards.See(&r.game, seat)
		changed := r.changed
		r.mu.Unlock()
		if !show(table) {
			return nil
		}
		<-changed
	}
}

func (s *roomServer) Lobby(player string) ([]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := s.lists[player]
	return slices.Clone(ids[:min(lobbySize, len(ids))]), nil
}

func (s *roomServer) Checkpoint() error { return errors.Join(s.log.checkpoint(), s.failed.Err()) }

func (s *roomServer) Close() error {
	s.eachRoom(func(r *room) {
		if r.timer != nil {
			r.timer.Stop()
			r.timer = nil
		}
	})
	return errors.Join(s.log.Close(), s.failed.Err())
}
