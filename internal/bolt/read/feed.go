package read

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/feedindex"
	"github.com/liap-tui/savepoint/internal/bolt/filter"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A positionCursor reads records in ascending or descending position order, for Feed and Query. It
// reads one batch of records at a time, called a feed page. A feed page is either copied from the
// buckets in one short transaction or taken from the memtable, and is delivered outside the
// transaction. Each feed page reflects a single point in time.
//
// Like every reader, the cursor takes the memtable's groups before it starts its transaction (R10).
// If a checkpoint stores a group in between, the cursor finds that group in the buckets. It uses
// the memtable's groups only for positions after the last one in the buckets.
type positionCursor struct {
	reader *Reader
	latest bool
	at     uint64         // all positions up to this one have been read; if latest is set, all from this one on
	end    uint64         // the last position wanted, in the cursor's direction
	filter *filter.Filter // nil = all records
	done   bool
	left   int // number of records that may still be delivered

	index indexWindow
	page  feedPage

	joiner format.Joiner
	blocks layout.BlockReader
	write  format.StepWrite
}

// indexWindow holds the index entries around the cursor's position. They normally come from one
// index page. If that page is missing or corrupt, they are rebuilt from the stored events (see
// collectIndex).
type indexWindow struct {
	covers   feedindex.PageKey // the range of positions; last is 0 before the first page
	entries  []format.IndexEntry
	machines map[uint64]string // keys by machine number, for collected entries
	collect  bool              // the entries for covers have to be collected
	summary  format.PageSummary
}

// feedPage is the batch of records that a positionCursor delivers next.
type feedPage struct {
	limit   int // maximum number of records
	records []feedRecord
	buf     []byte // events copied from the buckets
	order   []int  // indexes of records, by machine number and seq

	block []format.Entry // for a feedBlockReader
}

// feedRecord is one record in a feedPage: its index entry, and either its event or an error.
type feedRecord struct {
	entry    format.IndexEntry
	machine  string
	from, to int    // the event's range in the page's buf
	bytes    []byte // the event, if it is in the journal
	err      error
	gone     bool // its machine was purged
}

// newFeed returns a cursor that reads up to limit records after a position. A limit of 0 means no
// limit.
func newFeed(reader *Reader, after uint64, limit int) *positionCursor {
	pc := newCursor(reader, maxFeedPage, limit)
	pc.at, pc.end = after, engine.All
	return pc
}

// cursors holds the memory of finished cursors. A caller that reads in small pages would otherwise
// allocate many times as much for the index as for its records.
var cursors = sync.Pool{New: func() any { return new(positionCursor) }}

// newCursor returns a cursor without a range, which reads up to limit records. Its first page has up
// to first records.
func newCursor(reader *Reader, first, limit int) *positionCursor {
	pc := cursors.Get().(*positionCursor)
	pc.reader = reader
	pc.left = resultsAllowed(limit)
	pc.page.limit = min(first, pc.left)
	return pc
}

// release ends the use of pc, and of the records that it has delivered.
func (pc *positionCursor) release() {
	p := &pc.page
	if cap(p.buf) > layout.MaxKept || cap(p.records) > 4*maxFeedPage { // Each later poll would keep and clear it.
		return
	}
	clear(p.records[:cap(p.records)])
	clear(p.block[:cap(p.block)])
	*pc = positionCursor{
		index: indexWindow{entries: pc.index.entries[:0]},
		page:  feedPage{records: p.records[:0], buf: p.buf[:0], order: p.order[:0], block: p.block[:0]},
	}
	cursors.Put(pc)
}

// newQuery returns a cursor that reads the records that q may match.
func newQuery(reader *Reader, q engine.Query) *positionCursor {
	t := newCursor(reader, firstQueryPage, q.Limit)
	t.latest, t.filter = q.Newest, filter.New(q)
	before := q.Before
	if before == 0 {
		before = engine.All
	}
	t.at, t.end = q.After, before-1
	if q.Newest {
		t.at, t.end = before, q.After+1
	}
	return t
}

// maxFeedPage is the maximum number of records in a page.
var maxFeedPage = threshold.New("bolt.maxFeedPage", 512, 1)

// firstQueryPage is the maximum number of records in a query's first page. It is small because most
// callers stop early. The limit doubles with each page.
var firstQueryPage = threshold.New("bolt.firstQueryPage", 32, 1)

// resultsAllowed converts a caller's limit to the number of results that may be delivered. A limit
// of 0 or less means no limit, and becomes math.MaxInt.
func resultsAllowed(limit int) int {
	if limit <= 0 {
		return math.MaxInt
	}
	return limit
}

// feed implements [Reader.Feed].
func (pc *positionCursor) feed(ctx context.Context, fn func(engine.Record) error) (uint64, error) {
	defer pc.release()
	after := pc.at
	for !pc.done {
		if err := pc.next(ctx); err != nil {
			return after, err
		}
		for i := range pc.page.records {
			if err := ctx.Err(); err != nil {
				return after, err
			}
			r, ok := pc.page.record(i)
			if !ok {
				continue
			}
			err := fn(r)
			stop := errors.Is(err, engine.Stop)
			if err != nil && !stop {
				return after, err
			}
			after = r.Pos
			pc.left--
			if stop || pc.left == 0 {
				return after, nil
			}
		}
		after = max(after, pc.at)
	}
	return after, nil
}

// query implements [Reader.Query].
func (pc *positionCursor) query(ctx context.Context, fn func(engine.Record) error) error {
	defer pc.release()
	for !pc.done {
		if err := pc.next(ctx); err != nil {
			return err
		}
		for i := range pc.page.records {
			if err := ctx.Err(); err != nil {
				return err
			}
			r, ok := pc.page.record(i)
			if !ok || errors.Is(r.Err, engine.ErrTrimmed) {
				continue
			}
			if err := fn(r); errors.Is(err, engine.Stop) {
				return nil
			} else if err != nil {
				return err
			}
			pc.left--
			if pc.left == 0 {
				return nil
			}
		}
		pc.page.limit = min(2*pc.page.limit, maxFeedPage)
	}
	return nil
}

// record returns record i; ok is false if its machine was purged.
func (p *feedPage) record(i int) (r engine.Record, ok bool) {
	f := &p.records[i]
	r = engine.Record{Machine: f.machine, Seq: f.entry.Seq, Pos: f.entry.Pos, Bytes: f.bytes, Err: f.err}
	if r.Bytes == nil && r.Err == nil {
		r.Bytes = p.buf[f.from:f.to:f.to]
	}
	return r, !f.gone
}

// next replaces pc.page with the next batch of records. The batch may be empty even though more
// records follow; pc.done reports the end.
func (pc *positionCursor) next(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	pc.page.records = pc.page.records[:0]
	pc.page.buf = pc.page.buf[:0]
	if pc.index.collect {
		if err := pc.collectIndex(ctx); err != nil {
			return err
		}
	}
	var groups []memtable.Entry
	if pc.latest {
		groups = pc.reader.Memtable.EntriesBefore(pc.at, entriesPerRound)
	} else {
		groups = pc.reader.Memtable.EntriesAfter(pc.at, entriesPerRound)
	}
	var inJournal bool
	var last uint64
	err := pc.reader.View(func(tx *buckets.Tx) (err error) {
		if last, err = pc.lastInBuckets(tx, groups); err != nil {
			return err
		}
		inJournal = pc.isPast(last)
		if inJournal {
			return nil
		}
		return pc.fromBuckets(tx, last)
	})
	if err != nil || !inJournal {
		return err
	}
	return pc.fromMemtable(groups, last)
}

// collectIndex fills pc.index by reading the stored events, because the index page is missing or
// corrupt. One call collects only a limited number of entries, so it starts at the first position
// that the cursor has not read yet.
func (pc *positionCursor) collectIndex(ctx context.Context) error {
	within := pc.index.covers
	if pc.latest {
		within.Last = pc.at - 1
	} else {
		within.First = pc.at + 1
	}
	found, err := pc.reader.RebuildIndex(ctx, within, pc.latest)
	if err != nil {
		return err
	}
	pc.index.covers = found.Within
	pc.index.entries = found.Entries
	pc.index.machines = found.Machines
	pc.index.collect = false
	return nil
}

// lastInBuckets returns the last position stored in the buckets.
func (pc *positionCursor) lastInBuckets(tx *buckets.Tx, groups []memtable.Entry) (uint64, error) {
	c, err := layout.ReadCounters(tx)
	switch {
	case err == nil:
		return c.Pos, nil
	case !pc.reader.ReadOnly:
		return 0, err
	case len(groups) == 0: // the counters are corrupt in the file and were rebuilt in memory
		return pc.reader.LastAtOpen, nil
	}
	var head format.GroupHeader
	_, err = head.Cut(groups[0].Payload)
	return head.Pos, err
}

// isPast reports whether the cursor's next position is greater than last, the last position in the
// buckets. If so, the next record can only be in the journal.
func (pc *positionCursor) isPast(last uint64) bool {
	if pc.latest {
		return pc.at-1 > last
	}
	return pc.at >= last
}

// isRead reports whether pos has already been read.
func (pc *positionCursor) isRead(pos uint64) bool {
	if pc.latest {
		return pos >= pc.at
	}
	return pos <= pc.at
}

// isBeyondEnd reports whether pos is past the end of the wanted range, in the cursor's direction.
func (pc *positionCursor) isBeyondEnd(pos uint64) bool {
	if pc.latest {
		return pos < pc.end || pos == 0
	}
	return pos > pc.end
}

// fromBuckets fills pc.page with records from the buckets. last is the last position in the buckets.
func (pc *positionCursor) fromBuckets(tx *buckets.Tx, last uint64) error {
	for work := 0; work < pagesPerRound; work++ {
		pos := pc.at + 1
		if pc.latest {
			pos = pc.at - 1
		}
		if pc.isBeyondEnd(pos) {
			pc.done = true
			return nil
		}
		if !pc.index.has(pos) {
			pc.readIndex(tx, pos, last)
			if pc.index.collect {
				return nil
			}
			if len(pc.index.entries) > 0 {
				work += readingCosts
			}
		}
		at := pc.at
		pc.selectEntries()
		if len(pc.page.records) > 0 {
			if err := pc.load(tx); err != nil {
				pc.reader.Logger.Warn("the feed's index of machine IDs is corrupt; reading the IDs from the machines' heads instead, which is slower; no records are lost, because the index only refers to them", "file", pc.reader.Path, "error", err)
				pc.page.records = pc.page.records[:0]
				pc.at = at
				pc.index.collect = true
			}
			return nil
		}
		if pc.isPast(last) {
			return nil
		}
	}
	return nil
}

// These values limit the work of one transaction that finds no matching records. The transaction
// has a budget of pagesPerRound units. Skipping an index page costs one unit, and reading one costs
// readingCosts additional units.
const readingCosts = 15

var pagesPerRound = threshold.New("bolt.pagesPerRound", 256, 1)

func (w *indexWindow) has(pos uint64) bool {
	return w.covers.Last > 0 && w.covers.First <= pos && pos <= w.covers.Last
}

// readIndex loads the index page that covers pos into pc.index. It loads no entries if the page
// summary shows that none can match. If the page is missing or corrupt, it sets pc.index.collect, so
// that the entries are rebuilt from the events.
func (pc *positionCursor) readIndex(tx *buckets.Tx, pos, last uint64) {
	w := &pc.index
	var there bool
	w.covers, there = feedindex.PageAt(tx, pos, last)
	w.entries = w.entries[:0]
	w.machines = nil
	if !there {
		w.collect = true
		return
	}
	if pc.filter != nil {
		ok, err := feedindex.ReadSummary(tx, w.covers, &pc.joiner, &w.summary)
		if ok && !pc.filter.MatchesSummary(&w.summary) {
			return
		}
		if err != nil {
			pc.reader.Logger.Debug("page summary is missing or corrupt; reading the index page instead", "file", pc.reader.Path, "error", err)
		}
	}
	var err error
	if w.entries, err = feedindex.ReadPage(tx, w.covers, &pc.joiner, w.entries); err != nil {
		pc.reader.Logger.Warn("an index page is corrupt; reading the order of records from the events instead, which slows the feed and queries; no records are lost, because the index only refers to them", "file", pc.reader.Path, "error", err)
		w.collect = true
	}
}

// selectEntries adds the next entries of pc.index that match the query to pc.page, and advances
// pc.at past them. It does not read their events.
func (pc *positionCursor) selectEntries() {
	entries := pc.index.entries
	page := &pc.page
	at := pc.index.covers.Last
	if pc.latest {
		at = pc.index.covers.First
	}
	for i := range entries {
		p := &entries[i]
		if pc.latest {
			p = &entries[len(entries)-1-i]
		}
		if pc.isRead(p.Pos) {
			continue
		}
		if pc.isBeyondEnd(p.Pos) {
			break
		}
		if pc.filter != nil && !pc.filter.MatchesEntry(p) {
			continue
		}
		if len(page.records) == page.limit {
			at = page.lastPos()
			break
		}
		page.records = append(page.records, feedRecord{entry: *p})
	}
	pc.at = at
}

func (p *feedPage) lastPos() uint64 { return p.records[len(p.records)-1].entry.Pos }

// load reads the events for the records in pc.page. If they are too large for one transaction, it
// drops the second half of the records, moves the cursor back accordingly, and tries again.
func (pc *positionCursor) load(tx *buckets.Tx) error {
	page := &pc.page
	for {
		fits, err := pc.loadAll(tx)
		if err != nil || fits {
			return err
		}
		page.limit = max(1, len(page.records)/2)
		page.records = page.records[:page.limit]
		pc.at = page.lastPos()
	}
}

// loadAll copies the events for the records in pc.page, in the order in which they are stored. fits
// is false if there are several events and their total size reaches Reader.ReadBytes.
func (pc *positionCursor) loadAll(tx *buckets.Tx) (fits bool, err error) {
	page := &pc.page
	page.sort()
	page.buf = page.buf[:0]
	var number uint64
	var machine string
	r := feedBlockReader{t: pc, tx: tx, entries: page.block[:0]}
	defer func() { page.block = r.entries }()
	for _, i := range page.order {
		f := &page.records[i]
		if f.entry.Number != number {
			number = f.entry.Number
			if machine, err = pc.machineOf(tx, number); err != nil {
				return false, err
			}
		}
		*f = feedRecord{entry: f.entry, machine: machine, gone: machine == ""}
		if f.gone {
			continue
		}
		r.read(f)
		if len(page.buf) >= pc.reader.ReadBytes && len(page.records) > 1 {
			return false, nil
		}
	}
	return true, nil
}

// sort fills p.order with the indexes of p.records, sorted by machine number and seq. The events
// are stored in that order.
func (p *feedPage) sort() {
	p.order = p.order[:0]
	for i := range p.records {
		p.order = append(p.order, i)
	}
	slices.SortFunc(p.order, func(a, b int) int {
		x, y := &p.records[a].entry, &p.records[b].entry
		return cmp.Or(cmp.Compare(x.Number, y.Number), cmp.Compare(x.Seq, y.Seq))
	})
}

// machineOf returns the key for a machine number, or "" if the machine was purged.
func (pc *positionCursor) machineOf(tx *buckets.Tx, number uint64) (string, error) {
	if pc.index.machines != nil {
		return pc.index.machines[number], nil
	}
	return layout.MachineOf(tx, number)
}

// A feedBlockReader copies events from their blocks into a feed page. Events must be requested in
// order of machine number and seq, so that each block is read only once.
type feedBlockReader struct {
	t       *positionCursor
	tx      *buckets.Tx
	number  uint64
	first   uint64
	entries []format.Entry
	err     error // the error from reading the block
}

// read copies the event of f into the page, or sets f.err.
func (r *feedBlockReader) read(f *feedRecord) {
	number, seq := f.entry.Number, f.entry.Seq
	n := len(r.entries)
	inCurrentBlock := r.number == number && n > 0 && seq <= r.entries[n-1].Seq
	if !inCurrentBlock {
		if !r.loadBlock(number, seq) {
			r.explainMissing(f, false)
			return
		}
	}
	if r.err != nil {
		f.err = &engine.Damage{Machine: f.machine, Part: "event", Seq: seq, Why: r.err}
		return
	}
	i, ok := slices.BinarySearchFunc(r.entries, seq, func(e format.Entry, seq uint64) int { return cmp.Compare(e.Seq, seq) })
	if !ok || r.entries[i].Pos != f.entry.Pos {
		r.explainMissing(f, true)
		return
	}
	page := &r.t.page
	f.from = len(page.buf)
	page.buf = append(page.buf, r.entries[i].Bytes...)
	f.to = len(page.buf)
}

// loadBlock loads the block that would contain the given machine's event at seq: the last block
// that starts at or before seq. It returns false if there is no such block.
func (r *feedBlockReader) loadBlock(number, seq uint64) bool {
	k, _ := r.tx.Events.Cursor().Before(buckets.AppendValueAfter(nil, number, seq))
	n, first, _, ok := buckets.SplitValueKey(k)
	if !ok || n != number {
		return false
	}
	if r.number == number && r.first == first && r.err == nil {
		return true
	}
	r.number = number
	r.first = first
	r.entries = r.entries[:0]
	r.err = nil
	var b layout.StoredBlock
	b, r.err = r.t.blocks.Read(r.tx, number, first)
	if r.err == nil {
		for e, ok := b.Next(); ok; e, ok = b.Next() {
			r.entries = append(r.entries, e)
		}
	}
	return true
}

// explainMissing handles an index entry whose event is not stored, and notes the cause in f.
// earlier reports whether earlier events of the machine are stored.
//
// If the machine's head has a different machine number than the index entry, the machine was purged
// after the record was written, and its key was then used again. If the machine has never been
// trimmed and has earlier events, the event is lost, which is reported as corruption. In all other
// cases, including a head that cannot be read, the event counts as trimmed.
func (r *feedBlockReader) explainMissing(f *feedRecord, earlier bool) {
	f.err = engine.ErrTrimmed
	h, err := layout.ParseHead(r.tx.Machines.Get([]byte(f.machine)), []byte(f.machine))
	switch {
	case err != nil:
	case h.Number != f.entry.Number:
		f.gone = true
	case earlier && h.Trims == 0:
		f.err = &engine.Damage{Machine: f.machine, Part: "event", Seq: f.entry.Seq, Why: errors.New("it is missing")}
	}
}

// entriesPerRound is the maximum number of journal groups in one page.
var entriesPerRound = threshold.New("bolt.entriesPerRound", 64, 1)

// fromMemtable fills pc.page from groups, which come from the memtable and are sorted oldest first.
// last is the last position in the buckets. If groups is empty, a descending cursor continues in
// the buckets, and an ascending cursor has reached its end.
func (pc *positionCursor) fromMemtable(groups []memtable.Entry, last uint64) error {
	before := pc.at
	lowest := last
	for i, g := range groups {
		var head format.GroupHeader
		_, err := head.Cut(g.Payload)
		if i == 0 {
			lowest = head.Pos
		}
		if err == nil {
			err = format.EachEncodedWrite(g.Payload, pc.addMemtableWrite)
		}
		if err != nil {
			return fmt.Errorf("%w: journal record %d: %w", engine.ErrCorrupt, g.LSN, err)
		}
	}
	if pc.latest {
		pc.at = lowest + 1
		slices.Reverse(pc.page.records)
		return nil
	}
	pc.done = pc.at == before // the groups may contain nothing new
	return nil
}

// addMemtableWrite parses b, an encoded write from the memtable, and adds its unread events that
// match the query to pc.page.
func (pc *positionCursor) addMemtableWrite(b []byte) error {
	if !pc.latest && len(pc.page.records) >= pc.left { // The caller's limit is reached.
		return nil
	}
	if err := pc.write.Parse(b); err != nil {
		return err
	}
	w := &pc.write
	machine := ""
	for i := range w.Events {
		back := uint64(len(w.Events) - 1 - i)
		p := format.IndexEntry{Pos: w.Pos - back, Number: w.Number, Seq: w.Seq - back, Time: w.Events[i].Time}
		if pc.isRead(p.Pos) || pc.isBeyondEnd(p.Pos) {
			continue
		}
		if pc.filter != nil && !pc.filter.MatchesEvent(w.Kind, p.Time, w.Events[i].Bytes) {
			continue
		}
		if machine == "" {
			machine = string(w.Machine)
		}
		pc.page.records = append(pc.page.records, feedRecord{entry: p, machine: machine, bytes: w.Events[i].Bytes})
	}
	if !pc.latest {
		pc.at = max(pc.at, w.Pos)
	}
	return nil
}
