package peer

import (
	"errors"

	"github.com/hashicorp/go-hclog"
	raftwal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"

	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// openRaftWAL opens hashicorp/raft-wal, which uses preallocated segments and one sync per batch.
// Settings: the defaults (64 MiB segments), with logging off.
func openRaftWAL(dir string, _ *workload.Load) (Store, error) {
	meta := &metadb.BoltMetaDB{}
	log, err := raftwal.Open(dir, raftwal.WithLogger(hclog.NewNullLogger()), raftwal.WithMetaStore(meta))
	if err != nil {
		return nil, err
	}
	s := &raftStore{log: &raftWAL{log, meta}}
	return s, s.start()
}

// raftWAL also closes the segment metadata store, which WAL.Close leaves open.
type raftWAL struct {
	*raftwal.WAL
	meta *metadb.BoltMetaDB
}

func (w *raftWAL) Close() error { return errors.Join(w.WAL.Close(), w.meta.Close()) }
