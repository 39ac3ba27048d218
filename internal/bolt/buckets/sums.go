package buckets

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Sum is the checksum of a bucket: the number of its entries and the sum of their hashes
// modulo 2^64, which is independent of their order. It detects stale, lost and misplaced pages,
// whose values are individually intact.
type Sum struct{ Entries, Sum uint64 }

func (s *Sum) add(hash uint64) {
	s.Entries++
	s.Sum += hash
}

func (s Sum) Plus(change Sum) Sum {
	return Sum{s.Entries + change.Entries, s.Sum + change.Sum}
}

func (s *Sum) remove(hash uint64) {
	s.Entries--
	s.Sum -= hash
}

// Sums holds the bucket checksums of one transaction. Every put and remove of a [Tree] updates
// them, and [Tx.Seal] stores them, so they cover everything that a transaction writes.
type Sums struct {
	Of    [NumberLimit]Sum // by number of the bucket
	known bool             // the field of has been loaded, and includes the transaction's changes
}

// ReadSums loads the stored checksums into tx.Sums, unless they are loaded already.
func (tx *Tx) ReadSums() (err error) {
	if tx.Sums.known {
		return nil
	}
	tx.Sums.Of, err = parseSums(tx.Counters.Get(SumsKey))
	tx.Sums.known = err == nil
	return err
}

// LoadSums loads the checksums of a file that can be written. Open has left them readable, so a
// failure means that the file has been corrupted since, and that every write would fail.
func (tx *Tx) LoadSums() error {
	if err := tx.ReadSums(); err != nil {
		tx.Unsound = true
		return fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	return nil
}

// The length of one stored checksum, and the maximum length of all of them.
const (
	sumEntryLen = 17
	LongestSums = 256 * sumEntryLen
)

// parseSums parses the stored checksums; b is nil if they are missing. Each bucket has its number
// (1 byte), its number of entries (8 bytes) and its sum (8 bytes), big-endian.
func parseSums(b []byte) (of [NumberLimit]Sum, err error) {
	if b == nil {
		return of, ErrNoSums
	}
	h, payload, err := format.ParseValue(b, LongestSums)
	if err != nil {
		return of, fmt.Errorf("the bucket checksums: %w", err)
	}
	if h.Type != format.TypeSums || len(payload)%sumEntryLen != 0 {
		return of, fmt.Errorf("value is a %s of %d bytes, not the bucket checksums", h.Type, len(payload))
	}
	for ; len(payload) > 0; payload = payload[sumEntryLen:] {
		if payload[0] == 0 || payload[0] >= NumberLimit {
			return of, fmt.Errorf("%w: checksum for unknown bucket %d", format.ErrNewer, payload[0])
		}
		of[payload[0]] = Sum{binary.BigEndian.Uint64(payload[1:]), binary.BigEndian.Uint64(payload[9:])}
	}
	return of, nil
}

// put stores the checksums. The header holds the transaction's ID and the number of transactions
// that have stored them.
func (s *Sums) put(counters *Tree, transaction uint64) error {
	var before uint64
	if b := counters.Get(SumsKey); len(b) >= format.HeaderLen {
		before = format.PeekHeader(b).Seq
	}
	var b []byte
	for number := 1; number < NumberLimit; number++ {
		b = binary.BigEndian.AppendUint64(append(b, byte(number)), s.Of[number].Entries)
		b = binary.BigEndian.AppendUint64(b, s.Of[number].Sum)
	}
	h := format.Header{Type: format.TypeSums, Number: transaction, Seq: before + 1, Raw: uint32(len(b))}
	return counters.Put(SumsKey, format.AppendValue(nil, &h, b, nil))
}

// count computes the checksum of a bucket. A missing bucket counts as empty.
func (t *Tree) count() (s Sum) {
	if !t.there() {
		return s
	}
	cur := t.Cursor()
	for k, v := cur.First(); k != nil; k, v = cur.Next() {
		s.add(entryHash(t.Number, k, v))
	}
	return s
}

// entryHash returns an entry's contribution to the checksum of its bucket: a hash of the bucket
// number, the key, and the checksum in the value's header.
func entryHash(bucket int, key, value []byte) uint64 {
	var sum uint32
	if len(value) >= format.HeaderLen {
		sum = binary.BigEndian.Uint32(value[format.HeaderLen-4:])
	} else {
		sum = crc32.Checksum(value, castagnoli)
	}
	return keyHash(bucket, key, sum)
}

// keyHash computes entryHash from sum, the value's checksum. It mixes the bucket number and sum,
// then each 8 bytes of the key, and finally the remaining 0 to 7 bytes, prefixed with their count.
func keyHash(bucket int, key []byte, sum uint32) uint64 {
	h := mix(uint64(bucket)<<32 | uint64(sum))
	for ; len(key) >= 8; key = key[8:] {
		h = mix(h ^ binary.BigEndian.Uint64(key))
	}
	last := uint64(len(key))
	for _, c := range key {
		last = last<<8 | uint64(c)
	}
	return mix(h ^ last)
}

func mix(h uint64) uint64 {
	const odd = 0x9e3779b97f4a7c15
	h = (h ^ h>>32) * odd
	h = (h ^ h>>32) * odd
	return h ^ h>>32
}
