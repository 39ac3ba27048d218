package peer

import (
	"github.com/cockroachdb/pebble/v2"
)

// pebbleDB is a pebble database whose event keys start with 'e'. Settings: the latest format, a
// 64 MiB memtable (the default of 4 MiB causes extra flushes), a 128 MiB cache, and up to 2
// concurrent compactions; otherwise the defaults, with the WAL on and recycled.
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
