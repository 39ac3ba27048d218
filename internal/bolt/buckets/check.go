package buckets

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Check compares the entries of one bucket with the bucket's checksum. It reads them in
// rounds, and accumulates their checksum in Found. No write transaction runs during a round. If a
// transaction between two rounds changes entries that were already read, it updates found
// accordingly. So Found is always the checksum of the current entries with keys below UpTo.
type Check struct {
	Number int
	UpTo   []byte // the next round starts here
	All    bool   // all entries were read
	Found  Sum

	// repairedKeys holds, for each corrupt value or key, the amount by which Found.Sum would be
	// higher if the entry were intact. Corrupt values are reported separately, and these amounts
	// keep them from also being reported as a mismatch of the bucket's checksum.
	repairedKeys []uint64
	entries      int64 // number of entries read
	Bytes        int64
	Damaged      int64

	Corrupt    func(bucket int, k, v []byte) // is called for each corrupt entry; may be nil
	Scrubbed   bool                          // a scrub began the check, and has found no corruption so far
	Incomplete bool                          // found lacks some entries, so it cannot be compared
}

// Resumable reports whether a later scrub can continue the check. c may be nil.
func (c *Check) Resumable() bool { return c != nil && c.Scrubbed && !c.Incomplete }

// has reports whether c is checking the given bucket and has already read past key. c may be nil.
func (c *Check) has(bucket int, key []byte) bool {
	return c != nil && c.Number == bucket && bytes.Compare(key, c.UpTo) < 0
}

// Committed updates c.Found after a transaction. change is the transaction's effect on the checksum
// of the entries that c has already read. c may be nil.
func (c *Check) Committed(change Sum) {
	if c != nil {
		c.Found = c.Found.Plus(change)
	}
}

// Round reads the next entries of t.
func (c *Check) Round(t *Tree, w Walk) (err error) {
	c.UpTo, err = t.Each(w, c.UpTo, c.See)
	c.All = c.UpTo == nil && err == nil
	return err
}

func (c *Check) See(k, v []byte) {
	hash := entryHash(c.Number, k, v)
	c.Found.add(hash)
	c.entries++
	c.Bytes += int64(len(k) + len(v))
	written, sound := writtenHash(c.Number, k, v)
	if sound {
		return
	}
	c.Damaged++
	if c.Corrupt != nil {
		c.Corrupt(c.Number, k, v)
	}
	if len(c.repairedKeys) < maxRepairedKeys {
		c.repairedKeys = append(c.repairedKeys, written-hash)
	}
}

// maxRepairedKeys bounds Check.repairedKeys.
const maxRepairedKeys = 1000

// writtenHash returns the hash that an entry had when it was written, as far as that can be
// inferred if the entry is now corrupt. sound reports whether both the key and the value are
// intact.
func writtenHash(bucket int, k, v []byte) (hash uint64, sound bool) {
	if len(v) < format.HeaderLen {
		return entryHash(bucket, k, v), false
	}
	sum := format.Checksum(v)
	sound = sum == binary.BigEndian.Uint32(v[format.HeaderLen-4:])
	if sound {
		key := KeyFromValue(bucket, k, v)
		return keyHash(bucket, key, sum), slices.Equal(k, key)
	}
	return keyHash(bucket, k, sum), false
}

// differs reports whether the entries do not match the checksum want. It is called after all of
// them were read.
func (c *Check) differs(want Sum) bool {
	if c.Found == want {
		return false
	}
	if c.Found.Entries != want.Entries {
		return true
	}
	lacking := want.Sum - c.Found.Sum
	var together uint64
	for _, by := range c.repairedKeys {
		together += by
	}
	dueToCorruptEntries := together == lacking || slices.Contains(c.repairedKeys, lacking)
	return !dueToCorruptEntries
}

// AddTo adds the results for the named bucket to r.
func (c *Check) AddTo(r *engine.CheckReport, name string, want Sum) {
	r.Entries += c.entries
	r.Bytes += c.Bytes
	r.Damaged += c.Damaged
	if c.All && !c.Incomplete && c.differs(want) {
		r.Differs = append(r.Differs, engine.Difference{Bucket: name, Entries: int64(c.Found.Entries), Written: int64(want.Entries)})
	}
}

// ContentPass compares all buckets with their checksums during Open's full check. It receives the
// entries from the check of the pages, so that the file is read only once.
type ContentPass struct {
	Checks  map[string]*Check // by name of the bucket
	bucket  string            // the bucket that was read last
	current *Check            // of that bucket; nil if it has no checksum
	began   time.Time
}

func NewContentPass() *ContentPass {
	p := &ContentPass{Checks: map[string]*Check{}, began: time.Now()}
	for _, t := range Summed() {
		p.Checks[string(t.Name)] = &Check{Number: t.Number}
	}
	return p
}

// See is a [pagecheck.Visit] that adds an entry to the check of its bucket.
func (p *ContentPass) See(bucket string, key, value []byte) {
	if bucket != p.bucket {
		p.bucket = bucket
		p.current = p.Checks[bucket]
	}
	switch {
	case p.current == nil:
	case value == nil: // the value is large, so end reads the bucket again
		p.current.Incomplete = true
	case !p.current.Incomplete:
		p.current.See(key, value)
	}
}

// End compares what was read with the checksums. The report is zero if the file has none.
func (p *ContentPass) End(tx *Tx) (r engine.CheckReport) {
	if tx.ReadSums() != nil {
		return r
	}
	for _, t := range tx.Summed() {
		c := p.Checks[string(t.Name)]
		if c.Incomplete {
			*c = Check{Number: t.Number}
			cur := t.Cursor()
			for k, v := cur.First(); k != nil; k, v = cur.Next() {
				c.See(k, v)
			}
		}
		c.All = true
		c.AddTo(&r, string(t.Name), tx.Sums.Of[t.Number])
	}
	r.Time = time.Since(p.began)
	return r
}
