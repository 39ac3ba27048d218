// Package dbfile copies, edits and corrupts database files without the library.
package dbfile

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/storage/format"
)

// SplitBlocks splits the blocks of events, so that each event has its own.
func SplitBlocks(t testing.TB, tx *bolt.Tx) error {
	b := tx.Bucket([]byte("events"))
	blocks := map[string][]byte{}
	require.NoError(t, b.ForEach(func(key, v []byte) error {
		h, payload, err := format.ParseValue(v, 1<<20)
		if err != nil || len(key) > 16 {
			return nil // leave corrupt values and events in several pieces unchanged
		}
		payload, _, err = format.Decode(nil, h.Codec, payload, h.Raw)
		require.NoError(t, err)
		block, err := format.ParseBlock(payload, h.Seq)
		require.NoError(t, err)
		for {
			e, ok := block.Next()
			if !ok {
				return nil
			}
			one := h
			one.Seq = e.Seq
			block := format.AppendBlock(nil, []format.Entry{e})
			payload, codec, _ := format.Encode(nil, block)
			one.Codec, one.Raw = codec, uint32(len(block))
			at := binary.BigEndian.AppendUint64(bytes.Clone(key[:8]), e.Seq)
			blocks[string(at)] = format.AppendValue(nil, &one, payload, nil)
		}
	}))
	for key, v := range blocks {
		if err := b.Put([]byte(key), v); err != nil {
			return err
		}
	}
	return nil
}

// Edit changes a closed file directly with bbolt, and removes the checksums that would reveal the
// change.
func Edit(t testing.TB, path string, fn func(tx *bolt.Tx) error) {
	t.Helper()
	db, err := bolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bolt.Tx) error {
		err := fn(tx)
		if b := tx.Bucket([]byte("counters")); err == nil && b != nil {
			err = b.Delete([]byte("sums"))
		}
		return err
	}))
	require.NoError(t, db.Update(func(*bolt.Tx) error { return nil })) // otherwise the other meta page still points to a root page with checksums
	require.NoError(t, db.Close())
}

// HeadKey returns a machine's key in the machines bucket.
func HeadKey(kind, id string) []byte { return append([]byte{byte(len(kind))}, kind+id...) }

// ValueKey returns the key, in the events or snapshots bucket, of the value that starts at seq.
// Like all functions here that take only an ID, it assumes a machine of the kind "ledger".
func ValueKey(t testing.TB, tx *bolt.Tx, id string, seq uint64) []byte {
	t.Helper()
	v := tx.Bucket([]byte("machines")).Get(HeadKey("ledger", id))
	require.NotNil(t, v)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, format.PeekHeader(v).Number), seq)
}

// Value returns a copy of a value, which has to exist.
func Value(t testing.TB, tx *bolt.Tx, bucket string, key []byte) []byte {
	t.Helper()
	v := tx.Bucket([]byte(bucket)).Get(key)
	require.NotNil(t, v, "%s %x", bucket, key)
	return bytes.Clone(v)
}

// Harm flips a bit in the middle of the value's payload, in place, and returns the value.
func Harm(v []byte) []byte {
	v[format.HeaderLen+(len(v)-format.HeaderLen)/2] ^= 0x10
	return v
}

// CorruptValues corrupts values of a machine. In the events or snapshots bucket it corrupts those
// with the given seqs, including the copy of a base. In the machines bucket it corrupts the head.
func CorruptValues(t testing.TB, path, bucket, id string, seqs ...uint64) {
	t.Helper()
	Edit(t, path, func(tx *bolt.Tx) error {
		if bucket == "machines" {
			key := HeadKey("ledger", id)
			return tx.Bucket([]byte(bucket)).Put(key, Harm(Value(t, tx, bucket, key)))
		}
		if bucket == "events" {
			require.NoError(t, SplitBlocks(t, tx))
		}
		for _, seq := range seqs {
			key := ValueKey(t, tx, id, seq)
			if err := tx.Bucket([]byte(bucket)).Put(key, Harm(Value(t, tx, bucket, key))); err != nil {
				return err
			}
			if copies := tx.Bucket([]byte("bases")); bucket == "snapshots" && copies.Get(key) != nil {
				require.NoError(t, copies.Put(key, Harm(bytes.Clone(copies.Get(key)))))
			}
		}
		return nil
	})
}

// CorruptFirst corrupts the first block of events. It works even if the file hides which machine
// the block belongs to.
func CorruptFirst(t testing.TB, path string) {
	t.Helper()
	Edit(t, path, func(tx *bolt.Tx) error {
		b := tx.Bucket([]byte("events"))
		k, v := b.Cursor().First()
		return b.Put(k, Harm(bytes.Clone(v)))
	})
}

// Remove deletes the machine's values with the given seqs, including the copy of a base.
func Remove(t testing.TB, path, bucket, id string, seqs ...uint64) {
	t.Helper()
	Edit(t, path, func(tx *bolt.Tx) error {
		if bucket == "events" {
			require.NoError(t, SplitBlocks(t, tx))
		}
		for _, seq := range seqs {
			if err := tx.Bucket([]byte(bucket)).Delete(ValueKey(t, tx, id, seq)); err != nil {
				return err
			}
			if bucket == "snapshots" {
				require.NoError(t, tx.Bucket([]byte("bases")).Delete(ValueKey(t, tx, id, seq)))
			}
		}
		return nil
	})
}

// Newer raises the format of a value and recomputes its checksum, as if a later version of the
// library had written it.
func Newer(v []byte) []byte {
	v[4]++
	return sealed(v)
}

// sealed recomputes the checksum of a changed value.
func sealed(v []byte) []byte {
	table := crc32.MakeTable(crc32.Castagnoli)
	sum := crc32.Update(crc32.Checksum(v[:44], table), table, v[format.HeaderLen:])
	binary.BigEndian.PutUint32(v[44:], sum)
	return v
}

// Blocks returns the first seq of each block of a machine's events.
func Blocks(t testing.TB, path, id string) (firsts []uint64) {
	t.Helper()
	Edit(t, path, func(tx *bolt.Tx) error {
		from := ValueKey(t, tx, id, 0)
		c := tx.Bucket([]byte("events")).Cursor()
		for k, _ := c.Seek(from); len(k) >= 16 && slices.Equal(k[:8], from[:8]); k, _ = c.Next() {
			firsts = append(firsts, binary.BigEndian.Uint64(k[8:]))
		}
		return nil
	})
	return firsts
}

// Tamper replaces old with changed in each snapshot of a closed file, recomputes the checksums, and
// returns how many snapshots it changed.
func Tamper(t testing.TB, path, old, changed string) (n int) {
	t.Helper()
	Edit(t, path, func(tx *bolt.Tx) error {
		snapshots := tx.Bucket([]byte("snapshots"))
		return snapshots.ForEach(func(key, v []byte) error {
			if !bytes.Contains(v, []byte(old)) {
				return nil
			}
			n++
			return snapshots.Put(bytes.Clone(key), sealed(bytes.Replace(bytes.Clone(v), []byte(old), []byte(changed), 1)))
		})
	})
	return n
}
