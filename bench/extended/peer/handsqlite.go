package peer

import (
	"database/sql"
	"errors"
	"sync"
)

// sqliteLog is a gameLog on SQLite through cgo. SQLite allows one writer and has no group commit,
// so appends that arrive during a commit form a group, and the first of them commits it.
type sqliteLog struct {
	mu   sync.Mutex   // guards next
	next *sqliteGroup // the group that appends join; nil if none is waiting

	connMu sync.Mutex // held while the connection is in use
	sqliteDB
	putEvent, putSnapshot, getEvents, getSnapshot *sql.Stmt
}

// sqliteGroup is the appends of one transaction.
type sqliteGroup struct {
	rows []sqliteRow
	err  error
	done sync.WaitGroup
}

type sqliteRow struct {
	id           string
	seq          uint64
	event, state []byte
}

const sqliteLogSchema = `
CREATE TABLE IF NOT EXISTS events (game TEXT, seq INTEGER, data BLOB, PRIMARY KEY (game, seq)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS snapshots (game TEXT PRIMARY KEY, seq INTEGER, state BLOB);`

func openSQLiteLog(dir string) (gameLog, error) {
	l := new(sqliteLog)
	return l, l.open(dir, sqliteLogSchema, map[string]**sql.Stmt{
		"INSERT INTO events VALUES (?, ?, ?)":                             &l.putEvent,
		"INSERT OR REPLACE INTO snapshots VALUES (?, ?, ?)":               &l.putSnapshot,
		"SELECT data FROM events WHERE game = ? AND seq > ? ORDER BY seq": &l.getEvents,
		"SELECT seq, state FROM snapshots WHERE game = ?":                 &l.getSnapshot,
	})
}

func (l *sqliteLog) append(id string, seq uint64, event, state []byte) error {
	l.mu.Lock()
	first := l.next == nil
	if first {
		l.next = new(sqliteGroup)
		l.next.done.Add(1)
	}
	g := l.next
	g.rows = append(g.rows, sqliteRow{id, seq, event, state})
	l.mu.Unlock()
	if first {
		l.commitNext()
	}
	g.done.Wait()
	return g.err
}

// commitNext waits for the connection, then commits the appends that have gathered.
func (l *sqliteLog) commitNext() {
	l.connMu.Lock()
	defer l.connMu.Unlock()
	l.mu.Lock()
	g := l.next
	l.next = nil
	l.mu.Unlock()
	defer g.done.Done()
	if len(g.rows) == 1 && g.rows[0].state == nil { // a single statement is its own transaction
		g.err = l.put(g.rows[0])
		return
	}
	g.err = inTransaction(&l.sqliteDB, g.rows, l.put)
}

func (l *sqliteLog) put(r sqliteRow) error {
	_, err := l.putEvent.Exec(r.id, r.seq, r.event)
	if err == nil && r.state != nil {
		_, err = l.putSnapshot.Exec(r.id, r.seq, r.state)
	}
	return err
}

func (l *sqliteLog) snapshot(id string) (seq uint64, state []byte, err error) {
	l.connMu.Lock()
	defer l.connMu.Unlock()
	if err = l.getSnapshot.QueryRow(id).Scan(&seq, &state); errors.Is(err, sql.ErrNoRows) {
		err = nil
	}
	return seq, state, err
}

func (l *sqliteLog) events(id string, seq uint64, fn func([]byte) error) error {
	l.connMu.Lock()
	defer l.connMu.Unlock()
	return eachBlob(l.getEvents, fn, id, seq)
}
