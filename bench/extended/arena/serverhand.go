package arena

import (
	"database/sql"
	"errors"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	_ "github.com/mattn/go-sqlite3" // the driver "sqlite3"
)

const (
	inputTicks    = ticksPerSecond     // the ticks in a row of inputs
	keyframeTicks = 5 * ticksPerSecond // the ticks between keyframes
)

const handSchema = `
CREATE TABLE IF NOT EXISTS log (game TEXT, keyframe INTEGER, tick INTEGER, data BLOB, PRIMARY KEY (game, keyframe, tick));
CREATE TABLE IF NOT EXISTS paid (game TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS wallets (account TEXT PRIMARY KEY, coins INTEGER);`

// handServer is what you would write on SQLite. A room keeps its match in memory, and logs its
// inputs every second and a keyframe every five. One goroutine commits the rows of all rooms.
type handServer struct {
	db      *sql.DB
	insert  *sql.Stmt
	closing chan struct{}
	writer  sync.WaitGroup

	mu     sync.Mutex
	next   *batch
	failed error // the error of the first commit that failed
}

// A batch is the content of one transaction.
type batch struct {
	rows    []logRow
	payouts []*handRoom
	done    chan struct{}
}

func newBatch() *batch { return &batch{done: make(chan struct{})} }

// A logRow is the state at a tick, or the inputs up to it.
type logRow struct {
	game     string
	keyframe bool
	tick     int
	data     []byte
}

func openHandServer(dir string) (s *handServer, err error) {
	s = &handServer{closing: make(chan struct{}), next: newBatch()}
	path := url.URL{Path: filepath.ToSlash(filepath.Join(dir, "arena.sqlite"))}
	if s.db, err = sql.Open("sqlite3", "file:"+path.EscapedPath()+"?_journal_mode=WAL&_synchronous=FULL"); err != nil {
		return nil, err
	}
	s.db.SetMaxOpenConns(1)
	if _, err = s.db.Exec(handSchema); err == nil {
		s.insert, err = s.db.Prepare("INSERT INTO log VALUES (?, ?, ?, ?)")
	}
	if err != nil {
		return nil, errors.Join(err, s.db.Close())
	}
	s.writer.Go(s.commitUntilClosed)
	return s, nil
}

func (s *handServer) start(id string, first setup) (table, error) {
	r := &handRoom{server: s, id: id, match: newMatch(first)}
	return r, r.logKeyframe()
}

func (s *handServer) checkpoint() error {
	_, err := s.db.Exec("PRAGMA wal_checkpoint(FULL)")
	return err
}

func (s *handServer) vacuum() error {
	_, err := s.db.Exec("VACUUM")
	return err
}

func (s *handServer) close() error {
	close(s.closing)
	s.writer.Wait()
	return errors.Join(s.failed, s.db.Close())
}

// log queues a row, and returns the error of an earlier commit.
func (s *handServer) log(row logRow) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next.rows = append(s.next.rows, row)
	return s.failed
}

// pay queues the rewards of a room, and waits for their commit.
func (s *handServer) pay(r *handRoom) error {
	s.mu.Lock()
	b := s.next
	b.payouts = append(b.payouts, r)
	s.mu.Unlock()
	<-b.done
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

func (s *handServer) commitUntilClosed() {
	clock := time.NewTicker(commitDelay)
	defer clock.Stop()
	for {
		select {
		case <-clock.C:
			s.commitNext()
		case <-s.closing:
			s.commitNext()
			return
		}
	}
}

func (s *handServer) commitNext() {
	s.mu.Lock()
	b, err := s.next, s.failed
	s.next = newBatch()
	s.mu.Unlock()
	defer close(b.done)
	if err != nil || len(b.rows)+len(b.payouts) == 0 {
		return
	}
	err = s.commit(b)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = err
}

func (s *handServer) commit(b *batch) error {
	tx, err := s.db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	insert := tx.Stmt(s.insert)
	for _, row := range b.rows {
		if _, err := insert.Exec(row.game, row.keyframe, row.tick, row.data); err != nil {
			return err
		}
	}
	for _, r := range b.payouts {
		if _, err := tx.Exec("INSERT INTO paid VALUES (?)", r.id); err != nil {
			return err
		}
		for _, p := range r.match.Players {
			const earn = "INSERT INTO wallets VALUES (?, ?) ON CONFLICT DO UPDATE SET coins = coins + excluded.coins"
			if _, err := tx.Exec(earn, p.Account, p.Score); err != nil {
				return err
			}
		}
	}
	return tx.Commit()
}

type handRoom struct {
	server *handServer
	id     string
	match  match
	inputs []byte // of the ticks since the last row
}

func (r *handRoom) tick(inputs []input) error {
	r.match.advance(inputs)
	r.inputs = appendInputs(r.inputs, inputs)
	if r.match.Tick%inputTicks != 0 && !r.match.ended() {
		return nil
	}
	err := r.server.log(logRow{game: r.id, tick: r.match.Tick, data: r.inputs})
	r.inputs = nil
	if err != nil || r.match.Tick%keyframeTicks != 0 {
		return err
	}
	return r.logKeyframe()
}

func (r *handRoom) logKeyframe() error {
	return r.server.log(logRow{game: r.id, keyframe: true, tick: r.match.Tick, data: keyframe(&r.match)})
}

func (r *handRoom) state() *match { return &r.match }
func (r *handRoom) finish() error { return r.server.pay(r) }
