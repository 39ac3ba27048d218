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
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/uncached"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// scrub is one pass over all buckets, in rounds of a few pages. It reads from the disk, because the
// page cache may hide corruption. It also feeds the entries to a buckets.Check, and so compares each
// bucket with its checksum. That comparison is skipped if another check runs while the bucket is
// being read.
//
// The groups in the journal are not read, because they are also in memory until the next
// checkpoint.
type scrub struct {
	e    *Engine
	pass engine.Pass

	reader *uncached.Reader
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
	all := buckets.Summed()
	name, key, _ := strings.Cut(s.pass.From, "/")
	first := max(0, slices.IndexFunc(all, func(t *buckets.Tree) bool { return string(t.Name) == name }))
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

// bucket scrubs the bucket with index i in buckets.Tx.Summed. If from is not empty, it is the key at which
// an earlier scrub stopped, and this scrub resumes there.
func (s *scrub) bucket(ctx context.Context, i int, from []byte) (err error) {
	t := buckets.Summed()[i]
	c := &buckets.Check{Number: t.Number, Corrupt: s.addCorruptValue, Scrubbed: true}
	name := string(t.Name)
	var want buckets.Sum
	checks := &s.e.checks
	began := false
	compared := len(s.report.Differs)
	for err == nil && !c.All {
		if err = ctx.Err(); err != nil {
			break
		}
		before := c.Bytes
		checks.running.Lock()
		err = withoutWrites(s.e, func() error {
			if began && checks.current != c { // Another check has run since the last round.
				c.Incomplete = true
			} else if !began && len(from) > 0 {
				s.resume(c, from)
			}
			err := s.e.view(func(tx *buckets.Tx) error {
				if tx.ReadSums() != nil {
					c.Incomplete = true // the file has no checksums yet
				}
				want = tx.Sums.Of[c.Number]
				err := c.Round(tx.Summed()[i], s.walk(tx))
				s.describeDamage(tx)
				return err
			})
			c.Scrubbed = c.Scrubbed && err == nil && len(s.found) == 0
			if checks.current == c {
				checks.current = nil
			}
			if err == nil && !c.Incomplete && !c.All { // Writes keep c up to date, even after the scrub ends.
				checks.current = c
			}
			return err
		})
		checks.running.Unlock()
		began = true
		if errors.Is(err, engine.ErrCorrupt) { // the bucket's root page is corrupt
			s.found = append(s.found, scrubbed{why: err, damage: engine.Damage{Part: name}})
			err = nil
			c.All = true
			c.Incomplete = true
		}
		s.notify()
		if c.All {
			c.AddTo(&s.report, name, want)
			if len(s.report.Differs) > compared {
				s.e.requestFullCheck()
			}
		}
		if err == nil {
			err = s.pass.Rest(placeAfter(i, name, c), c.Bytes-before)
		}
	}
	if !c.All {
		c.AddTo(&s.report, name, want)
	}
	return err
}

// resume makes c continue where an earlier scrub stopped, at the key from or a little later. If
// the earlier scrub's partial checksum is no longer available, the rest of the bucket is read but
// cannot be compared with its checksum.
func (s *scrub) resume(c *buckets.Check, from []byte) {
	if left := s.e.checks.current; left.Resumable() && left.Number == c.Number {
		c.UpTo = bytes.Clone(left.UpTo)
		c.Found = left.Found
	} else {
		c.UpTo = from
		c.Incomplete = true
	}
}

// placeAfter returns where a scrub continues after c, the check of bucket i: within that bucket, or
// at the start of the next one.
func placeAfter(i int, name string, c *buckets.Check) string {
	all := buckets.Summed()
	switch {
	case !c.All:
		return name + "/" + hex.EncodeToString(c.UpTo)
	case i+1 == len(all):
		return ""
	}
	return string(all[i+1].Name) + "/"
}

// walk returns the walk for a round in tx. It bypasses the page cache, and records corrupt pages in
// s.found.
func (s *scrub) walk(tx *buckets.Tx) buckets.Walk {
	if e := s.e; s.of != e.file { // on the first call, and after a vacuum
		s.reader = uncached.NewReader(e.file, e.disk, scrubBytes, e.opt.seams.readPage)
		s.of = e.file
	}
	s.reader.Begin(tx.ID())
	return buckets.Walk{Bytes: scrubBytes, Reader: s.reader, Corrupt: s.addCorruptPage}
}

// addCorruptValue records a corrupt value.
func (s *scrub) addCorruptValue(bucket int, k, v []byte) {
	s.found = append(s.found, scrubbed{bucket: bucket, key: bytes.Clone(k), value: bytes.Clone(v), why: errors.New("checksum mismatch")})
}

// addCorruptPage records a corrupt page whose first key is lo.
func (s *scrub) addCorruptPage(lo []byte, err error) {
	s.report.Damaged++
	s.found = append(s.found, scrubbed{key: bytes.Clone(lo), why: buckets.PageError(err)})
}

// describeDamage fills in the engine.Damage for each item in s.found: what type of data is corrupt
// and, if known, its machine and seq.
func (s *scrub) describeDamage(tx *buckets.Tx) {
	for i := range s.found {
		f := &s.found[i]
		f.damage.Why = f.why
		number, seq, _, ok := buckets.SplitValueKey(f.key)
		switch f.bucket {
		case buckets.MachinesNumber:
			f.damage.Part = "head"
			f.damage.Machine = string(f.key)
			continue
		case buckets.EventsNumber:
			f.damage.Part = "event"
		case buckets.SnapshotsNumber, buckets.BasesNumber:
			f.damage.Part = "snapshot"
		default:
			if f.bucket > 0 {
				trees := tx.Summed()
				at := slices.IndexFunc(trees, func(t *buckets.Tree) bool { return t.Number == f.bucket })
				f.damage.Part = string(trees[at].Name)
			} else {
				f.damage.Part = "page"
			}
			continue
		}
		if machine, err := layout.MachineOf(tx, number); ok && err == nil {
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
		if f.bucket != buckets.EventsNumber && f.bucket != buckets.SnapshotsNumber && f.bucket != buckets.BasesNumber {
			s.e.requestFullCheck()
		}
		s.pass.Found(&f.damage, f.value)
	}
	s.found = s.found[:0]
}
