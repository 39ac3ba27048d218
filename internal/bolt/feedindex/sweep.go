package feedindex

import (
	"bytes"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/trimmed"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// An Sweep removes the entries of purged machines and trimmed events from the index pages,
// except for the markers that package trimmed keeps, and merges the pages that have become small.
//
// A removal cannot do that itself: on a busy server, each of its events is in another page. The
// sweep instead moves through the index in rounds, from the last position to the first, and then
// starts again. It reads sweptPerRemoval entries for each removed event. Its cost thus follows the
// removals, and at most about a quarter of the entries are obsolete.
//
//  1. A round is part of one transaction, and its pages cover the same positions as those that they
//     replace. The index is therefore valid, whenever the process ends.
//  2. A round never makes a write fail. It skips corrupt pages, and waits while the disk is full.
//  3. A round judges only what earlier transactions have stored.
type Sweep struct {
	Progress layout.SweepProgress
	// Fits reports whether the disk has space for index pages of the given size, apart from the space
	// that is reserved for checkpoints and deletes.
	Fits func(bytes int64) bool

	markers  trimmed.Sweep
	restores uint64 // counts the transactions that have restored events
}

const (
	sweptPerRemoval = 4
	longestSweep    = 64 // in multiples of sweepAfter; it bounds the time and memory of a round
	vacuumSweep     = 8  // the length of a vacuum's rounds, likewise
)

// sweepAfter is the number of removed events that makes a round due. Such a round reads one
// full page.
var sweepAfter = threshold.New[uint64]("bolt.sweepAfter", 1024, 1)

// RunIfDue runs a round through w if one is due. It must be called before the transaction stores
// anything else. added and removed are the numbers of events that the transaction adds and removes,
// and restores says whether it restores any. The round is longer if the transaction is large, so
// that the sweep keeps up.
func (s *Sweep) RunIfDue(w *Writer, added, removed uint64, restores bool) error {
	waiting := s.Progress.Removed
	s.Progress.Removed += removed
	if restores {
		s.restores++
		return nil // storeRestored moves backward through the pages, which bbolt cannot do after removals.
	}
	if waiting < sweepAfter {
		return nil
	}
	share := min(waiting, max(sweepAfter, added+removed), longestSweep*sweepAfter)
	round := s.plan(w.values.Tx, share, logStarts{})
	if !round.fitsOnDisk(s.Fits) {
		return nil
	}
	s.Progress.Removed -= share
	s.advance(round)
	return round.store(w)
}

// A FullSweep sweeps the entire index, for a vacuum, in transactions of its own.
type FullSweep struct {
	ongoing *Sweep // the sweep that writes advance
	own     Sweep
	starts  logStarts
	writer  *Writer
}

// NewFullSweep returns a sweep that writes through w, and runs next to the given ongoing one.
func NewFullSweep(ongoing *Sweep, w *layout.Writer) *FullSweep {
	return &FullSweep{ongoing: ongoing, starts: logStarts{}, writer: NewWriter(w)}
}

// Round runs one round, and reports whether another should follow. It stops early if the disk is
// full. view and update run a read and a write transaction. The caller must keep other write
// transactions from running.
func (f *FullSweep) Round(view, update func(func(tx *buckets.Tx) error) error) (more bool, err error) {
	s := &f.own
	if s.restores != f.ongoing.restores || len(f.starts) > mostLogStarts {
		s.restores = f.ongoing.restores
		clear(f.starts)
	}
	var round *sweepRound
	err = view(func(tx *buckets.Tx) error {
		round = s.plan(tx, vacuumSweep*sweepAfter, f.starts)
		return nil
	})
	if err != nil || !round.fitsOnDisk(f.ongoing.Fits) {
		return false, err
	}
	s.advance(round)
	if len(round.pages) > 0 {
		defer f.writer.values.End()
		err = update(func(tx *buckets.Tx) error {
			f.writer.values.Tx = tx
			return round.store(f.writer)
		})
	}
	return s.Progress.Next > 0, err
}

// plan reads the pages of the next round, which makes up for the given number of removed events.
func (s *Sweep) plan(tx *buckets.Tx, removed uint64, starts logStarts) *sweepRound {
	r := &sweepRound{tx: tx, markers: &s.markers, starts: starts}
	counters, err := layout.ReadCounters(tx)
	if err != nil {
		return r
	}
	r.next = counters.Pos
	if s.Progress.Next > 0 {
		r.next = min(s.Progress.Next, counters.Pos)
	}
	buckets.DespiteCorruption(tx, func() { r.slowest = slowestReader(tx) })
	for left := int(sweptPerRemoval * removed); left > 0 && r.next > 0; {
		at := r.next
		read := format.MaxPageEntries
		r.next -= min(at, format.MaxPageEntries) // if not even the page's key can be read
		buckets.DespiteCorruption(tx, func() { read = r.addPage(at, counters.Pos) })
		left -= 1 + read
	}
	r.pages = slices.DeleteFunc(r.pages, func(p sweptPage) bool { return !p.changed })
	return r
}

// advance moves the sweep past a round.
func (s *Sweep) advance(r *sweepRound) {
	s.Progress.Next = r.next
	if s.Progress.Next == 0 {
		s.markers = trimmed.Sweep{}
	}
}

// slowestReader returns the lowest position that a named reader of the feed has saved, or engine.All
// if there is none. A position that cannot be read counts as 0.
func slowestReader(tx *buckets.Tx) uint64 {
	slowest := uint64(engine.All)
	prefix := layout.NoteKey(record.NoteFeed)
	cur := tx.Meta.Cursor()
	for k, v := cur.Seek(prefix); bytes.HasPrefix(k, prefix); k, v = cur.Next() {
		note, _ := layout.ParseNote(tx.Keys, v, string(k[len(buckets.NotePrefix):]))
		slowest = min(slowest, trimmed.SavedPosition(note))
	}
	return slowest
}
