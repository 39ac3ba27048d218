package peer

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"

	"github.com/cockroachdb/pebble/v2"
)

// pebbleLog is a gameLog on pebble, which groups concurrent commits itself. It writes one key per
// event. A game's snapshot is a single key whose value is the seq followed by the state.
type pebbleLog struct{ pebbleDB }

func openPebbleLog(dir string) (gameLog, error) {
	db, err := openPebbleDB(dir)
	return pebbleLog{db}, err
}

func snapshotKey(to []byte, id string) []byte { return append(append(to, 's'), id...) }

func (l pebbleLog) append(id string, seq uint64, event, state []byte) error {
	b := l.db.NewBatch()
	defer b.Close()
	var key [64]byte
	if err := b.Set(eventKey(key[:0], 'e', id, seq), event, nil); err != nil {
		return err
	}
	if state != nil {
		value := append(binary.BigEndian.AppendUint64(nil, seq), state...)
		if err := b.Set(snapshotKey(key[:0], id), value, nil); err != nil {
			return err
		}
	}
	return b.Commit(pebble.Sync)
}

func (l pebbleLog) snapshot(id string) (seq uint64, state []byte, err error) {
	value, closer, err := l.db.Get(snapshotKey(nil, id))
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, nil, nil
	}
	if err != nil {
		return 0, nil, err
	}
	defer closer.Close()
	return binary.BigEndian.Uint64(value), bytes.Clone(value[8:]), nil
}

func (l pebbleLog) events(id string, seq uint64, fn func([]byte) error) error {
	it, err := l.db.NewIter(&pebble.IterOptions{
		LowerBound: eventKey(nil, 'e', id, seq+1),
		UpperBound: eventKey(nil, 'e', id, math.MaxUint64),
	})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = fn(it.Value())
	}
	return errors.Join(err, it.Close())
}
