package bolt

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// repairIndex stores missing index pages and summaries, before any write is accepted. If the disk
// is full, some positions remain without an index page, and readers collect their entries from the
// events.
//
// If Open skipped the full check, repairIndex only checks whether the last position has an index
// page, and does nothing more if so. That is enough to notice a repair that a crash interrupted,
// because that page is written last. Other missing pages are repaired by the next Open that runs a
// full check, which a scrub requests if it finds a lost page.
func (o *opening) repairIndex() error {
	r := indexRepair{e: o.e}
	last := r.e.counters.pos
	if o.resumed != nil { // later positions are in the journal
		last = o.found.counters.pos
	}
	if !r.e.report.Check.Whole && !o.last.repaired {
		there := false
		err := r.e.view(func(tx *txn) error {
			_, there = tx.indexPageAt(last, last)
			return nil
		})
		if err != nil || there {
			return err
		}
	}
	for at := uint64(1); at <= last; {
		covered, err := r.repairAt(at, last)
		if errors.Is(err, engine.ErrDiskFull) {
			r.e.opt.logger.Warn("no disk space to rebuild the position index; no records are lost, but the feed and queries will be slow; free space on the disk and open the file again", "file", r.e.path, "error", err)
			r.e.checks.recheck.Store(true)
			return nil
		}
		if err != nil {
			return err
		}
		if covered.last == engine.All {
			return nil
		}
		at = covered.last + 1
	}
	return nil
}

// indexRepair stores missing index pages, summaries and machine numbers.
type indexRepair struct {
	e       *Engine
	numbers bool // the machine numbers are stored
}

// repairAt ensures that an index page covers the position at, and that the page has a summary if it
// is large enough. It returns the range of positions that are now covered.
func (r *indexRepair) repairAt(at, last uint64) (covered indexPageKey, err error) {
	var there bool
	summarized := true
	err = r.e.view(func(tx *txn) error {
		covered, there = tx.indexPageAt(at, last)
		if there && covered.size() >= minSummarized {
			k, _ := tx.indexes.cursor().seek(appendValueKey(nil, covered.first, covered.last))
			have, ok := parseIndexPageKey(k)
			summarized = ok && have == covered
		}
		return nil
	})
	switch {
	case err != nil:
		return covered, err
	case !there:
		return r.storePage(covered)
	case !summarized:
		return covered, r.storeSummary(covered)
	}
	return covered, nil
}

// storePage rebuilds the index pages for a range of unindexed positions from the stored events. It
// returns the positions that it has covered, which may be only the start of the range.
func (r *indexRepair) storePage(unindexed indexPageKey) (indexPageKey, error) {
	if !r.numbers {
		r.e.opt.logger.Info("an index page is missing; rebuilding the position index, which the feed and queries use, from the stored records; the feed will not report the compacted records in this range", "file", r.e.path, "from", unindexed.first, "to", unindexed.last)
		if err := r.storeNumbers(); err != nil {
			return unindexed, err
		}
		r.numbers = true
	}
	found, err := collectPositions(context.Background(), r.e, unindexed, false)
	if err != nil {
		return unindexed, err
	}
	covered := found.within
	return covered, r.update(func(tx *txn, b *batch) error {
		for _, t := range []*tree{&tx.positions, &tx.indexes} { // remove pages with corrupt keys, and summaries of lost pages
			if err := b.index.removePages(t, covered); err != nil {
				return err
			}
		}
		return b.index.putPages(covered.first, covered.last, found.entries)
	})
}

// storeSummary rewrites a page together with its summary. It skips a corrupt page.
func (r *indexRepair) storeSummary(s indexPageKey) error {
	return r.update(func(tx *txn, b *batch) error {
		entries, err := tx.readIndexPage(s, &b.index.joiner, nil)
		if err != nil {
			return nil
		}
		return errors.Join(b.index.removePage(s), b.index.putPages(s.first, s.last, entries))
	})
}

// storeNumbers rebuilds the numbers bucket, which maps each machine's number to its key, from the
// heads.
func (r *indexRepair) storeNumbers() error {
	const scanLimit = 10_000
	after := ""
	for {
		var keys []string
		var numbers []uint64
		err := r.e.Scan(context.Background(), "", after, scanLimit, func(machine string, h engine.Head) error {
			keys = append(keys, machine)
			numbers = append(numbers, h.Number)
			return nil
		})
		if err != nil || len(keys) == 0 {
			return err
		}
		err = r.update(func(_ *txn, b *batch) error {
			for i, key := range keys {
				if numbers[i] == 0 { // the machine's head is corrupt
					continue
				}
				if err := b.buckets.putNumber(numbers[i], key); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		after = keys[len(keys)-1]
	}
}

// update runs fn in a write transaction, and passes it the engine's batch. fn uses the batch only
// to write to the buckets, not to add steps.
func (r *indexRepair) update(fn func(tx *txn, b *batch) error) error {
	b := &r.e.batch
	defer b.end()
	return r.e.update(func(tx *txn) error {
		b.begin(tx, r.e.counters)
		return fn(tx, b)
	})
}

// positionRebuild recovers index entries from the events, for positions that no index page covers
// because a page is missing or corrupt. It reads all blocks in short
// transactions and keeps a bounded number of entries: those with the lowest positions, or the
// highest if latest is set.
type positionRebuild struct {
	e        *Engine
	within   indexPageKey // the positions that entries cover
	latest   bool
	machines map[uint64]string // keys by machine number
	entries  []format.IndexEntry
	blocks   blockReader
}

// collectPositions builds the index entries for the positions in within by reading all stored
// events. If there are more than config.gathered entries, it keeps only the lowest positions, or
// the highest if latest is set. The within field of the result is the range that the kept entries
// cover.
func collectPositions(ctx context.Context, e *Engine, within indexPageKey, latest bool) (*positionRebuild, error) {
	r := &positionRebuild{e: e, within: within, latest: latest, machines: map[uint64]string{}}
	err := e.Scan(ctx, "", "", 0, func(machine string, h engine.Head) error {
		r.machines[h.Number] = machine // a corrupt head has number 0, which no block uses
		return nil
	})
	if err != nil {
		return nil, err
	}
	from := []byte{0}
	for from != nil {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		err := e.view(func(tx *txn) error {
			from = r.readRound(tx, from)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	r.sortAndLimit()
	return r, nil
}

// readRound reads up to config.readBytes of blocks, and returns the key at which to continue, or
// nil at the end. It skips corrupt blocks, which Load reports.
func (r *positionRebuild) readRound(tx *txn, from []byte) []byte {
	read := 0
	cur := tx.events.cursor()
	for k, v := cur.seek(from); k != nil; k, v = cur.next() {
		number, seq, piece, ok := splitValueKey(k)
		if !ok || piece > 0 {
			continue
		}
		if read >= r.e.opt.readBytes {
			return append([]byte(nil), k...)
		}
		read += len(v)
		r.addBlock(tx, number, seq)
	}
	return nil
}

// addBlock adds the entries for those events of a block whose positions are in r.within.
func (r *positionRebuild) addBlock(tx *txn, number, seq uint64) {
	b, err := r.blocks.read(tx, number, seq)
	if err != nil || b.LastPos < r.within.first || b.FirstPos > r.within.last {
		return
	}
	for ev, ok := b.Next(); ok; ev, ok = b.Next() {
		if ev.Pos >= r.within.first && ev.Pos <= r.within.last {
			r.entries = append(r.entries, format.IndexEntry{Pos: ev.Pos, Number: number, Seq: ev.Seq, Time: ev.Time, Terms: hashesOf(b.header.Kind, ev.Bytes)})
		}
	}
	if len(r.entries) > 2*r.e.opt.gathered {
		r.sortAndLimit()
	}
}

// sortAndLimit sorts the entries, and drops those that exceed the limit config.gathered.
func (r *positionRebuild) sortAndLimit() {
	slices.SortFunc(r.entries, func(a, b format.IndexEntry) int { return cmp.Compare(a.Pos, b.Pos) })
	limit := r.e.opt.gathered
	over := len(r.entries) - limit
	switch {
	case over <= 0:
	case r.latest:
		r.entries = slices.Delete(r.entries, 0, over)
		r.within.first = r.entries[0].Pos
	default:
		r.entries = r.entries[:limit]
		r.within.last = r.entries[limit-1].Pos
	}
}
