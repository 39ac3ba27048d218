package bolt

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/feedindex"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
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
	last := r.e.counters.Pos
	if o.resumed != nil { // later positions are in the journal
		last = o.found.counters.Pos
	}
	if !r.e.report.Check.Whole && !o.last.repaired {
		there := false
		err := r.e.view(func(tx *buckets.Tx) error {
			_, there = feedindex.PageAt(tx, last, last)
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
		if covered.Last == engine.All {
			return nil
		}
		at = covered.Last + 1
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
func (r *indexRepair) repairAt(at, last uint64) (covered feedindex.PageKey, err error) {
	var there bool
	summarized := true
	err = r.e.view(func(tx *buckets.Tx) error {
		covered, there = feedindex.PageAt(tx, at, last)
		if there && covered.Size() >= feedindex.MinSummarized {
			k, _ := tx.Indexes.Cursor().Seek(buckets.AppendValueKey(nil, covered.First, covered.Last))
			have, ok := feedindex.ParsePageKey(k)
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
func (r *indexRepair) storePage(unindexed feedindex.PageKey) (feedindex.PageKey, error) {
	if !r.numbers {
		r.e.opt.logger.Info("an index page is missing; rebuilding the position index, which the feed and queries use, from the stored records; the feed will not report the compacted records in this range", "file", r.e.path, "from", unindexed.First, "to", unindexed.Last)
		if err := r.storeNumbers(); err != nil {
			return unindexed, err
		}
		r.numbers = true
	}
	found, err := r.e.reader.RebuildIndex(context.Background(), unindexed, false)
	if err != nil {
		return unindexed, err
	}
	covered := found.Within
	return covered, r.update(func(w *layout.Writer, index *feedindex.Writer) error {
		for _, t := range []*buckets.Tree{&w.Tx.Positions, &w.Tx.Indexes} { // remove pages with corrupt keys, and summaries of lost pages
			if err := index.RemovePages(t, covered); err != nil {
				return err
			}
		}
		return index.PutPages(covered.First, covered.Last, found.Entries)
	})
}

// storeSummary rewrites a page together with its summary. It skips a corrupt page.
func (r *indexRepair) storeSummary(s feedindex.PageKey) error {
	return r.update(func(w *layout.Writer, index *feedindex.Writer) error {
		entries, err := feedindex.ReadPage(w.Tx, s, new(format.Joiner), nil)
		if err != nil {
			return nil
		}
		return errors.Join(index.RemovePage(s), index.PutPages(s.First, s.Last, entries))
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
		err = r.update(func(w *layout.Writer, index *feedindex.Writer) error {
			for i, key := range keys {
				if numbers[i] == 0 { // the machine's head is corrupt
					continue
				}
				if err := w.PutNumber(numbers[i], key); err != nil {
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

// update runs fn in a write transaction, and passes it writers for that transaction.
func (r *indexRepair) update(fn func(w *layout.Writer, index *feedindex.Writer) error) error {
	return r.e.update(func(tx *buckets.Tx) error {
		w := &layout.Writer{NoCompression: r.e.opt.noCompression, Tx: tx}
		return fn(w, feedindex.NewWriter(w))
	})
}
