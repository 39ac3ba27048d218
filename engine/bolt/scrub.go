package bolt

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// scrub is one pass over all buckets, in rounds of a few pages. It reads from the disk, because the
// page cache may hide corruption. It also feeds the entries to a bucketCheck, and so compares each
// bucket with its checksum. That comparison is skipped if another check runs while the bucket is
// being read.
//
// The groups in the journal are not read, because they are also in memory until the next
// checkpoint.
type scrub struct {
	e    *Engine
	pass engine.Pass

	reader *scrubReader
	of     *os.File // the file that reader reads
	found  []scrubbed
	report engine.CheckReport
}

// scrubbed describes a corrupt value or page that a scrub has found.
type scrubbed struct {
	bucket int
	key    []byte
	value  []byte
	why    error
	damage engine.Damage
}

// scrubBytes is how much one round reads. No write transaction can run during a round.
var scrubBytes = threshold.New("bolt.scrubBytes", 16<<10, 64)

func (s *scrub) run(ctx context.Context) (engine.CheckReport, error) {
	began := time.Now()
	all := newTxn(nil).summed()
	name, key, _ := strings.Cut(s.pass.From, "/")
	first := max(0, slices.IndexFunc(all, func(t *tree) bool { return string(t.name) == name }))
	from, err := hex.DecodeString(key)
	if err != nil {
		from = nil
	}
	err = nil
	for i := first; i < len(all) && err == nil; i++ {
		err = s.bucket(ctx, i, from)
		from = nil
	}
	s.report.Time = time.Since(began)
	return s.report, err
}

// bucket scrubs the bucket with index i in txn.summed. If from is not empty, it is the key at which
// an earlier scrub stopped, and this scrub resumes there.
func (s *scrub) bucket(ctx context.Context, i int, from []byte) (err error) {
	t := newTxn(nil).summed()[i]
	c := &bucketCheck{number: t.number, corrupt: s.addCorruptValue, scrubbed: true}
	name := string(t.name)
	var want bucketSum
	checks := &s.e.checks
	began := false
	compared := len(s.report.Differs)
	for err == nil && !c.all {
		if err = ctx.Err(); err != nil {
			break
		}
		before := c.bytes
		checks.running.Lock()
		err = withoutWrites(s.e, func() error {
			if began && checks.current != c { // Another check has run since the last round.
				c.incomplete = true
			} else if !began && len(from) > 0 {
				s.resume(c, from)
			}
			err := s.e.view(func(tx *txn) error {
				if tx.sums.read(&tx.counters) != nil {
					c.incomplete = true // the file has no checksums yet
				}
				want = tx.sums.of[c.number]
				err := c.round(tx.summed()[i], s.walk(tx))
				s.describeDamage(tx)
				return err
			})
			c.scrubbed = c.scrubbed && err == nil && len(s.found) == 0
			if checks.current == c {
				checks.current = nil
			}
			if err == nil && !c.incomplete && !c.all { // Writes keep c up to date, even after the scrub ends.
				checks.current = c
			}
			return err
		})
		checks.running.Unlock()
		began = true
		if errors.Is(err, engine.ErrCorrupt) { // the bucket's root page is corrupt
			s.found = append(s.found, scrubbed{why: err, damage: engine.Damage{Part: name}})
			err = nil
			c.all = true
			c.incomplete = true
		}
		s.notify()
		if c.all {
			c.addTo(&s.report, name, want)
			if len(s.report.Differs) > compared {
				s.e.requestFullCheck()
			}
		}
		if err == nil {
			err = s.pass.Rest(placeAfter(i, name, c), c.bytes-before)
		}
	}
	if !c.all {
		c.addTo(&s.report, name, want)
	}
	return err
}

// resume makes c continue where an earlier scrub stopped, at the key from or a little later. If
// the earlier scrub's partial checksum is no longer available, the rest of the bucket is read but
// cannot be compared with its checksum.
func (s *scrub) resume(c *bucketCheck, from []byte) {
	if left := s.e.checks.current; left.resumable() && left.number == c.number {
		c.upTo = bytes.Clone(left.upTo)
		c.found = left.found
	} else {
		c.upTo = from
		c.incomplete = true
	}
}

// placeAfter returns where a scrub continues after c, the check of bucket i: within that bucket, or
// at the start of the next one.
func placeAfter(i int, name string, c *bucketCheck) string {
	all := newTxn(nil).summed()
	switch {
	case !c.all:
		return name + "/" + hex.EncodeToString(c.upTo)
	case i+1 == len(all):
		return ""
	}
	return string(all[i+1].name) + "/"
}

// walk returns the walk for a round in tx. It bypasses the page cache, and records corrupt pages in
// s.found.
func (s *scrub) walk(tx *txn) walk {
	if e := s.e; s.of != e.file { // on the first call, and after a vacuum
		s.reader = newScrubReader(e.file, e.disk, scrubBytes, e.opt.seams.readPage)
		s.of = e.file
	}
	s.reader.begin(tx.id())
	return walk{bytes: scrubBytes, from: s.reader, corrupt: s.addCorruptPage}
}

// addCorruptValue records a corrupt value.
func (s *scrub) addCorruptValue(bucket int, k, v []byte) {
	s.found = append(s.found, scrubbed{bucket: bucket, key: bytes.Clone(k), value: bytes.Clone(v), why: errors.New("checksum mismatch")})
}

// addCorruptPage records a corrupt page whose first key is lo.
func (s *scrub) addCorruptPage(lo []byte, err error) {
	s.report.Damaged++
	s.found = append(s.found, scrubbed{key: bytes.Clone(lo), why: pageError(err)})
}

// describeDamage fills in the engine.Damage for each item in s.found: what type of data is corrupt
// and, if known, its machine and seq.
func (s *scrub) describeDamage(tx *txn) {
	for i := range s.found {
		f := &s.found[i]
		f.damage.Why = f.why
		number, seq, _, ok := splitValueKey(f.key)
		switch f.bucket {
		case sumMachines:
			f.damage.Part = "head"
			f.damage.Machine = string(f.key)
			continue
		case sumEvents:
			f.damage.Part = "event"
		case sumSnapshots, sumBases:
			f.damage.Part = "snapshot"
		default:
			if f.bucket > 0 {
				trees := tx.summed()
				at := slices.IndexFunc(trees, func(t *tree) bool { return t.number == f.bucket })
				f.damage.Part = string(trees[at].name)
			} else {
				f.damage.Part = "page"
			}
			continue
		}
		if machine, err := tx.machineOf(number); ok && err == nil {
			f.damage.Machine = machine
			f.damage.Seq = seq
		}
	}
}

// notify reports what a round has found. A corrupt event or snapshot affects only its machine; for
// anything else, the next Open must decide whether to repair or reject the file.
func (s *scrub) notify() {
	for i := range s.found {
		f := &s.found[i]
		if f.damage.Why == nil {
			f.damage.Why = f.why
		}
		if f.bucket != sumEvents && f.bucket != sumSnapshots && f.bucket != sumBases {
			s.e.requestFullCheck()
		}
		s.pass.Found(&f.damage, f.value)
	}
	s.found = s.found[:0]
}
