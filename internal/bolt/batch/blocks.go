package batch

import (
	"cmp"
	"slices"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A blockWriter stores events in blocks. It makes blocks as large as possible, because a large
// block compresses well, and one value is faster to find and verify than many.
//
//  1. A block of several events is always a single value. Events that do not fit go into the next
//     block.
//  2. New events extend a machine's latest block as long as its value has at most growingBlock
//     bytes. Extending a block rewrites it, so this limit ensures that each event is written only a
//     few times, whether it is stored alone or in a checkpoint.
//  3. A block is not extended if it is corrupt or has a different kind or schema version.
type blockWriter struct {
	writer *layout.Writer

	full    int            // uncompressed size that recently filled a value; 0 = not known yet
	run     []pendingEvent // the events of one machine, by seq
	entries []format.Entry // entries of the block being built
	open    []byte         // the block that is being extended, decoded; entries point into it
	opened  []byte         // the same block, decrypted but not yet decoded, if it was encrypted

	order []int32         // indexes of events, grouped by machine
	busy  []*machineState // the machines that have events, by number
}

const (
	longestBlock  = 16 << 10 // bytes of events, before compression
	shortestBlock = 1 << 10  // the lowest value of blockWriter.full
)

var growingBlock = threshold.New("bolt.growingBlock", 4<<10, 64)

// nearlyFull is the size after compression from which putBlock does not try to add more events.
const nearlyFull = layout.BlockFill * 15 / 16

// end drops all references to the caller's data and to the transaction.
func (w *blockWriter) end() {
	clear(w.run[:cap(w.run)])
	clear(w.busy[:cap(w.busy)])
	clear(w.entries[:cap(w.entries)])
	w.entries = w.entries[:0]
	if cap(w.open) > layout.MaxKept {
		w.open = nil
		w.opened = nil
	}
}

// store puts events into blocks, machine by machine.
func (w *blockWriter) store(events []pendingEvent) error {
	w.groupByMachine(events)
	at := 0
	for _, m := range w.busy {
		w.run = w.run[:0]
		for _, i := range w.order[at : at+m.events] {
			w.run = append(w.run, events[i])
		}
		at += m.events
		if err := w.storeMachine(w.run); err != nil {
			return err
		}
	}
	return nil
}

// storeMachine puts the events of one machine into blocks. It may reorder run.
func (w *blockWriter) storeMachine(run []pendingEvent) error {
	bySeq := func(a, b pendingEvent) int { return cmp.Compare(a.entry.Seq, b.entry.Seq) }
	if !slices.IsSortedFunc(run, bySeq) { // some are restored events
		slices.SortFunc(run, bySeq)
	}
	for len(run) > 0 {
		n := 1
		for n < len(run) && run[n].follows(&run[n-1]) {
			n++
		}
		if err := w.storeRun(run[:n]); err != nil {
			return err
		}
		run = run[n:]
	}
	return nil
}

// groupByMachine sets w.busy to the machines that have events, sorted by number. It sets w.order to
// the indexes of their events, grouped by machine and in the order in which they were added. It
// skips the events of machines that have since been purged.
func (w *blockWriter) groupByMachine(events []pendingEvent) {
	w.busy = w.busy[:0]
	for i := range events {
		ev := &events[i]
		if ev.number != ev.m.head.Number {
			continue
		}
		ev.m.events++
		if ev.m.events == 1 {
			w.busy = append(w.busy, ev.m)
		}
	}
	slices.SortFunc(w.busy, func(a, b *machineState) int { return cmp.Compare(a.head.Number, b.head.Number) })
	all := 0
	for _, m := range w.busy {
		m.next = all
		all += m.events
	}
	w.order = slices.Grow(w.order[:0], all)[:all]
	for i := range events {
		if ev := &events[i]; ev.number == ev.m.head.Number {
			w.order[ev.m.next] = int32(i)
			ev.m.next++
		}
	}
}

// follows reports whether e may be stored right after the event before in the same block. The two
// must have the same machine, kind and schema version, consecutive seqs, and ascending positions.
// The positions may not be ascending if before is a restored event.
func (e *pendingEvent) follows(before *pendingEvent) bool {
	sameHeader := e.number == before.number && e.kind == before.kind && e.schema == before.schema
	return sameHeader && e.entry.Seq == before.entry.Seq+1 && e.entry.Pos > before.entry.Pos
}

// storeRun stores consecutive events of one machine, extending its latest block if possible.
func (w *blockWriter) storeRun(run []pendingEvent) error {
	w.entries = w.entries[:0]
	w.loadExtendableBlock(&run[0])
	for i := range run {
		w.entries = append(w.entries, run[i].entry)
	}
	for rest := w.entries; len(rest) > 0; {
		n, err := w.putBlock(&run[0], rest)
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// entriesWithin returns how many of the first entries take at most size bytes, but at least one.
func entriesWithin(entries []format.Entry, size int) int {
	for i := range entries {
		if size -= format.BlockSize(entries[i].Bytes); size < 0 {
			return max(i, 1)
		}
	}
	return len(entries)
}

// targetBlockSize returns the target size of a block before compression. It is an estimate, from
// recent blocks, of how many bytes compress to one full value.
func (w *blockWriter) targetBlockSize() int {
	if w.full == 0 {
		return longestBlock / 2
	}
	return w.full
}

// putBlock stores a block with as many of the entries as fit in one value, but at least one, and
// returns how many it stored. The block's machine number, kind and schema version are taken from
// the argument like.
func (w *blockWriter) putBlock(like *pendingEvent, entries []format.Entry) (n int, err error) {
	b := w.writer
	n = entriesWithin(entries, w.targetBlockSize())
	for first := true; ; first = false {
		b.Payload = format.AppendBlock(b.Payload[:0], entries[:n])
		h := format.Header{Type: format.TypeBlock, Kind: like.kind, Number: like.number, Seq: entries[0].Seq, Schema: like.schema}
		payload := b.Encode(&h, b.Payload)
		size := b.StoredLen(payload)
		if n > 1 && size > layout.BlockFill/4 { // a shorter block says little about the compression ratio
			fillsValue := len(b.Payload) * layout.BlockFill / size
			w.full = min(max(fillsValue, shortestBlock), longestBlock)
		}
		if first && size < nearlyFull { // Two full values fill a page, and shorter ones waste the rest.
			more := entriesWithin(entries, min(len(b.Payload)*layout.BlockFill/size, longestBlock))
			if more > n {
				n = more
				continue
			}
		}
		if n == 1 || format.Pieces(size) == 1 {
			return n, b.PutEncoded(&b.Tx.Events, h, payload)
		}
		mayFit := max(n*layout.BlockFill/size, 1)
		n = min(mayFit, n-1)
	}
}

// loadExtendableBlock looks for a stored block to which the given event can be appended. If there
// is one, it loads the block's entries into w.entries. The extended block is later stored under the
// same key.
func (w *blockWriter) loadExtendableBlock(first *pendingEvent) {
	m := first.m
	seq := first.entry.Seq
	if first.number != m.before.Number || m.trimBlocks || len(m.outdated) > 0 || seq != m.before.Seq+1 {
		return
	}
	b := w.writer
	b.Key = buckets.AppendValueAfter(b.Key[:0], first.number, seq)
	k, v := b.Tx.Events.Cursor().Before(b.Key)
	number, begin, piece, ok := buckets.SplitValueKey(k)
	if !ok || number != first.number || piece != 0 {
		return
	}
	h, payload, err := format.ParseSealed(v, growingBlock)
	if err == nil && h.Flags == format.FlagEncrypted {
		payload, w.opened, err = b.Tx.Keys.Open(w.opened, &h, payload)
	}
	if err != nil || h.Flags != 0 {
		return
	}
	matchesKey := h.Type == format.TypeBlock && h.Number == number && h.Seq == begin
	sameVersion := h.Kind == first.kind && h.Schema == first.schema
	if !matchesKey || !sameVersion {
		return
	}
	payload, w.open, err = format.Decode(w.open, h.Codec, payload, h.Raw)
	if err != nil {
		return
	}
	block, err := format.ParseBlock(payload, begin)
	if err != nil || block.Last+1 != seq {
		return
	}
	for e, ok := block.Next(); ok; e, ok = block.Next() {
		w.entries = append(w.entries, e)
	}
}
