package batch

import (
	"cmp"
	"math"
	"slices"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// A Checkpoint stores the events and new snapshots of a checkpoint, some machines at a time. It
// leaves everything else in its batch. A machine's events are looked up in the groups only when they
// are stored, so a checkpoint needs little memory beyond the groups themselves.
type Checkpoint struct {
	batch     *Batch
	frozen    memtable.Frozen                   // the groups
	last      uint64                            // the LSN of the latest group
	left      []*machineState                   // machines whose events and snapshots are not stored yet, by number
	snapshots []pendingSnapshot                 // the snapshots of those machines, in the same order
	part      struct{ machines, snapshots int } // how many of both StoreSome has just stored

	refs    []memtable.Write // one machine's writes, latest first
	write   format.StepWrite
	pending []pendingEvent // one machine's events
}

// NewCheckpoint returns a writer for the frozen groups, of which the buckets must contain
// nothing.
func NewCheckpoint(b *Batch, frozen memtable.Frozen) *Checkpoint {
	return &Checkpoint{batch: b, frozen: frozen}
}

// Begin adds the groups, whose entries are given, to the batch. tx may be a read transaction. An
// error means that the groups do not continue from the buckets.
func (p *Checkpoint) Begin(tx *buckets.Tx, entries []memtable.Entry) error {
	b := p.batch
	p.last = entries[len(entries)-1].LSN
	if err := p.take(tx, entries); err != nil {
		return err
	}
	for _, m := range b.Ledger.touched {
		m.before.Bytes = nil // only valid during the transaction
	}
	b.ContinueIn(nil)
	byNumber := func(a, b *machineState) int { return cmp.Compare(a.head.Number, b.head.Number) }
	p.left = slices.SortedFunc(slices.Values(b.Ledger.touched), byNumber)
	for _, s := range b.changes.snapshots {
		if s.hiddenUntilHead() {
			p.snapshots = append(p.snapshots, s)
		}
	}
	b.changes.snapshots = slices.DeleteFunc(b.changes.snapshots, func(s pendingSnapshot) bool { return s.hiddenUntilHead() })
	slices.SortStableFunc(p.snapshots, func(a, b pendingSnapshot) int { return cmp.Compare(a.number, b.number) })
	return nil
}

// MachinesLeft returns the number of machines that are still to be stored.
func (p *Checkpoint) MachinesLeft() int { return len(p.left) }

// Progress returns how far the checkpoint is with the machines that StoreSome has just stored.
func (p *Checkpoint) Progress() layout.Ahead {
	return layout.Ahead{LSN: p.last, Number: p.left[p.part.machines-1].head.Number}
}

// Advance moves past the machines that StoreSome has just stored.
func (p *Checkpoint) Advance() {
	p.left = p.left[p.part.machines:]
	p.snapshots = p.snapshots[p.part.snapshots:]
	p.batch.writer.End()
}

// StoreSome stores the events and snapshots of the next machines, until it reaches the given number
// of machines (most) or of bytes. Once tx is committed, the caller must call Advance.
func (p *Checkpoint) StoreSome(tx *buckets.Tx, most, bytes int) error {
	var machines, snapshots int
	b := p.batch
	b.writer.Tx = tx
	most = min(most, len(p.left))
	setFillFactors(tx, p.left[:most], math.MaxUint64)
	for ; machines < most && bytes > 0; machines++ {
		m := p.left[machines]
		if err := p.collectEvents(m); err != nil {
			return err
		}
		for i := range p.pending {
			bytes -= len(p.pending[i].entry.Bytes)
		}
		if err := b.blocks.storeMachine(p.pending); err != nil {
			return err
		}
		for snapshots < len(p.snapshots) && p.snapshots[snapshots].m == m {
			bytes -= len(p.snapshots[snapshots].bytes)
			snapshots++
		}
	}
	p.part.machines, p.part.snapshots = machines, snapshots
	return b.storeSnapshots(p.snapshots[:snapshots])
}

// collectEvents collects the events of machine m from the checkpoint's groups into p.pending,
// oldest first.
func (p *Checkpoint) collectEvents(m *machineState) error {
	p.refs = p.frozen.AppendWrites(p.refs[:0], m.key)
	p.pending = p.pending[:0]
	var w format.WriteEvents
	for _, ref := range slices.Backward(p.refs) {
		for w.Begin(ref.Bytes); w.Next(); {
			p.pending = append(p.pending, pendingEvent{m, w.Number, w.Kind, w.Schema, w.Entry})
		}
		if err := w.Err(); err != nil {
			return err
		}
	}
	return nil
}
