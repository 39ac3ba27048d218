package feedindex

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Writer writes the index of the feed, which maps each position to the machine number and seq
// of its record.
//
// The positions bucket holds index pages. A page covers a range of consecutive positions, and its
// key consists of the first and the last of them. Together the pages cover all positions in the
// buckets. They are written in the transaction that stores the records. Their entries are only
// hints, because records that were later trimmed or purged remain listed until a sweep reaches them
// (see Sweep). A lost or corrupt page only costs time: its entries can be rebuilt from the
// events.
//
// The indexes bucket holds a summary of each sufficiently large page, which has the page's key and
// is written with it. A query reads the summaries in order (a few hundred for a million records),
// and then only the pages that may contain a match. A missing or corrupt summary costs one read of
// its page.
type Writer struct {
	values *layout.Writer
	pages  format.PageBuilder
	joiner format.Joiner
	small  []PageKey // result of mergeable
}

// NewWriter returns a writer that stores the index through w, in w's current transaction.
func NewWriter(w *layout.Writer) *Writer { return &Writer{values: w} }

// DropBuffers releases the memory of w and of its layout.Writer. The next write allocates it again.
func (w *Writer) DropBuffers() {
	w.pages = format.PageBuilder{}
	w.values.DropBuffers(0)
}

// pageSizes are the thresholds, in positions, for merging index pages. Small groups produce small
// pages, and the latest of these are merged into one whenever they together reach a threshold. An
// entry is thus rewritten at most three times before it is in a page of the largest size.
var pageSizes = [...]uint64{16, 256, format.MaxPageEntries}

// MinSummarized is the number of positions that an index page must cover to get a summary.
var MinSummarized = threshold.New[uint64]("bolt.minSummarized", 256, 1)

// Store writes the index entries in c, which cover the positions from from+1 to last. It merges
// them with the small pages that precede them. It also stores the entries of restored events.
func (w *Writer) Store(c *Entries, from, last uint64) error {
	if err := w.storeRestored(c, from); err != nil {
		return err
	}
	first := from + 1
	if last < first {
		return nil
	}
	if len(c.Restored) > 0 {
		return w.PutPages(first, last, c.Added)
	}
	entries, first, err := w.takeMergeable(first, last)
	if err != nil {
		return err
	}
	for e, err := range c.all() {
		if err != nil {
			return err
		}
		if n := len(entries); n >= format.MaxPageEntries {
			if err := w.PutPages(first, entries[n-1].Pos, entries); err != nil {
				return err
			}
			first = entries[n-1].Pos + 1
			entries = entries[:0]
		}
		entries = append(entries, e)
	}
	return w.PutPages(first, last, entries)
}

// storeRestored adds index entries for restored events to the existing pages that cover their
// positions. It finds all of those pages before it changes any, because bbolt's cursor cannot move
// backward over a leaf that the same transaction has emptied. from is the last position before the
// group. Later positions have no page yet, so their entries are added to c.Added instead.
func (w *Writer) storeRestored(c *Entries, from uint64) error {
	type addition struct {
		page    PageKey
		entries []format.IndexEntry
	}
	var additions []addition
	slices.SortStableFunc(c.Restored, func(a, b format.IndexEntry) int { return cmp.Compare(a.Pos, b.Pos) }) // the last write wins
	for i := 0; i < len(c.Restored); {
		if c.Restored[i].Pos > from {
			c.Added, _ = insertEntry(c.Added, c.Restored[i])
			i++
			continue
		}
		page, there := PageAt(w.values.Tx, c.Restored[i].Pos, from)
		start := i
		for i < len(c.Restored) && c.Restored[i].Pos <= min(page.Last, from) {
			i++
		}
		if there { // a missing page is rebuilt from the events
			additions = append(additions, addition{page, c.Restored[start:i]})
		}
	}
	for _, a := range additions {
		if err := w.addToPage(a.page, a.entries); err != nil {
			return err
		}
	}
	return nil
}

// addToPage inserts entries into a page. It skips a corrupt page, which is rebuilt from the events.
func (w *Writer) addToPage(page PageKey, added []format.IndexEntry) error {
	entries, err := ReadPage(w.values.Tx, page, &w.joiner, nil)
	if err != nil {
		return nil
	}
	changed := false
	for _, e := range added {
		var inserted bool
		entries, inserted = insertEntry(entries, e)
		changed = changed || inserted
	}
	if !changed {
		return nil
	}
	if err := w.RemovePage(page); err != nil {
		return err
	}
	return w.PutPages(page.First, page.Last, entries)
}

// insertEntry inserts e, or replaces the entry at its position. It reports whether the entries
// changed.
func insertEntry(entries []format.IndexEntry, e format.IndexEntry) (out []format.IndexEntry, changed bool) {
	i, found := slices.BinarySearchFunc(entries, e.Pos, func(q format.IndexEntry, pos uint64) int { return cmp.Compare(q.Pos, pos) })
	switch {
	case !found:
		return slices.Insert(entries, i, e), true
	case entries[i] == e:
		return entries, false
	}
	entries[i] = e
	return entries, true
}

// takeMergeable removes the small pages that should be merged with the new positions from first to
// last (see mergeable), and returns their entries. from is the first position of the merged range,
// which is first if no page was removed.
func (w *Writer) takeMergeable(first, last uint64) (entries []format.IndexEntry, from uint64, err error) {
	pages := w.mergeable(first, last)
	found := make([][]format.IndexEntry, 0, len(pages))
	for _, s := range pages {
		some, err := ReadPage(w.values.Tx, s, &w.joiner, nil)
		if err != nil {
			break // leave this page and the earlier ones unchanged
		}
		found = append(found, some)
	}
	for i := len(found) - 1; i >= 0; i-- {
		entries = append(entries, found[i]...)
		if err := w.RemovePage(pages[i]); err != nil {
			return nil, 0, err
		}
	}
	if len(found) > 0 {
		first = pages[len(found)-1].First
	}
	return entries, first, nil
}

// mergeable returns the small pages that should be merged with the new positions from first to
// last, latest page first. These are the pages that immediately precede first, provided that the
// merged range reaches one of the pageSizes. The result is valid until the next call.
func (w *Writer) mergeable(first, last uint64) []PageKey {
	small := w.small[:0]
	at := first
	merged := 0
	size := last - first + 1
	cur := w.values.Tx.Positions.Cursor()
	k, _ := cur.Last()
	s, ok := ParsePageKey(k)
	for _, limit := range pageSizes {
		for ok && s.Last+1 == at && s.Size() < limit {
			small = append(small, s)
			at = s.First
			size += s.Size()
			done := s
			for ok && s == done { // skip all pieces of the page
				k, _ = cur.Prev()
				s, ok = ParsePageKey(k)
			}
		}
		if size >= limit {
			merged = len(small)
		}
	}
	w.small = small
	return small[:merged]
}

// RemovePage removes a page and its summary.
func (w *Writer) RemovePage(s PageKey) error {
	for _, t := range []*buckets.Tree{&w.values.Tx.Positions, &w.values.Tx.Indexes} {
		if _, err := w.values.Remove(t, s.First, s.Last, s.Last); err != nil {
			return err
		}
	}
	return nil
}

// RemovePages removes each page, with its summary, that has a key in t and starts within a range.
func (w *Writer) RemovePages(t *buckets.Tree, within PageKey) error {
	var removed []byte // the previous key
	for {
		k, _ := t.Cursor().Seek(buckets.AppendValueKey(nil, within.First, 0))
		s, ok := ParsePageKey(k)
		if !ok || s.First > within.Last {
			return nil
		}
		if bytes.Compare(k, removed) <= 0 { // bbolt did not find it to delete it
			t.Misplaced(k)
		}
		removed = bytes.Clone(k)
		if err := w.RemovePage(s); err != nil {
			return err
		}
	}
}

// PutPages stores pages that together cover the positions from first to last.
func (w *Writer) PutPages(first, last uint64, entries []format.IndexEntry) error {
	b := w.values
	for {
		part := entries
		end := last
		if len(part) > format.MaxPageEntries {
			part = part[:format.MaxPageEntries]
			end = part[len(part)-1].Pos
		}
		b.Payload = w.pages.Append(b.Payload[:0], first, part)
		h := format.Header{Type: format.TypeIndexPage, Number: first, Seq: end}
		if err := b.Put(&b.Tx.Positions, h, b.Payload); err != nil {
			return err
		}
		if err := w.putSummary(PageKey{first, end}); err != nil {
			return err
		}
		entries = entries[len(part):]
		if len(entries) == 0 && end == last {
			return nil
		}
		first = end + 1
	}
}

// putSummary stores the summary of the page that was built last, unless the page
// is too small to have one.
func (w *Writer) putSummary(s PageKey) error {
	if s.Size() < MinSummarized {
		return nil
	}
	b := w.values
	b.Payload = w.pages.Summary(b.Payload[:0])
	return b.Put(&b.Tx.Indexes, format.Header{Type: format.TypePageSummary, Number: s.First, Seq: s.Last}, b.Payload)
}

// End clears the references that w holds to the transaction's memory.
func (w *Writer) End() { w.joiner = format.Joiner{} }
