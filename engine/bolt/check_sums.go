package bolt

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/progress"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// contentChecks runs the checks that compare an open file's buckets with their checksums. Apart
// from the headComparison, only one check runs at a time.
type contentChecks struct {
	running pace.Mutex
	current *bucketCheck    // the check that is between two rounds; guarded like Engine.batch
	heads   *headComparison // set by Open; nil if it compared all heads with their checksum
	recheck atomic.Bool     // see session.recheck
	bases   corruptBases
}

// run implements [Engine.Check].
func (cc *contentChecks) run(ctx context.Context, e *Engine) (r engine.CheckReport, err error) {
	cc.running.Lock()
	defer cc.running.Unlock()
	began := time.Now()
	for i := range newTxn(nil).summed() {
		if err = cc.bucket(ctx, e, i, &r); err != nil {
			break
		}
	}
	r.Time = time.Since(began)
	return r, err
}

// machines checks only the machines bucket.
func (cc *contentChecks) machines(ctx context.Context, e *Engine) (r engine.CheckReport, err error) {
	cc.running.Lock()
	defer cc.running.Unlock()
	began := time.Now()
	i := slices.IndexFunc(newTxn(nil).summed(), func(t *tree) bool { return t.number == sumMachines })
	err = cc.bucket(ctx, e, i, &r)
	r.Time = time.Since(began)
	return r, err
}

// bucket compares the bucket with index i in txn.summed with its checksum, and adds the result to
// r.
func (cc *contentChecks) bucket(ctx context.Context, e *Engine, i int, r *engine.CheckReport) (err error) {
	var c bucketCheck
	var name string
	var want bucketSum
	for err == nil && !c.all {
		if err = ctx.Err(); err != nil {
			break
		}
		before := c.bytes
		err = withoutWrites(e, func() error {
			return e.view(func(tx *txn) error {
				if !e.opt.readOnly && e.diskFull == nil {
					if err := tx.loadSums(); err != nil {
						return err
					}
				} else if err := tx.sums.read(&tx.counters); err != nil {
					return fmt.Errorf("%w: %w: open the file for writing", engine.ErrUnsupported, err)
				}
				t := tx.summed()[i]
				c.number = t.number
				name = string(t.name)
				want = tx.sums.of[t.number]
				err := c.round(t, walk{bytes: e.opt.readBytes})
				cc.current = &c
				if c.all {
					cc.current = nil
				}
				return err
			})
		})
		progress.HaveRead(ctx, c.bytes-before)
	}
	if err != nil {
		_ = withoutWrites(e, func() error { cc.current = nil; return nil })
	}
	c.addTo(r, name, want)
	return err
}

// withoutWrites runs fn while no write transaction runs.
func withoutWrites(e *Engine, fn func() error) error {
	lock := &e.writing
	if e.journal != nil {
		lock = &e.journal.checkpointing
	}
	lock.Lock()
	defer lock.Unlock()
	return fn()
}

// bucketCheck compares the entries of one bucket with the bucket's checksum. It reads them in
// rounds, and accumulates their checksum in found. No write transaction runs during a round. If a
// transaction between two rounds changes entries that were already read, it updates found
// accordingly. So found is always the checksum of the current entries with keys below upTo.
type bucketCheck struct {
	number int
	upTo   []byte // the next round starts here
	all    bool   // all entries were read
	found  bucketSum

	// repairedKeys holds, for each corrupt value or key, the amount by which found.sum would be
	// higher if the entry were intact. Corrupt values are reported separately, and these amounts
	// keep them from also being reported as a mismatch of the bucket's checksum.
	repairedKeys []uint64
	entries      int64 // number of entries read
	bytes        int64
	damaged      int64

	corrupt    func(bucket int, k, v []byte) // is called for each corrupt entry; may be nil
	scrubbed   bool                          // a scrub began the check, and has found no corruption so far
	incomplete bool                          // found lacks some entries, so it cannot be compared
}

// resumable reports whether a later scrub can continue the check. c may be nil.
func (c *bucketCheck) resumable() bool { return c != nil && c.scrubbed && !c.incomplete }

// has reports whether c is checking the given bucket and has already read past key. c may be nil.
func (c *bucketCheck) has(bucket int, key []byte) bool {
	return c != nil && c.number == bucket && bytes.Compare(key, c.upTo) < 0
}

// committed updates c.found after a transaction. change is the transaction's effect on the checksum
// of the entries that c has already read. c may be nil.
func (c *bucketCheck) committed(change bucketSum) {
	if c != nil {
		c.found = c.found.plus(change)
	}
}

// round reads the next entries of t.
func (c *bucketCheck) round(t *tree, w walk) (err error) {
	c.upTo, err = t.each(w, c.upTo, c.see)
	c.all = c.upTo == nil && err == nil
	return err
}

func (c *bucketCheck) see(k, v []byte) {
	hash := entryHash(c.number, k, v)
	c.found.add(hash)
	c.entries++
	c.bytes += int64(len(k) + len(v))
	written, sound := writtenHash(c.number, k, v)
	if sound {
		return
	}
	c.damaged++
	if c.corrupt != nil {
		c.corrupt(c.number, k, v)
	}
	if len(c.repairedKeys) < maxRepairedKeys {
		c.repairedKeys = append(c.repairedKeys, written-hash)
	}
}

// maxRepairedKeys bounds bucketCheck.repairedKeys.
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
		key := keyFromValue(bucket, k, v)
		return keyHash(bucket, key, sum), slices.Equal(k, key)
	}
	return keyHash(bucket, k, sum), false
}

// differs reports whether the entries do not match the checksum want. It is called after all of
// them were read.
func (c *bucketCheck) differs(want bucketSum) bool {
	if c.found == want {
		return false
	}
	if c.found.entries != want.entries {
		return true
	}
	lacking := want.sum - c.found.sum
	var together uint64
	for _, by := range c.repairedKeys {
		together += by
	}
	dueToCorruptEntries := together == lacking || slices.Contains(c.repairedKeys, lacking)
	return !dueToCorruptEntries
}

// addTo adds the results for the named bucket to r.
func (c *bucketCheck) addTo(r *engine.CheckReport, name string, want bucketSum) {
	r.Entries += c.entries
	r.Bytes += c.bytes
	r.Damaged += c.damaged
	if c.all && !c.incomplete && c.differs(want) {
		r.Differs = append(r.Differs, engine.Difference{Bucket: name, Entries: int64(c.found.entries), Written: int64(want.entries)})
	}
}

// contentPass compares all buckets with their checksums during Open's full check. It receives the
// entries from the check of the pages, so that the file is read only once.
type contentPass struct {
	checks  map[string]*bucketCheck // by name of the bucket
	bucket  string                  // the bucket that was read last
	current *bucketCheck            // of that bucket; nil if it has no checksum
	began   time.Time
}

func newContentPass() *contentPass {
	p := &contentPass{checks: map[string]*bucketCheck{}, began: time.Now()}
	for _, t := range newTxn(nil).summed() {
		p.checks[string(t.name)] = &bucketCheck{number: t.number}
	}
	return p
}

// see is a [pagecheck.Visit] that adds an entry to the check of its bucket.
func (p *contentPass) see(bucket string, key, value []byte) {
	if bucket != p.bucket {
		p.bucket = bucket
		p.current = p.checks[bucket]
	}
	switch {
	case p.current == nil:
	case value == nil: // the value is large, so end reads the bucket again
		p.current.incomplete = true
	case !p.current.incomplete:
		p.current.see(key, value)
	}
}

// end compares what was read with the checksums. The report is zero if the file has none.
func (p *contentPass) end(tx *txn) (r engine.CheckReport) {
	if tx.sums.read(&tx.counters) != nil {
		return r
	}
	for _, t := range tx.summed() {
		c := p.checks[string(t.name)]
		if c.incomplete {
			*c = bucketCheck{number: t.number}
			cur := t.cursor()
			for k, v := cur.first(); k != nil; k, v = cur.next() {
				c.see(k, v)
			}
		}
		c.all = true
		c.addTo(&r, string(t.name), tx.sums.of[t.number])
	}
	r.Time = time.Since(p.began)
	return r
}

// judgeContent decides how to treat a file if r shows that its buckets do not match their checksums.
// remakeIndex reports that the index pages must be rebuilt.
//
// If the states or records of machines may be older than what was acknowledged, a write would
// replace them permanently, and a missing machine could be created again. Such a file can only be
// opened read-only, unless acceptLostPages is set.
func judgeContent(e *Engine, r *engine.CheckReport) (remakeIndex bool, err error) {
	var lost []string
	for _, d := range r.Differs {
		e.opt.logger.Error("the file's content differs from what was written to it; acknowledged writes may be lost, unless the affected bucket contains only an index or redundant copies", "file", e.path, "difference", d.String())
		switch d.Bucket {
		case string(bucketPositions), string(bucketIndexes), string(bucketNumbers):
			remakeIndex = true
		case string(bucketDictionaries), string(bucketCopies), string(bucketBases): // copies of each other, and of snapshots
		default:
			lost = append(lost, d.String())
		}
	}
	if len(lost) == 0 || e.opt.readOnly || e.opt.acceptLostPages {
		return remakeIndex, nil
	}
	return false, lostPagesError(e, strings.Join(lost, "; "))
}

// lostPagesError returns the error for a file that has lost writes.
func lostPagesError(e *Engine, what string) error {
	return fmt.Errorf("%w: the content of %s differs from what was written to it: %s: keep the file and restore a backup, "+
		"or set AcceptLostPages to continue with the data that remains", engine.ErrCorrupt, e.path, what)
}
