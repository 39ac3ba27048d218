package bolt

import (
	"bytes"
	"encoding/binary"

	"github.com/liap-tui/savepoint/internal/storage/format"
)

// repairKeys repairs corrupt bucket keys of heads, blocks and snapshots. If an intact value shows
// that it belongs under a different key (see keyFromValue), repairKeys moves it there, unless that
// key is in use. It returns the number of values moved. The bucket checksums must be recomputed
// afterwards.
func repairKeys(tx *txn) (repairedKeys int, err error) {
	for _, t := range []*tree{&tx.machines, &tx.events, &tx.snapshots} {
		type move struct{ from, to []byte }
		var moves []move
		cur := t.cursor()
		for k, v := cur.first(); k != nil; k, v = cur.next() {
			if !intact(v) {
				continue
			}
			if to := keyFromValue(t.number, k, v); !bytes.Equal(k, to) {
				moves = append(moves, move{bytes.Clone(k), to})
			}
		}
		for _, m := range moves {
			if t.get(m.to) != nil {
				continue
			}
			v := bytes.Clone(t.get(m.from))
			if err := t.removeUncounted(m.from); err != nil {
				return repairedKeys, err
			}
			if err := t.bucket().Put(m.to, v); err != nil {
				return repairedKeys, err
			}
			repairedKeys++
		}
	}
	return repairedKeys, nil
}

// keyFromValue returns the key that an intact value belongs under according to its own content, or
// k if the content indicates no other key. A head contains only the checksum of its key, which is
// enough to correct a single flipped bit.
func keyFromValue(bucket int, k, v []byte) []byte {
	h := format.PeekHeader(v)
	switch bucket {
	case sumMachines:
		if len(v) >= format.HeaderLen+headPartLen && h.Type == format.TypeHead {
			return keyWithSum(k, binary.BigEndian.Uint32(v[format.HeaderLen:]))
		}
	case sumNumbers:
		return appendNumberKey(nil, h.Number)
	case sumEvents, sumSnapshots, sumPositions, sumIndexes:
		if _, _, piece, ok := splitValueKey(k); ok {
			if h.Flags&format.FlagPiece != 0 && len(v) >= format.HeaderLen+4 {
				piece = binary.BigEndian.Uint32(v[format.HeaderLen:])
			}
			return appendPieceKey(nil, h.Number, h.Seq, piece)
		}
	}
	return k
}

// keyWithSum returns the key that has the checksum sum and differs from k in at most one bit, or k
// if there is none.
func keyWithSum(k []byte, sum uint32) []byte {
	if keySum(k) == sum {
		return k
	}
	key := bytes.Clone(k)
	for i := range key {
		for bit := byte(1); bit != 0; bit <<= 1 {
			key[i] ^= bit
			if keySum(key) == sum {
				return key
			}
			key[i] ^= bit
		}
	}
	return k
}
