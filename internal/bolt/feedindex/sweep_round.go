package feedindex

import (
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/trimmed"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A sweepRound holds the changes that one round of an Sweep makes.
type sweepRound struct {
	pages []sweptPage // latest first
	next  uint64      // the last position before those that the round has read

	tx      *buckets.Tx
	markers *trimmed.Sweep
	slowest uint64 // see slowestReader
	starts  logStarts
	joiner  format.Joiner
	read    []format.IndexEntry
	summary format.PageSummary
}

// A sweptPage is an index page that replaces one or more consecutive pages.
type sweptPage struct {
	covers   PageKey
	entries  []format.IndexEntry // latest first
	replaces []PageKey
	changed  bool
}

// addPage sweeps the page that covers the position at, and returns how many entries it has read.
// last is the last position in the buckets. A missing or corrupt page is left as it is.
func (r *sweepRound) addPage(at, last uint64) int {
	key, there := PageAt(r.tx, at, last)
	r.next = key.First - 1
	if !there {
		return 0
	}
	var err error
	if r.read, err = ReadPage(r.tx, key, &r.joiner, r.read[:0]); err != nil {
		return 0
	}
	_, _ = ReadSummary(r.tx, key, &r.joiner, &r.summary) // checks the bbolt pages that its removal touches
	var kept []format.IndexEntry
	for _, e := range slices.Backward(r.read) {
		// If pages were merged since the previous round, later entries may be newer than r.starts.
		if e.Pos > at || r.keeps(&e) {
			kept = append(kept, e)
		}
	}
	if n := len(r.pages); n == 0 || !r.pages[n-1].absorb(key, kept) {
		r.pages = append(r.pages, sweptPage{key, kept, []PageKey{key}, len(kept) < len(r.read)})
	}
	return len(r.read)
}

// keeps reports whether the index still needs an entry.
func (r *sweepRound) keeps(e *format.IndexEntry) bool {
	first := r.starts.of(r.tx, e.Number)
	if first == purgedMachine {
		return false
	}
	return r.markers.Keeps(trimmed.Entry{Number: e.Number, Seq: e.Seq, Pos: e.Pos, Time: e.Time}, first, r.slowest)
}

// absorb merges an earlier page into p if the two are adjacent and their entries fit into one page.
func (p *sweptPage) absorb(key PageKey, entries []format.IndexEntry) bool {
	if key.Last+1 != p.covers.First || len(p.entries)+len(entries) > format.MaxPageEntries {
		return false
	}
	p.covers.First = key.First
	p.entries = append(p.entries, entries...)
	p.replaces = append(p.replaces, key)
	p.changed = true
	return true
}

// fitsOnDisk reports whether the round can be stored; see Sweep.Fits.
func (r *sweepRound) fitsOnDisk(fits func(bytes int64) bool) bool {
	const entryBytes = 16 // a generous average
	var bytes int64
	for i := range r.pages {
		bytes += format.LongestValue + entryBytes*int64(len(r.pages[i].entries))
	}
	return len(r.pages) == 0 || fits(bytes)
}

// store replaces the index pages.
func (r *sweepRound) store(w *Writer) error {
	w.values.Tx.Positions.ExpectAscendingKeys()
	w.values.Tx.Indexes.ExpectAscendingKeys()
	for _, p := range r.pages {
		for _, old := range p.replaces {
			if err := w.RemovePage(old); err != nil {
				return err
			}
		}
		slices.Reverse(p.entries)
		if err := w.PutPages(p.covers.First, p.covers.Last, p.entries); err != nil {
			return err
		}
	}
	if len(r.pages) > 0 { // Merged pages are far larger than what a quiet server writes.
		w.DropBuffers()
	}
	return nil
}

// logStarts holds results of firstStoredOf, by machine number. A later trim or purge only makes a
// sweep that uses them keep more entries. After a restore they must not be used.
type logStarts map[uint64]uint64

// mostLogStarts is the number of machines above which a vacuum's sweep discards its logStarts.
var mostLogStarts = threshold.New("bolt.mostLogStarts", 1<<17, 1)

// of returns the result of firstStoredOf.
func (l logStarts) of(tx *buckets.Tx, number uint64) uint64 {
	first, known := l[number]
	if !known {
		first = firstStoredOf(tx, number)
		l[number] = first
	}
	return first
}

// purgedMachine is the result of firstStoredOf for a machine that was purged.
const purgedMachine = 0

// firstStoredOf returns the seq of a machine's first stored event, engine.All if it has none, or
// purgedMachine. If a corrupt key may hide events, it returns 1, so that none counts as removed.
func firstStoredOf(tx *buckets.Tx, number uint64) uint64 {
	start := buckets.AppendValueKey(nil, number, 0)
	cur := tx.Events.Cursor()
	k, v := cur.Seek(start)
	n, seq, _, _ := buckets.SplitValueKey(k)
	if (n == number && seq <= 1) || (k != nil && !buckets.HeaderMatchesKey(k, v)) {
		return 1
	}
	if k == nil {
		k, v = cur.Last()
	} else {
		k, v = cur.Prev()
	}
	if k != nil && !buckets.HeaderMatchesKey(k, v) {
		return 1
	}
	if n == number {
		return seq
	}
	if tx.Numbers.Get(buckets.AppendNumberKey(nil, number)) == nil {
		return purgedMachine
	}
	return engine.All
}
