package bolt

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// indexWriter writes the index of the feed, which maps each position to the machine number and seq
// of its record.
//
// The positions bucket holds index pages. A page covers a range of consecutive positions, and its
// key consists of the first and the last of them. Together the pages cover all positions in the
// buckets. They are written in the transaction that stores the records. Their entries are only
// hints, because records that were later trimmed or purged remain listed until a sweep reaches them
// (see indexSweep). A lost or corrupt page only costs time: its entries can be rebuilt from the
// events (see positionRebuild).
//
// The indexes bucket holds a summary of each sufficiently large page, which has the page's key and
// is written with it. A query reads the summaries in order (a few hundred for a million records),
// and then only the pages that may contain a match. A missing or corrupt summary costs one read of
// its page.
type indexWriter struct {
	buckets *bucketWriter
	pages   format.PageBuilder
	joiner  format.Joiner
	small   []indexPageKey // result of mergeable
}

// dropBuffers releases the memory of w and of its bucketWriter. The next write allocates it again.
func (w *indexWriter) dropBuffers() {
	w.pages = format.PageBuilder{}
	w.buckets.dropBuffers(0)
}

// pageSizes are the thresholds, in positions, for merging index pages. Small groups produce small
// pages, and the latest of these are merged into one whenever they together reach a threshold. An
// entry is thus rewritten at most three times before it is in a page of the largest size.
var pageSizes = [...]uint64{16, 256, format.MaxPageEntries}

// minSummarized is the number of positions that an index page must cover to get a summary.
var minSummarized = threshold.New[uint64]("bolt.minSummarized", 256, 1)

// store writes the index entries in c, which cover the positions from from+1 to last. It merges
// them with the small pages that precede them. It also stores the entries of restored events.
func (w *indexWriter) store(c *changes, from, last uint64) error {
	if err := w.storeRestored(c, from); err != nil {
		return err
	}
	first := from + 1
	if last < first {
		return nil
	}
	if len(c.restored) > 0 {
		return w.putPages(first, last, c.indexEntries)
	}
	entries, first, err := w.takeMergeable(first, last)
	if err != nil {
		return err
	}
	for e, err := range c.newEntries() {
		if err != nil {
			return err
		}
		if n := len(entries); n >= format.MaxPageEntries {
			if err := w.putPages(first, entries[n-1].Pos, entries); err != nil {
				return err
			}
			first = entries[n-1].Pos + 1
			entries = entries[:0]
		}
		entries = append(entries, e)
	}
	return w.putPages(first, last, entries)
}

// storeRestored adds index entries for restored events to the existing pages that cover their
// positions. It finds all of those pages before it changes any, because bbolt's cursor cannot move
// backward over a leaf that the same transaction has emptied. from is the last position before the
// group. Later positions have no page yet, so their entries are added to c.indexEntries instead.
func (w *indexWriter) storeRestored(c *changes, from uint64) error {
	type addition struct {
		page    indexPageKey
		entries []format.IndexEntry
	}
	var additions []addition
	slices.SortStableFunc(c.restored, func(a, b format.IndexEntry) int { return cmp.Compare(a.Pos, b.Pos) }) // the last write wins
	for i := 0; i < len(c.restored); {
		if c.restored[i].Pos > from {
			c.indexEntries, _ = insertEntry(c.indexEntries, c.restored[i])
			i++
			continue
		}
		page, there := w.buckets.tx.indexPageAt(c.restored[i].Pos, from)
		start := i
		for i < len(c.restored) && c.restored[i].Pos <= min(page.last, from) {
			i++
		}
		if there { // a missing page is rebuilt from the events
			additions = append(additions, addition{page, c.restored[start:i]})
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
func (w *indexWriter) addToPage(page indexPageKey, added []format.IndexEntry) error {
	entries, err := w.buckets.tx.readIndexPage(page, &w.joiner, nil)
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
	if err := w.removePage(page); err != nil {
		return err
	}
	return w.putPages(page.first, page.last, entries)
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
func (w *indexWriter) takeMergeable(first, last uint64) (entries []format.IndexEntry, from uint64, err error) {
	pages := w.mergeable(first, last)
	found := make([][]format.IndexEntry, 0, len(pages))
	for _, s := range pages {
		some, err := w.buckets.tx.readIndexPage(s, &w.joiner, nil)
		if err != nil {
			break // leave this page and the earlier ones unchanged
		}
		found = append(found, some)
	}
	for i := len(found) - 1; i >= 0; i-- {
		entries = append(entries, found[i]...)
		if err := w.removePage(pages[i]); err != nil {
			return nil, 0, err
		}
	}
	if len(found) > 0 {
		first = pages[len(found)-1].first
	}
	return entries, first, nil
}

// mergeable returns the small pages that should be merged with the new positions from first to
// last, latest page first. These are the pages that immediately precede first, provided that the
// merged range reaches one of the pageSizes. The result is valid until the next call.
func (w *indexWriter) mergeable(first, last uint64) []indexPageKey {
	small := w.small[:0]
	at := first
	merged := 0
	size := last - first + 1
	cur := w.buckets.tx.positions.cursor()
	k, _ := cur.last()
	s, ok := parseIndexPageKey(k)
	for _, limit := range pageSizes {
		for ok && s.last+1 == at && s.size() < limit {
			small = append(small, s)
			at = s.first
			size += s.size()
			done := s
			for ok && s == done { // skip all pieces of the page
				k, _ = cur.prev()
				s, ok = parseIndexPageKey(k)
			}
		}
		if size >= limit {
			merged = len(small)
		}
	}
	w.small = small
	return small[:merged]
}

// removePage removes a page and its summary.
func (w *indexWriter) removePage(s indexPageKey) error {
	for _, t := range []*tree{&w.buckets.tx.positions, &w.buckets.tx.indexes} {
		if _, err := w.buckets.remove(t, s.first, s.last, s.last); err != nil {
			return err
		}
	}
	return nil
}

// removePages removes each page, with its summary, that has a key in t and starts within a range.
func (w *indexWriter) removePages(t *tree, within indexPageKey) error {
	var removed []byte // the previous key
	for {
		k, _ := t.cursor().seek(appendValueKey(nil, within.first, 0))
		s, ok := parseIndexPageKey(k)
		if !ok || s.first > within.last {
			return nil
		}
		if bytes.Compare(k, removed) <= 0 { // bbolt did not find it to delete it
			t.misplaced(k)
		}
		removed = bytes.Clone(k)
		if err := w.removePage(s); err != nil {
			return err
		}
	}
}

// putPages stores pages that together cover the positions from first to last.
func (w *indexWriter) putPages(first, last uint64, entries []format.IndexEntry) error {
	b := w.buckets
	for {
		part := entries
		end := last
		if len(part) > format.MaxPageEntries {
			part = part[:format.MaxPageEntries]
			end = part[len(part)-1].Pos
		}
		b.payload = w.pages.Append(b.payload[:0], first, part)
		h := format.Header{Type: format.TypeIndexPage, Number: first, Seq: end}
		if err := b.put(&b.tx.positions, h, b.payload); err != nil {
			return err
		}
		if err := w.putSummary(indexPageKey{first, end}); err != nil {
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
func (w *indexWriter) putSummary(s indexPageKey) error {
	if s.size() < minSummarized {
		return nil
	}
	b := w.buckets
	b.payload = w.pages.Summary(b.payload[:0])
	return b.put(&b.tx.indexes, format.Header{Type: format.TypePageSummary, Number: s.first, Seq: s.last}, b.payload)
}

// end clears the references that w holds to the transaction's memory.
func (w *indexWriter) end() { w.joiner = format.Joiner{} }

// indexPageKey is the range of positions that an index page covers.
type indexPageKey struct{ first, last uint64 }

// size returns how many positions the page covers.
func (k indexPageKey) size() uint64 { return k.last - k.first + 1 }

// parseIndexPageKey parses the key of a page, or of one of its pieces.
func parseIndexPageKey(k []byte) (s indexPageKey, ok bool) {
	s.first, s.last, _, ok = splitValueKey(k)
	return s, ok && s.last >= s.first && s.first > 0
}

// indexPageAt returns the range of the index page that covers pos, and true. If no page covers pos,
// it returns the range of uncovered positions around pos, limited to 1 through last, and false. A
// page whose header does not match its key counts as missing.
func (tx *txn) indexPageAt(pos, last uint64) (s indexPageKey, there bool) {
	unindexed := indexPageKey{1, last}
	cur := tx.positions.cursor()
	key := appendValueAfter(nil, pos, engine.All)
	for k, v := cur.before(key); k != nil; k, v = cur.prev() {
		if s, ok := confirmedPage(k, v); ok {
			if s.last >= pos {
				return s, true
			}
			unindexed.first = s.last + 1
			break
		}
	}
	for k, v := cur.seek(key); k != nil; k, v = cur.next() {
		if s, ok := confirmedPage(k, v); ok {
			unindexed.last = min(last, s.first-1)
			break
		}
	}
	return unindexed, false
}

// confirmedPage returns the range of the index page that is stored, in whole or in part, as the
// bucket entry k, v. ok is false if the header of v does not match the key.
func confirmedPage(k, v []byte) (s indexPageKey, ok bool) {
	s, ok = parseIndexPageKey(k)
	return s, ok && headerMatchesKey(k, v)
}

// readIndexPage appends the entries of a page to dst.
func (tx *txn) readIndexPage(s indexPageKey, j *format.Joiner, dst []format.IndexEntry) ([]format.IndexEntry, error) {
	payload, err := joinIndexPage(&tx.positions, format.TypeIndexPage, s, j, format.PageLimit)
	if err == nil {
		dst, err = format.ParsePage(payload, s.first, dst)
	}
	if err != nil {
		return dst, fmt.Errorf("positions %d to %d: %w", s.first, s.last, err)
	}
	return dst, nil
}

// readSummary reads the summary of a page into c; ok is false if the page has none.
func (tx *txn) readSummary(s indexPageKey, j *format.Joiner, c *format.PageSummary) (ok bool, err error) {
	if s.size() < minSummarized {
		return false, nil
	}
	payload, err := joinIndexPage(&tx.indexes, format.TypePageSummary, s, j, format.SummaryLimit)
	if err == nil {
		err = c.Parse(payload)
	}
	return err == nil, err
}

// joinIndexPage reads the page, or the summary, that is stored under s in t.
func joinIndexPage(t *tree, want format.Type, s indexPageKey, j *format.Joiner, limit int) ([]byte, error) {
	h, payload, err := joinPieces(t, j, s.first, s.last, limit)
	if err != nil {
		return nil, err
	}
	if h.Type != want || h.Number != s.first || h.Seq != s.last {
		return nil, fmt.Errorf("index value does not match the key that it is stored under: it is a %s for positions %d to %d", h.Type, h.Number, h.Seq)
	}
	payload, _, err = format.Decode(nil, h.Codec, payload, h.Raw)
	return payload, err
}

// hashesOf returns the hashes of the attributes by which queries can filter the encoded event b,
// such as its name, phases and actor. kind is the event's kind. If b cannot be parsed, the result
// contains only the kind, and its Known field is false.
func hashesOf(kind uint32, b []byte) format.TermHashes {
	t, ok := record.PeekTerms(b)
	if !ok {
		return format.TermHashes{Kind: kind}
	}
	s := format.TermHashes{Known: true, Kind: kind, Name: format.HashTerm(t.Name), From: format.HashTerm(t.From), Origin: t.Origin, Actor: format.HashActor(t.Actor)}
	s.To = s.From
	if string(t.To) != string(t.From) {
		s.To = format.HashTerm(t.To)
	}
	return s
}
