package bolt

import (
	"bytes"
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/trimmed"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// An indexSweep removes the entries of purged machines and trimmed events from the index pages,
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
type indexSweep struct {
	e *Engine
	sweepProgress
	markers  trimmed.Sweep
	restores uint64 // counts the transactions that have restored events
}

// sweepProgress is the part of an indexSweep that survives a restart; see session.
type sweepProgress struct {
	next    uint64 // the position at which the next round starts; 0 means the last one
	removed uint64 // the number of removed events for which no round has run yet
}

const (
	sweptPerRemoval = 4
	longestSweep    = 64 // in multiples of sweepAfter; it bounds the time and memory of a round
	vacuumSweep     = 8  // the length of a vacuum's rounds, likewise
)

// sweepAfter is the number of removed events that makes a round due. Such a round reads one
// full page.
var sweepAfter = threshold.New[uint64]("bolt.sweepAfter", 1024, 1)

// runIfDue runs a round in b's transaction if one is due, and counts the events that b removes. The
// round is longer if b is large, so that the sweep keeps up. b must not have stored anything yet.
func (s *indexSweep) runIfDue(b *batch) error {
	waiting := s.removed
	removed := b.removedEvents()
	s.removed += removed
	if len(b.changes.restored) > 0 {
		s.restores++
		return nil // storeRestored moves backward through the pages, which bbolt cannot do after removals.
	}
	if waiting < sweepAfter {
		return nil
	}
	added := b.ledger.counters.pos - b.ledger.from
	share := min(waiting, max(sweepAfter, added+removed), longestSweep*sweepAfter)
	round := s.plan(b.buckets.tx, share, logStarts{})
	if !round.fitsOnDisk(s.e) {
		return nil
	}
	s.removed -= share
	s.advance(round)
	return round.store(&b.index)
}

// sweepIndex sweeps the entire index, for a vacuum. It stops early if the disk is full.
func sweepIndex(ctx context.Context, e *Engine) error {
	s := indexSweep{e: e}
	starts := logStarts{}
	for more := true; more; {
		if err := ctx.Err(); err != nil {
			return err
		}
		err := withoutWrites(e, func() (err error) {
			if s.restores != e.batch.sweep.restores || len(starts) > mostLogStarts {
				s.restores = e.batch.sweep.restores
				clear(starts)
			}
			more, err = s.runAlone(starts)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// runAlone runs a round in a transaction of its own, and reports whether another should follow.
func (s *indexSweep) runAlone(starts logStarts) (more bool, err error) {
	var round *sweepRound
	err = s.e.view(func(tx *txn) error {
		round = s.plan(tx, vacuumSweep*sweepAfter, starts)
		return nil
	})
	if err != nil || !round.fitsOnDisk(s.e) {
		return false, err
	}
	s.advance(round)
	if len(round.pages) > 0 {
		b := &s.e.batch
		defer b.end()
		err = s.e.update(func(tx *txn) error {
			b.buckets.tx = tx
			return round.store(&b.index)
		})
	}
	return s.next > 0, err
}

// plan reads the pages of the next round, which makes up for the given number of removed events.
func (s *indexSweep) plan(tx *txn, removed uint64, starts logStarts) *sweepRound {
	r := &sweepRound{tx: tx, markers: &s.markers, starts: starts}
	counters, err := storedCounters(tx)
	if err != nil {
		return r
	}
	r.next = counters.pos
	if s.next > 0 {
		r.next = min(s.next, counters.pos)
	}
	despiteCorruption(tx, func() { r.slowest = slowestReader(tx) })
	for left := int(sweptPerRemoval * removed); left > 0 && r.next > 0; {
		at := r.next
		read := format.MaxPageEntries
		r.next -= min(at, format.MaxPageEntries) // if not even the page's key can be read
		despiteCorruption(tx, func() { read = r.addPage(at, counters.pos) })
		left -= 1 + read
	}
	r.pages = slices.DeleteFunc(r.pages, func(p sweptPage) bool { return !p.changed })
	return r
}

// advance moves the sweep past a round.
func (s *indexSweep) advance(r *sweepRound) {
	s.next = r.next
	if s.next == 0 {
		s.markers = trimmed.Sweep{}
	}
}

// despiteCorruption calls read, and abandons it at a corrupt bbolt page. The transaction continues,
// because its own writes may not need that page. A scrub reports it.
func despiteCorruption(tx *txn, read func()) {
	unsound := tx.unsound
	_ = proved(tx, func(*txn) error {
		read()
		return nil
	})
	tx.unsound = unsound
}

// slowestReader returns the lowest position that a named reader of the feed has saved, or engine.All
// if there is none. A position that cannot be read counts as 0.
func slowestReader(tx *txn) uint64 {
	slowest := uint64(engine.All)
	prefix := noteKey(record.NoteFeed)
	cur := tx.meta.cursor()
	for k, v := cur.seek(prefix); bytes.HasPrefix(k, prefix); k, v = cur.next() {
		note, _ := parseNote(tx, v, string(k[len(metaNote):]))
		slowest = min(slowest, trimmed.SavedPosition(note))
	}
	return slowest
}

// removedEvents estimates how many events the batch trims or purges. It must be called before the
// batch stores anything.
func (b *batch) removedEvents() (n uint64) {
	upTo := func(m *machineState, seq uint64) uint64 {
		first := m.before.seq + 1
		k, _ := b.buckets.tx.events.cursor().seek(appendValueKey(nil, m.before.number, 0))
		if number, stored, _, ok := splitValueKey(k); ok && number == m.before.number {
			first = stored
		}
		return seq + 1 - min(first, seq+1)
	}
	for _, m := range b.ledger.touched {
		switch {
		case m.before.number != 0 && m.before.number != m.head.number:
			n += upTo(m, m.before.seq)
		case m.trimTo > 0:
			n += upTo(m, m.trimTo)
		}
	}
	for i := range b.changes.events {
		if ev := &b.changes.events[i]; ev.number != ev.m.head.number { // purged before it was stored
			n++
		}
	}
	return n
}
