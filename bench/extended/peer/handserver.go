package peer

import (
	"bytes"
	"fmt"
	"reflect"
	"sync"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// handServer is the game server that you would write without savepoint: states in memory, a lock
// per game, events and periodic snapshots in msgpack. It stores only what it needs to load a game
// again, so there are no heads, timestamps, indexes or digests.
type handServer struct {
	rules workload.Rules
	log   gameLog
	every uint64   // events between snapshots
	games sync.Map // *handGame by ID
}

// A gameLog stores the events and the latest snapshot of each game. It is safe for concurrent use.
type gameLog interface {
	// append stores a row atomically. It returns when the row is durable, and does not retain it.
	append(r logRow) error
	// snapshot returns the latest snapshot of a game. seq is 0 if there is none.
	snapshot(id string) (seq uint64, state []byte, err error)
	// events calls fn for each event of a game after seq, in order.
	events(id string, seq uint64, fn func(event []byte) error) error
	// replay calls fn for each event of the games that are listed as in play, game by game.
	replay(fn func(id string, event []byte) error) error
	Counter
	checkpointer
	Close() error
}

// A logRow is an event of a game, and what is stored together with it.
type logRow struct {
	id     string
	seq    uint64
	event  []byte
	state  []byte // the snapshot after the event; nil = none
	list   bool   // add the game to the list of games in play
	unlist bool   // remove it from that list
}

// handGame is a game in memory.
type handGame struct {
	id    string
	mu    sync.Mutex
	state any // nil until the game is loaded
	seq   uint64
}

// game returns the game with the given ID, without loading it.
func (s *handServer) game(id string) *handGame {
	g, ok := s.games.Load(id)
	if !ok {
		g, _ = s.games.LoadOrStore(id, &handGame{id: id})
	}
	return g.(*handGame)
}

// play checks, applies and stores an event, and returns when it is durable. A finished game leaves
// memory.
func (s *handServer) play(g *handGame, event any) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state == nil {
		if err := s.load(g); err != nil {
			return fmt.Errorf("load game %s: %w", g.id, err)
		}
	}
	if err := s.rules.Check(g.state, event); err != nil {
		return err
	}
	if err := s.store(g, event); err != nil {
		g.state = nil // it may be ahead of the log
		return err
	}
	g.seq++
	if s.rules.Finished(g.state) {
		s.games.Delete(g.id)
	}
	return nil
}

// encoder is a msgpack encoder with its output buffer.
type encoder struct {
	*msgpack.Encoder
	out bytes.Buffer
}

var encoders = sync.Pool{New: func() any {
	e := new(encoder)
	e.Encoder = msgpack.NewEncoder(&e.out)
	e.UseCompactInts(true)
	return e
}}

// store applies an event and stores it as its name followed by its fields, together with a
// snapshot if one is due.
func (s *handServer) store(g *handGame, event any) error {
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	e.out.Reset()
	if err := e.EncodeString(s.rules.Name(event)); err != nil {
		return err
	}
	if err := e.Encode(event); err != nil {
		return err
	}
	if err := s.rules.Apply(g.state, event); err != nil {
		return err
	}
	row := logRow{id: g.id, seq: g.seq + 1, event: e.out.Bytes()}
	if row.seq%s.every != 0 {
		return s.log.append(row)
	}
	n := e.out.Len()
	if err := e.Encode(g.state); err != nil {
		return err
	}
	row.event, row.state = e.out.Bytes()[:n], e.out.Bytes()[n:]
	return s.log.append(row)
}

// load rebuilds a game from its latest snapshot and the events after it.
func (s *handServer) load(g *handGame) error {
	seq, snapshot, err := s.log.snapshot(g.id)
	if err != nil {
		return err
	}
	state := s.rules.New()
	if seq > 0 {
		if err := msgpack.Unmarshal(snapshot, state); err != nil {
			return err
		}
	}
	err = s.log.events(g.id, seq, func(record []byte) error {
		seq++
		return s.replay(state, record)
	})
	if err == nil {
		g.state, g.seq = state, seq
	}
	return err
}

// replay decodes a stored event and applies it.
func (s *handServer) replay(state any, record []byte) error {
	d := msgpack.GetDecoder()
	defer msgpack.PutDecoder(d)
	d.Reset(bytes.NewReader(record))
	name, err := d.DecodeString()
	if err != nil {
		return err
	}
	t := s.rules.Type(name)
	if t == nil {
		return fmt.Errorf("unknown event %q", name)
	}
	event := reflect.New(t).Elem()
	if err := d.DecodeValue(event); err != nil {
		return err
	}
	return s.rules.Apply(state, event.Interface())
}
