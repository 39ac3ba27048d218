package batch

import (
	"cmp"
	"log/slog"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/bases"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/feedindex"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// A Batch collects the steps of one or more groups and stores them in the buckets in one
// transaction. The ledger accepts the steps one by one, checking each against the state left by the
// steps accepted before it. Everything is stored at the end, sorted by key, so that each page is
// modified only once.
type Batch struct {
	opt Options

	Ledger  Ledger
	changes changes
	writer  layout.Writer
	blocks  blockWriter
	index   *feedindex.Writer
	Sweep   feedindex.Sweep
	trimmed layout.BlockReader
	Record  *Record       // receives the steps that TakeAll accepts; nil if there is no subscriber
	Until   uint64        // replay stops before a step with a higher position; 0 = no limit
	ahead   layout.Ahead  // the part of the replayed entries that is already in the buckets
	Counts  layout.Counts // the counts of all heads after store; nil if store did not change them
}

// Options connect a batch or a group to its file.
type Options struct {
	Path          string // for the log
	Logger        *slog.Logger
	Keys          *format.Keyring
	NoCompression bool
	Bases         *bases.Spares
	Records       bool // a batch also encodes its steps as a journal record, for a subscriber
	// Full returns an error if the disk has no space for u, apart from the space that is reserved for
	// deletes.
	Full func(u memtable.Unstored) error
	// Unstored describes the data that is only in the journal.
	Unstored func() memtable.Unstored
}

// Init connects the parts of a new batch.
func (b *Batch) Init(o Options) {
	b.opt = o
	b.Ledger.opt = &b.opt
	b.writer.NoCompression = o.NoCompression
	b.blocks.writer = &b.writer
	b.index = feedindex.NewWriter(&b.writer)
	b.Sweep.Fits = func(bytes int64) bool {
		u := o.Unstored()
		u.Bytes += bytes
		return o.Full(u) == nil
	}
	if o.Records {
		b.Record = NewRecord(o.Keys, o.NoCompression)
	}
}

// DropBuffers releases the memory that the batch keeps for its next use.
func (b *Batch) DropBuffers() { b.index.DropBuffers() }

// Begin starts a batch in tx, continuing from the counters c.
func (b *Batch) Begin(tx *buckets.Tx, c layout.Counters) {
	b.Ledger.begin(c)
	b.ContinueIn(tx)
}

// ContinueIn moves the batch to another transaction.
func (b *Batch) ContinueIn(tx *buckets.Tx) { b.Ledger.tx, b.writer.Tx = tx, tx }

// End drops all references to the caller's data and to the transaction.
func (b *Batch) End() {
	b.Ledger.end()
	b.changes.end()
	b.writer.End()
	b.blocks.end()
	b.index.End()
	b.Record.end()
	b.trimmed = layout.BlockReader{}
	b.Counts = nil
	b.ahead = layout.Ahead{}
}

// take accepts a step, or rejects it with an error. A rejected step changes nothing.
func (b *Batch) take(s *engine.Step) error {
	if err := b.Ledger.take(s); err != nil {
		return err
	}
	for i := range s.Writes {
		if w := &s.Writes[i]; !w.Purge {
			b.changes.add(w, b.Ledger.owners[i])
		}
	}
	return nil
}

// TakeAll takes the steps of a group and fills in their results. It reports whether
// it accepted at least one step that has a write.
func (b *Batch) TakeAll(steps []engine.Step, out []engine.Result) (taken bool) {
	var u memtable.Unstored
	u.Add(steps)
	b.Ledger.full = b.opt.Full(u)
	b.Record.begin(&b.Ledger)
	for i := range steps {
		out[i].Err = b.take(&steps[i])
		if out[i].Err == nil {
			out[i].Pos = b.Ledger.positions(&steps[i])
			b.Record.add(&b.Ledger, &steps[i])
			taken = taken || len(steps[i].Writes) > 0
		}
	}
	return taken
}

// Store writes the changes of all accepted steps to the buckets.
func (b *Batch) Store() error {
	added, restores := b.Ledger.Counters.Pos-b.Ledger.from, len(b.changes.index.Restored) > 0
	if err := b.Sweep.RunIfDue(b.index, added, b.removedEvents(), restores); err != nil {
		return err
	}
	// Blocks to be trimmed are found before any event is changed: see planTrim.
	for _, m := range b.Ledger.touched {
		if err := b.planTrim(m); err != nil {
			return err
		}
		b.planReplacements(m)
	}
	for _, m := range b.Ledger.touched {
		if err := b.storeRemovals(m); err != nil {
			return err
		}
	}
	setFillFactors(b.writer.Tx, b.Ledger.touched, b.Ledger.Counters.Machines)
	if err := b.blocks.store(b.changes.events); err != nil {
		return err
	}
	for _, m := range b.Ledger.touched {
		if m.head.Number == 0 || m.head.Number != m.before.Number {
			continue
		}
		if err := b.opt.Bases.Repair(&b.writer, m.head.Number); err != nil {
			return err
		}
	}
	if err := b.storeSnapshots(b.changes.snapshots); err != nil {
		return err
	}
	if err := b.storeHeads(); err != nil {
		return err
	}
	if err := b.storeNumbers(); err != nil {
		return err
	}
	if err := b.index.Store(&b.changes.index, b.Ledger.from, b.Ledger.Counters.Pos); err != nil {
		return err
	}
	if err := b.storeCounts(); err != nil {
		return err
	}
	return b.writer.PutCounters(&b.Ledger.Counters)
}

// planTrim finds the stored blocks that contain events up to m.trimTo. If a block also contains
// later events, those are stored again. A corrupt block that might contain later events is kept,
// because its contents cannot be determined.
//
// planTrim must run before the transaction removes events, because bbolt's cursor cannot move
// backward over a leaf that the same transaction has emptied.
func (b *Batch) planTrim(m *machineState) error {
	if m.trimTo == 0 || m.before.Number == 0 || m.before.Number != m.head.Number {
		return nil
	}
	number := m.head.Number
	to := m.trimTo
	tx := b.writer.Tx
	cur := tx.Events.Cursor()
	k, _ := cur.Before(buckets.AppendValueAfter(b.writer.Key[:0], number, to))
	n, first, _, ok := buckets.SplitValueKey(k)
	if !ok || n != number {
		return nil
	}
	m.trimBlocks = true
	m.trimThrough = first
	m.head.Trims++
	k, v := cur.Seek(buckets.AppendValueAfter(b.writer.Key[:0], number, first))
	next, nextSeq, _, _ := buckets.SplitValueKey(k)
	trimsAll := m.before.Seq <= to
	nextBlockFollows := next == number && nextSeq == to+1
	if trimsAll || (nextBlockFollows && buckets.HeaderMatchesKey(k, v)) {
		return nil // the block ends at to
	}
	block, err := b.trimmed.ReadOwned(tx, number, first)
	switch {
	case err != nil && first == 0:
		m.trimBlocks = false
	case err != nil:
		m.trimThrough = first - 1
	case block.Last > to:
		b.storeAgain(m, &block)
	}
	return nil
}

// storeAgain preserves the later events of a block that a trim removes. It adds the block's events
// after m.trimTo to the batch, so that they are stored in a new block.
func (b *Batch) storeAgain(m *machineState, block *layout.StoredBlock) {
	for e, ok := block.Next(); ok; e, ok = block.Next() {
		if e.Seq > m.trimTo {
			b.changes.events = append(b.changes.events, pendingEvent{m, m.head.Number, block.Header.Kind, block.Header.Schema, e})
		}
	}
}

// storeRemovals removes the stored data of a purged machine, or the blocks that planTrim and
// planReplacements found.
func (b *Batch) storeRemovals(m *machineState) error {
	if m.before.Number != 0 && m.before.Number != m.head.Number {
		return b.writer.RemoveMachine(m.before.Number)
	}
	for _, first := range m.outdated {
		if _, err := b.writer.Remove(&b.writer.Tx.Events, m.head.Number, first, first); err != nil {
			return err
		}
	}
	if !m.trimBlocks {
		return nil
	}
	_, err := b.writer.Remove(&b.writer.Tx.Events, m.head.Number, 0, m.trimThrough)
	return err
}

// setFillFactors sets the fill factor for the pages that the transaction splits or merges. touched
// lists the machines that the transaction changes, and all is the total number of machines
// afterward.
func setFillFactors(tx *buckets.Tx, touched []*machineState, all uint64) {
	var born uint64
	var removed int
	for _, m := range touched {
		switch {
		case !m.stored:
			born++
		case m.trimBlocks || m.before.Number != m.head.Number:
			removed++
		}
	}
	fill := func(percent float64, trees ...*buckets.Tree) {
		for _, t := range trees {
			t.SetFill(percent)
		}
	}
	fill(buckets.FullPages, &tx.Numbers, &tx.Positions, &tx.Indexes)
	if 2*born >= uint64(len(touched)) { // otherwise, growing blocks would split full pages in half
		fill(buckets.FullPages, &tx.Events, &tx.Snapshots, &tx.Bases)
	}
	if 2*born >= all {
		fill(buckets.FullerPages, &tx.Machines)
	}
	if 2*removed > len(touched) { // with the default, removing half of the machines can leave every page half full and free none
		fill(buckets.FullPages, &tx.Events, &tx.Snapshots, &tx.Bases, &tx.Machines)
	}
}

// storeHeads stores the heads of changed machines in key order, and removes the heads of purged
// ones.
func (b *Batch) storeHeads() error {
	touched := b.Ledger.touched
	slices.SortFunc(touched, func(a, b *machineState) int { return strings.Compare(a.key, b.key) })
	for _, m := range touched {
		if !m.changed {
			continue
		}
		if !m.exists {
			if err := b.writer.RemoveHead(m.key); err != nil {
				return err
			}
			continue
		}
		if err := b.writer.PutHead(m.key, &m.head); err != nil {
			return err
		}
	}
	return nil
}

// storeNumbers stores the mapping from machine number to machine key for each new machine. It
// inserts the entries in order of number, because bbolt splits a page only when the transaction
// ends, and an insertion in the middle moves all later entries. Inserting 100,000 entries in order
// of machine key took 0.7 s for those moves.
func (b *Batch) storeNumbers() error {
	touched := b.Ledger.touched
	slices.SortFunc(touched, func(a, b *machineState) int { return cmp.Compare(a.head.Number, b.head.Number) })
	for _, m := range touched {
		if !m.changed || !m.exists || m.head.Number == m.before.Number {
			continue
		}
		if err := b.writer.PutNumber(m.head.Number, m.key); err != nil {
			return err
		}
	}
	return nil
}

// storeCounts updates the stored counts of heads.
func (b *Batch) storeCounts() error {
	change := b.Ledger.CountChanges()
	if len(change) == 0 {
		return nil
	}
	b.Counts = layout.LoadOrRecountHeads(b.writer.Tx, change, b.Ledger.Counters.Machines)
	return layout.PutCounts(b.writer.Tx, b.Counts)
}

// removedEvents estimates how many events the batch trims or purges. It must be called before the
// batch stores anything.
func (b *Batch) removedEvents() (n uint64) {
	upTo := func(m *machineState, seq uint64) uint64 {
		first := m.before.Seq + 1
		k, _ := b.writer.Tx.Events.Cursor().Seek(buckets.AppendValueKey(nil, m.before.Number, 0))
		if number, stored, _, ok := buckets.SplitValueKey(k); ok && number == m.before.Number {
			first = stored
		}
		return seq + 1 - min(first, seq+1)
	}
	for _, m := range b.Ledger.touched {
		switch {
		case m.before.Number != 0 && m.before.Number != m.head.Number:
			n += upTo(m, m.before.Seq)
		case m.trimTo > 0:
			n += upTo(m, m.trimTo)
		}
	}
	for i := range b.changes.events {
		if ev := &b.changes.events[i]; ev.number != ev.m.head.Number { // purged before it was stored
			n++
		}
	}
	return n
}
