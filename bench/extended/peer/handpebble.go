package peer

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"

	"github.com/cockroachdb/pebble/v2"
)

// pebbleLog is a gameLog on pebble, which groups concurrent commits itself. It writes one key per
// event. A game's snapshot is a single key whose value is the seq followed by the state. Each
// game in the list of games in play has a key without a value.
type pebbleLog struct{ pebbleDB }

func openPebbleLog(dir string) (gameLog, error) {
	db, err := openPebbleDB(dir)
	return pebbleLog{db}, err
}

func snapshotKey(to []byte, id string) []byte { return append(append(to, 's'), id...) }

func activeKey(to []byte, id string) []byte { return append(append(to, 'a'), id...) }

func (l pebbleLog) append(r logRow) error {
	b := l.db.NewBatch()
	defer b.Close()
	var key [64]byte
	if err := b.Set(eventKey(key[:0], 'e', r.id, r.seq), r.event, nil); err != nil {
		return err
	}
	if r.state != nil {
		value := append(binary.BigEndian.AppendUint64(nil, r.seq), r.state...)
		if err := b.Set(snapshotKey(key[:0], r.id), value, nil); err != nil {
			return err
		}
	}
	if r.list {
		if err := b.Set(activeKey(key[:0], r.id), nil, nil); err != nil {
			return err
		}
	}
	if r.unlist {
		if err := b.Delete(activeKey(key[:0], r.id), nil); err != nil {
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

func (l pebbleLog) replay(fn func(string, []byte) error) error {
	it, err := l.db.NewIter(&pebble.IterOptions{LowerBound: []byte("a"), UpperBound: []byte("b")})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		id := string(it.Key()[1:])
		err = l.events(id, 0, func(event []byte) error { return fn(id, event) })
	}
	return errors.Join(err, it.Close())
}
