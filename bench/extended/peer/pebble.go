package peer

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// pebbleStore is pebble with its own group commit. Each append is a batch that contains the event
// and the head, applied with Sync. Applying and waiting are separate, as in CockroachDB, so that a
// machine's events are ordered without waiting for the disk. Heads are compared in memory.
// Settings: the latest format, a 64 MiB memtable (the default of 4 MiB causes extra flushes), a 128
// MiB cache, and up to 2 concurrent compactions; otherwise the defaults, with the WAL on and
// recycled.
type pebbleStore struct {
	pebbleDB
	heads heads
}

func openPebble(dir string, _ *workload.Load) (Store, error) {
	db, err := openPebbleDB(dir)
	if err != nil {
		return nil, err
	}
	s := &pebbleStore{pebbleDB: db}
	s.heads.find = s.head
	return s, nil
}

// pebbleDB is a pebble database whose event keys start with 'e'.
type pebbleDB struct{ db *pebble.DB }

func openPebbleDB(dir string) (pebbleDB, error) {
	db, err := pebble.Open(dir, &pebble.Options{
		CacheSize:                  128 << 20,
		MemTableSize:               64 << 20,
		FormatMajorVersion:         pebble.FormatNewest,
		CompactionConcurrencyRange: func() (int, int) { return 1, 2 },
		Logger:                     silent{},
	})
	return pebbleDB{db}, err
}

// silent is a pebble.Logger that writes nothing.
type silent struct{}

func (silent) Infof(string, ...any)  {}
func (silent) Errorf(string, ...any) {}
func (silent) Fatalf(format string, args ...any) {
	pebble.DefaultLogger.Fatalf(format, args...)
}

func (s *pebbleStore) head(machine string) (uint64, error) {
	v, closer, err := s.db.Get(headKey(nil, machine))
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer closer.Close()
	return headSeq(v), nil
}

// put adds an append to a batch.
func (s *pebbleStore) put(b *pebble.Batch, a *Append) error {
	var scratch [300]byte
	key := eventKey(scratch[:0], 'e', a.Machine, a.Seq)
	if err := b.Set(key, a.Event.Bytes, nil); err != nil {
		return err
	}
	if a.State != nil {
		if err := b.Set(eventKey(scratch[:0], 's', a.Machine, a.Seq), a.State, nil); err != nil {
			return err
		}
	}
	var value [8]byte
	return b.Set(headKey(scratch[:0], a.Machine), headValue(value[:0], a.Seq), nil)
}

func (s *pebbleStore) Start(a *Append) (Pending, error) {
	b := s.db.NewBatch()
	err := s.heads.next(a, func() error {
		if err := s.put(b, a); err != nil {
			return err
		}
		return s.db.ApplyNoSyncWait(b, pebble.Sync)
	})
	if err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return (*pebbleBatch)(b), nil
}

type pebbleBatch pebble.Batch

func (p *pebbleBatch) Wait() error {
	b := (*pebble.Batch)(p)
	return errors.Join(b.SyncWait(), b.Close())
}

func (s *pebbleStore) Batch(as []*Append) error {
	b := s.db.NewBatch()
	defer b.Close()
	for _, a := range as {
		a.Err = s.heads.next(a, func() error { return s.put(b, a) })
	}
	return b.Commit(pebble.Sync)
}

func (s *pebbleStore) Read(machine string, fn func([]byte)) (uint64, error) {
	seq, err := s.head(machine)
	if err != nil {
		return 0, err
	}
	it, err := s.db.NewIter(&pebble.IterOptions{
		LowerBound: eventKey(nil, 'e', machine, 0),
		UpperBound: eventKey(nil, 'e', machine, 1<<63),
	})
	if err != nil {
		return 0, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		fn(it.Value())
	}
	return seq, it.Close()
}

func (s pebbleDB) Count() (n int64, err error) {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte("e"), UpperBound: []byte("f")})
	if err != nil {
		return 0, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		n++
	}
	return n, it.Close()
}

func (s pebbleDB) Close() error { return s.db.Close() }
