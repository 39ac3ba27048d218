// Package dictionary reads the snapshots that earlier releases compressed with a dictionary, and
// converts them so that they need none. Nothing creates dictionaries any more.
//
// A dictionary is a text that the snapshots of several machines have in common. It is stored twice,
// in the buckets dictionaries and copies, because one wrong byte in it would corrupt many machines.
package dictionary

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// The limits of the format.
const (
	longestText   = 8 << 10
	longestShared = 32 << 10 // of a snapshot that needs a dictionary, after decoding

	idLen  = 4
	keyLen = 8
)

// Set holds the texts of a file's intact dictionaries. The key is a dictionary's ID, which
// is the CRC-32C of its text.
type Set map[uint32][]byte

// Read reads the dictionaries of a file. It skips corrupt values and pages, because the
// other copy may be intact. If it is not, Decode reports that.
func Read(tx *buckets.Tx) Set {
	d := Set{}
	for _, t := range []*buckets.Tree{&tx.Dictionaries, &tx.Copies} {
		buckets.DespiteCorruption(tx, func() {
			cur := t.Cursor()
			for k, v := cur.First(); k != nil; k, v = cur.Next() {
				d.Add(tx.Keys, k, v)
			}
		})
	}
	return d
}

// Add adds the dictionary that is stored as v under the key k, unless it is corrupt.
func (d Set) Add(keys *format.Keyring, k, v []byte) {
	if text, ok := parse(keys, k, v); ok {
		d[buckets.KeySum(text)] = bytes.Clone(text)
	}
}

// parse returns the text of the dictionary that is stored as v under the key k. ok is
// false if v is missing or corrupt. The text may alias v.
func parse(keys *format.Keyring, k, v []byte) (text []byte, ok bool) {
	h, payload, err := format.ParseSealed(v, longestText)
	if err == nil {
		payload, _, err = keys.Open(nil, &h, payload)
	}
	if err != nil || h.Type != format.TypeDictionary || h.Flags != 0 || !bytes.Equal(k, Key(&h)) {
		return nil, false
	}
	text, _, err = format.Decode(nil, h.Codec, payload, h.Raw)
	return text, err == nil && len(text) > 0
}

// Key returns the key of the dictionary with the header h: the number of its kind (4
// bytes), and its number within the kind (4 bytes).
func Key(h *format.Header) []byte {
	key := binary.BigEndian.AppendUint32(make([]byte, 0, keyLen), h.Kind)
	return binary.BigEndian.AppendUint32(key, uint32(h.Seq))
}

// Decode is like [format.Decode] for the payload of a value with the header h, but also decodes
// snapshots that need a dictionary.
//
// Such a snapshot was compressed as if it followed the dictionary in one snappy block. Its payload
// consists of the dictionary's ID and the part of the block after the dictionary. Decode puts back
// the start of the block: its length, and one literal that contains the dictionary.
func (d Set) Decode(scratch []byte, h *format.Header, payload []byte) (decoded, newScratch []byte, err error) {
	if h.Codec != format.Shared || h.Type != format.TypeSnapshot {
		return format.Decode(scratch, h.Codec, payload, h.Raw)
	}
	if len(payload) < idLen {
		return nil, scratch, fmt.Errorf("payload of %d bytes is too short for a dictionary ID", len(payload))
	}
	if h.Raw > longestShared {
		return nil, scratch, fmt.Errorf("%w: payload decompresses to %d bytes, but the limit for dictionary compression is %d", format.ErrTooLong, h.Raw, longestShared)
	}
	id := binary.BigEndian.Uint32(payload)
	text, ok := d[id]
	if !ok {
		return nil, scratch, fmt.Errorf("the snapshot needs compression dictionary %08x, which is missing or corrupt", id)
	}
	const literalTag = 61 << 2 // the next two bytes hold the literal's length, minus one
	whole := uint32(len(text)) + h.Raw
	start := append(binary.AppendUvarint(nil, uint64(whole)), literalTag)
	start = binary.LittleEndian.AppendUint16(start, uint16(len(text)-1))
	decoded, scratch, err = format.Decode(scratch, format.Snappy, slices.Concat(start, text, payload[idLen:]), whole)
	if err != nil {
		return nil, scratch, err
	}
	return decoded[len(text):], scratch, nil
}

// Repair rewrites each missing or corrupt copy of a dictionary from the other copy, and
// returns the number of copies written.
func Repair(tx *buckets.Tx) (repaired int, err error) {
	for _, pair := range [][2]*buckets.Tree{{&tx.Dictionaries, &tx.Copies}, {&tx.Copies, &tx.Dictionaries}} {
		from, to := pair[0], pair[1]
		for _, k := range from.Keys() {
			_, sound := parse(tx.Keys, k, from.Get(k))
			_, copied := parse(tx.Keys, k, to.Get(k))
			if !sound || copied {
				continue
			}
			if err := to.Put(k, bytes.Clone(from.Get(k))); err != nil {
				return repaired, err
			}
			repaired++
		}
	}
	return repaired, nil
}

// Any reports whether the file has any dictionary, intact or not.
func Any(tx *buckets.Tx) bool {
	return len(tx.Dictionaries.Keys())+len(tx.Copies.Keys()) > 0
}

// NeededBy reports whether v is a stored snapshot that needs a dictionary, or a piece of one.
func NeededBy(v []byte) bool {
	return len(v) >= format.HeaderLen && format.PeekHeader(v).Codec == format.Shared
}

// ErrUnconverted means that a snapshot that needs a dictionary cannot be read.
var ErrUnconverted = errors.New("a snapshot or its compression dictionary is corrupt")

// Convert stores the snapshot that has the key k in t again, without a dictionary. It does nothing
// if the snapshot needs none, or is gone. If it cannot read the snapshot, it changes nothing and
// returns ErrUnconverted.
func (d Set) Convert(w *layout.Writer, t *buckets.Tree, k []byte) error {
	if !NeededBy(t.Get(k)) {
		return nil
	}
	number, seq, _, _ := buckets.SplitValueKey(k)
	h, payload, err := layout.JoinPieces(t, new(format.Joiner), number, seq, layout.MaxValue)
	if err == nil {
		payload, _, err = d.Decode(nil, &h, payload)
	}
	if err != nil || h.Number != number || h.Seq != seq {
		return ErrUnconverted
	}
	if _, err := w.Remove(t, number, seq, seq); err != nil {
		return err
	}
	return w.Put(t, h, payload)
}

// RemoveAll removes all dictionaries. No snapshot may need one.
func RemoveAll(tx *buckets.Tx) error {
	for _, t := range []*buckets.Tree{&tx.Dictionaries, &tx.Copies} {
		for _, k := range t.Keys() {
			if err := t.Remove(k); err != nil {
				return err
			}
		}
	}
	return nil
}
