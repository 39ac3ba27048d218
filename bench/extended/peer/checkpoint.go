package peer

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
)

// A checkpointer is a database that first writes to a log, and later moves that data to its final
// place.
type checkpointer interface{ checkpoint() error }

// Checkpoint makes a database do the work that it has deferred: a checkpoint, or a flush of its
// memtable. It does nothing for a database that defers no work. The compactions that pebble makes
// later are not included.
func Checkpoint(s Store) error {
	if s, ok := s.(checkpointer); ok {
		return s.checkpoint()
	}
	return nil
}

func checkpointFile(e engine.Engine) error {
	return boltbridge.FileOf(e).Prepare(context.Background(), true)
}

func (s *apiStore) checkpoint() error  { return checkpointFile(bridge.Of(s.db).Engine()) }
func (s *handStore) checkpoint() error { return s.log.checkpoint() }
func (s pebbleDB) checkpoint() error   { return s.db.Flush() }

func (s *sqliteDB) checkpoint() error {
	_, err := s.conn.ExecContext(context.Background(), "PRAGMA wal_checkpoint(FULL)")
	return err
}
