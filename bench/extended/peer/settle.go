package peer

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
)

// A settler is a database that first writes to a log, and later moves that data to its final place.
type settler interface{ settle() error }

// Settle makes a database do the work that it has deferred: a checkpoint, or a flush of its
// memtable. It does nothing for a database that defers no work. The compactions that pebble makes
// later are not included.
func Settle(s Store) error {
	if s, ok := inner(s).(settler); ok {
		return s.settle()
	}
	return nil
}

func checkpoint(e engine.Engine) error {
	return boltbridge.FileOf(e).Prepare(context.Background(), true)
}

func (s *engineStore) settle() error { return checkpoint(s.engine) }
func (s *apiStore) settle() error    { return checkpoint(bridge.Of(s.db).Engine()) }
func (s *handStore) settle() error   { return s.log.settle() }
func (s pebbleDB) settle() error     { return s.db.Flush() }

func (s *sqliteDB) settle() error {
	_, err := s.conn.ExecContext(context.Background(), "PRAGMA wal_checkpoint(FULL)")
	return err
}
