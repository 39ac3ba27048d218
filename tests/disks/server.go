//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/monitor"
)

const (
	dbPath  = "/mnt/d/games.db"
	logPath = "/tmp/log" // the log of the last Open, by any process
)

var ctx = context.Background()

type game struct{ Moves uint64 }

type move struct{ Body []byte }

func (move) Apply(g *game, _ savepoint.Meta) error {
	g.Moves++
	return nil
}

// body returns the bytes of a move, which do not compress. size is a multiple of 8.
func body(id string, seq uint64, size int) []byte {
	b := make([]byte, 0, size)
	x := uint64(crc32.ChecksumIEEE([]byte(id)))<<32 | seq
	for len(b) < size {
		x = x*6364136223846793005 + 1442695040888963407
		b = binary.LittleEndian.AppendUint64(b, x^x>>29)
	}
	return b
}

// A server is an open database with the game.
type server struct {
	*savepoint.DB
	games *savepoint.Store[game]
}

func newLogger() *slog.Logger { return slog.New(slog.NewTextHandler(get(os.Create(logPath)), nil)) }

func logged(text string) bool { return bytes.Contains(get(os.ReadFile(logPath)), []byte(text)) }

// start opens the database at its usual path, with the default options.
func start() *server { return get(open(dbPath, savepoint.Options{})) }

func open(path string, o savepoint.Options) (*server, error) {
	o.Logger = newLogger()
	db, err := savepoint.Open(path, &o)
	if err != nil {
		return nil, err
	}
	s, err := register(db, o.KeyStore != nil)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

func register(db *savepoint.DB, erasable bool) (*server, error) {
	k := savepoint.Kind[game]{Name: "game", Erasable: erasable, Events: savepoint.Events[game]{"move": move{}}}
	if f := reflect.ValueOf(&k).Elem().FieldByName("Unrecorded"); f.IsValid() { // The previous release lacks it.
		f.SetBool(true)
	}
	games, err := savepoint.Register(db, k)
	return &server{db, games}, err
}

// move makes a move of size bytes, and enters its acknowledgment in the ledger.
func (s *server) move(id string, size int) error {
	h, err := s.games.Update(ctx, id, func(m *savepoint.Machine[game]) error {
		return m.Append(move{body(id, m.Head().Seq+1, size)})
	})
	if err == nil {
		enter("ACK", id, h.Seq)
	}
	return err
}

func (s *server) purge(id string) error {
	enter("PURGE", id)
	return s.games.Purge(ctx, id)
}

// play makes a number of moves of size bytes, and stops at the first error.
func (s *server) play(moves int64, size int) error {
	var begun atomic.Int64
	return s.playWhile(size, func() bool { return begun.Add(1) <= moves })
}

// during calls fn while players move.
func (s *server) during(fn func() error) error {
	var done atomic.Bool
	played := make(chan error)
	go func() { played <- s.playWhile(200, func() bool { return !done.Load() }) }()
	err := fn()
	done.Store(true)
	return errors.Join(err, <-played)
}

// playWhile lets four players move, each in two games, while more returns true and no move fails.
func (s *server) playWhile(size int, more func() bool) error {
	var players sync.WaitGroup
	var first atomic.Pointer[error]
	for p := range 4 {
		players.Go(func() {
			for n := 0; first.Load() == nil && more(); n++ {
				if err := s.move(fmt.Sprint("g", p, "-", n%2), size); err != nil {
					first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	players.Wait()
	if err := first.Load(); err != nil {
		return *err
	}
	return nil
}

// checkpoint stores the journal's content in the buckets.
func (s *server) checkpoint() error { return s.Pause(ctx, func() error { return nil }) }

// wantsRestart reports whether the liveness probe fails.
func (s *server) wantsRestart() bool {
	w := httptest.NewRecorder()
	monitor.LivenessHandler(s.DB).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/livez", nil))
	return w.Code == http.StatusServiceUnavailable
}

// has compares every move that l acknowledges with the database, byte for byte.
func (s *server) has(l ledger) error {
	for id, acknowledged := range l.acknowledged() {
		state, err := s.games.Load(ctx, id)
		if err != nil {
			return err
		}
		if state.Seq < acknowledged || state.Value.Moves != state.Seq {
			return fmt.Errorf("%s has %d moves at seq %d, but %d were acknowledged", id, state.Value.Moves, state.Seq, acknowledged)
		}
		var seq uint64
		for r, err := range s.games.Events(ctx, id, savepoint.EventRange{}) {
			if err != nil {
				return err
			}
			seq++
			m, _ := r.Event.(move)
			if len(m.Body) == 0 || !bytes.Equal(m.Body, body(id, seq, len(m.Body))) {
				return fmt.Errorf("move %d of %s has changed", seq, id)
			}
		}
		if seq != state.Seq {
			return fmt.Errorf("%s has %d of %d records", id, seq, state.Seq)
		}
	}
	return nil
}

// holds opens a file, compares it with l, and checks that it accepts another move.
func holds(path string, l ledger, o savepoint.Options) error {
	s, err := open(path, o)
	if err != nil {
		return err
	}
	if err = s.has(l); err == nil {
		_, err = s.games.Append(ctx, "afterwards", move{})
	}
	return errors.Join(err, s.Close())
}

// allOnDisk checks that every acknowledged move is on the disk, and not only in the page cache.
func allOnDisk() error {
	remount()
	return holds(dbPath, readLedger(), savepoint.Options{MustExist: true})
}
