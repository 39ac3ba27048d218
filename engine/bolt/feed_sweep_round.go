package bolt

import (
	"slices"

	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/trimmed"
)

// A sweepRound holds the changes that one round of an indexSweep makes.
type sweepRound struct {
	pages []sweptPage // latest first
	next  uint64      // the last position before those that the round has read

	tx      *txn
	markers *trimmed.Sweep
	slowest uint64 // see slowestReader
	starts  logStarts
	joiner  format.Joiner
	read    []format.IndexEntry
	summary format.PageSummary
}

// A sweptPage is an index page that replaces one or more consecutive pages.
type sweptPage struct {
	covers   indexPageKey
	entries  []format.IndexEntry // latest first
	replaces []indexPageKey
	changed  bool
}

// addPage sweeps the page that covers the position at, and returns how many entries it has read.
// last is the last position in the buckets. A missing or corrupt page is left as it is.
func (r *sweepRound) addPage(at, last uint64) int {
	key, there := r.tx.indexPageAt(at, last)
	r.next = key.first - 1
	if !there {
		return 0
	}
	var err error
	if r.read, err = r.tx.readIndexPage(key, &r.joiner, r.read[:0]); err != nil {
		return 0
	}
	_, _ = r.tx.readSummary(key, &r.joiner, &r.summary) // checks the bbolt pages that its removal touches
	var kept []format.IndexEntry
	for _, e := range slices.Backward(r.read) {
		// If pages were merged since the previous round, later entries may be newer than r.starts.
		if e.Pos > at || r.keeps(&e) {
			kept = append(kept, e)
		}
	}
	if n := len(r.pages); n == 0 || !r.pages[n-1].absorb(key, kept) {
		r.pages = append(r.pages, sweptPage{key, kept, []indexPageKey{key}, len(kept) < len(r.read)})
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
func (p *sweptPage) absorb(key indexPageKey, entries []format.IndexEntry) bool {
	if key.last+1 != p.covers.first || len(p.entries)+len(entries) > format.MaxPageEntries {
		return false
	}
	p.covers.first = key.first
	p.entries = append(p.entries, entries...)
	p.replaces = append(p.replaces, key)
	p.changed = true
	return true
}

// fitsOnDisk reports whether the round can be stored without using the space that is reserved for
// checkpoints and deletes.
func (r *sweepRound) fitsOnDisk(e *Engine) bool {
	const entryBytes = 16 // a generous average
	var u memtable.Unstored
	if e.memtable != nil {
		u = e.memtable.Unstored()
	}
	for i := range r.pages {
		u.Bytes += format.LongestValue + entryBytes*int64(len(r.pages[i].entries))
	}
	return len(r.pages) == 0 || e.reserve.full(u) == nil
}

// store replaces the index pages.
func (r *sweepRound) store(w *indexWriter) error {
	w.buckets.tx.positions.expectAscendingKeys()
	w.buckets.tx.indexes.expectAscendingKeys()
	for _, p := range r.pages {
		for _, old := range p.replaces {
			if err := w.removePage(old); err != nil {
				return err
			}
		}
		slices.Reverse(p.entries)
		if err := w.putPages(p.covers.first, p.covers.last, p.entries); err != nil {
			return err
		}
	}
	if len(r.pages) > 0 { // Merged pages are far larger than what a quiet server writes.
		w.dropBuffers()
	}
	return nil
}
