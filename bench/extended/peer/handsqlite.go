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
	list, unlist, getActive                       *sql.Stmt
}

// sqliteGroup is the appends of one transaction.
type sqliteGroup struct {
	rows []logRow
	err  error
	done sync.WaitGroup
}

const sqliteLogSchema = `
CREATE TABLE IF NOT EXISTS events (game TEXT, seq INTEGER, data BLOB, PRIMARY KEY (game, seq)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS snapshots (game TEXT PRIMARY KEY, seq INTEGER, state BLOB);
CREATE TABLE IF NOT EXISTS active (game TEXT PRIMARY KEY) WITHOUT ROWID;`

const sqliteActiveEvents = `
SELECT a.game, data FROM active a CROSS JOIN events e ON e.game = a.game ORDER BY a.game, seq`

func openSQLiteLog(dir string) (gameLog, error) {
	l := new(sqliteLog)
	return l, l.open(dir, sqliteLogSchema, map[string]**sql.Stmt{
		"INSERT INTO events VALUES (?, ?, ?)":                             &l.putEvent,
		"INSERT OR REPLACE INTO snapshots VALUES (?, ?, ?)":               &l.putSnapshot,
		"SELECT data FROM events WHERE game = ? AND seq > ? ORDER BY seq": &l.getEvents,
		"SELECT seq, state FROM snapshots WHERE game = ?":                 &l.getSnapshot,
		"INSERT INTO active VALUES (?)":                                   &l.list,
		"DELETE FROM active WHERE game = ?":                               &l.unlist,
		sqliteActiveEvents:                                                &l.getActive,
	})
}

func (l *sqliteLog) append(r logRow) error {
	l.mu.Lock()
	first := l.next == nil
	if first {
		l.next = new(sqliteGroup)
		l.next.done.Add(1)
	}
	g := l.next
	g.rows = append(g.rows, r)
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
	first := g.rows[0]
	onlyEvent := first.state == nil && !first.list && !first.unlist
	if len(g.rows) == 1 && onlyEvent { // a single statement is its own transaction
		g.err = l.put(first)
		return
	}
	g.err = inTransaction(&l.sqliteDB, g.rows, l.put)
}

func (l *sqliteLog) put(r logRow) error {
	_, err := l.putEvent.Exec(r.id, r.seq, r.event)
	if err == nil && r.state != nil {
		_, err = l.putSnapshot.Exec(r.id, r.seq, r.state)
	}
	if err == nil && r.list {
		_, err = l.list.Exec(r.id)
	}
	if err == nil && r.unlist {
		_, err = l.unlist.Exec(r.id)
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

func (l *sqliteLog) replay(fn func(string, []byte) error) error {
	l.connMu.Lock()
	defer l.connMu.Unlock()
	rows, err := l.getActive.Query()
	if err != nil {
		return err
	}
	defer rows.Close()
	var id string
	var event sql.RawBytes
	for rows.Next() {
		if err := rows.Scan(&id, &event); err != nil {
			return err
		}
		if err := fn(id, event); err != nil {
			return err
		}
	}
	return rows.Err()
}

// checkpoint waits for the connection, because a checkpoint fails inside a transaction.
func (l *sqliteLog) checkpoint() error {
	l.connMu.Lock()
	defer l.connMu.Unlock()
	return l.sqliteDB.checkpoint()
}
