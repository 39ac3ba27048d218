package record

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"sync"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// Digest is the running digest of a machine's records: the first 128 bits of
// SHA-256 over the previous digest and the record's canonical bytes.
type Digest [16]byte

// Next returns the digest after one more record.
func (d Digest) Next(canonical []byte) Digest {
	c := chains.Get().(*Chain)
	c.Begin(d)
	d = c.Next(canonical)
	chains.Put(c)
	return d
}

// Chain computes the digests of consecutive records. The zero value starts at the zero Digest. A
// Chain is not safe for concurrent use.
type Chain struct {
	hash    hash.Hash // reused, because creating one costs more than hashing a short record
	scratch [sha256.Size]byte
	sum     Digest
}

// At returns the digest after the last record.
func (c *Chain) At() Digest { return c.sum }

// Begin sets the digest that precedes the next record to d.
func (c *Chain) Begin(d Digest) { c.sum = d }

// Next adds a record and returns the digest after it.
func (c *Chain) Next(canonical []byte) Digest {
	if c.hash == nil {
		c.hash = sha256.New()
	}
	c.hash.Reset()
	copy(c.scratch[:], c.sum[:])
	c.hash.Write(c.scratch[:len(c.sum)])
	c.hash.Write(canonical)
	copy(c.sum[:], c.hash.Sum(c.scratch[:0]))
	return c.sum
}

var chains = sync.Pool{New: func() any { return new(Chain) }}

// StateSum is a digest of a state. The zero StateSum means that no digest was computed.
type StateSum struct {
	Shape uint32 // number of the state's stored shape in the kind's note, starting at 1
	Sum   uint64
}

func (s StateSum) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.AppendUvarint(b, uint64(s.Shape)), s.Sum)
}

func readStateSum(r *wire.Reader) StateSum {
	return StateSum{Shape: r.Uint32(), Sum: r.Fixed64()}
}
