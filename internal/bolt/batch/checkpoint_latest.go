package batch

import (
	"fmt"
	"maps"
	"runtime"
	"slices"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// take fills the batch with the heads and snapshots that result from the groups.
func (p *Checkpoint) take(tx *buckets.Tx, groups []memtable.Entry) error {
	b := p.batch
	restart := func() {
		b.End()
		b.changes.index.Groups = groups
	}
	var want map[string]string
	restart()
	if boltbridge.ReplayCheckpoints {
		if err := b.ReplayAfterBuckets(tx, groups, layout.Ahead{}); err != nil {
			return err
		}
		want = b.describe()
		restart()
	}
	if !p.takeLatest(tx, groups[0].Payload) {
		restart()
		return b.ReplayAfterBuckets(tx, groups, layout.Ahead{})
	}
	if want != nil && !maps.Equal(want, b.describe()) {
		return fmt.Errorf("%w: a checkpoint would store %v, but a replay of each step gives %v", layout.ErrJournalDiffers, b.describe(), want)
	}
	return nil
}

// takeLatest fills the batch as a replay of the groups would, but reads only the writes
// that store snapshots, and the first and last write of each machine. The committer has checked the
// writes in between. Like Open after a crash, takeLatest checks that the groups continue from the
// buckets. It returns false if anything is unusual, and leaves that to a replay.
func (p *Checkpoint) takeLatest(tx *buckets.Tx, firstGroup []byte) bool {
	var head format.GroupHeader
	if _, err := head.Cut(firstGroup); err != nil {
		return false
	}
	stored, err := layout.ReadCounters(tx)
	if err != nil || stored != (layout.Counters{Number: head.Number, Pos: head.Pos, Machines: head.Machines}) {
		return false
	}
	b := p.batch
	w := &p.write
	b.Begin(tx, stored)
	taken := 0
	for chain := range p.frozen.Chains() {
		if taken%(16*layout.YieldEvery) == 0 { // A machine is less work than a group.
			runtime.Gosched()
		}
		m := b.Ledger.machine(chain.Machine())
		if m.lost || m.rejection != nil {
			return false
		}
		if err := w.Parse(chain.First()); err != nil {
			return false
		}
		if err := stored.Follows(w, &m.head); err != nil {
			return false
		}
		if !p.takeSnapshots(m, chain) {
			return false
		}
		if chain.Len() > 1 {
			if err := w.Parse(chain.Latest()); err != nil {
				return false
			}
		}
		b.Ledger.skipTo(w, m)
		taken++
	}
	return true
}

// takeSnapshots adds the snapshots that a chain of m's writes stores or drops. It reports whether
// it could parse them.
func (p *Checkpoint) takeSnapshots(m *machineState, chain memtable.Chain) bool {
	p.refs = chain.AppendSnapshotWrites(p.refs[:0])
	c := &p.batch.changes
	w := &p.write
	for _, ref := range slices.Backward(p.refs) {
		if w.Parse(ref.Bytes) != nil {
			return false
		}
		for _, seq := range w.Drop {
			c.snapshots = append(c.snapshots, pendingSnapshot{m: m, number: w.Number, seq: seq, drop: true})
		}
		for _, s := range w.Snaps {
			c.snapshots = append(c.snapshots, pendingSnapshot{m: m, number: w.Number, seq: s.Seq, kind: w.Kind, schema: w.Schema, bytes: s.Bytes})
		}
	}
	return true
}

// skipTo has the effect of calling apply for each journaled write of a machine, up to w.
func (l *Ledger) skipTo(w *format.StepWrite, m *machineState) {
	if !m.exists {
		l.Counters.Machines++
	}
	m.exists = true
	m.changed = true
	h := &m.head
	l.Counters.Pos += w.Seq - h.Seq
	if h.Number == 0 {
		l.Counters.Number++
	}
	h.Kind = w.Kind
	h.Schema = w.Schema
	h.Number = w.Number
	h.Seq = w.Seq
	h.Pos = w.Pos
	h.Token = [16]byte(w.Token)
	h.Bytes = w.Head
	l.phases.Set(h, w.Head)
}

// describe returns a comparable form of the batch's heads and snapshots by machine, and of its
// counters under the empty key.
func (b *Batch) describe() map[string]string {
	sums := map[*machineState]uint32{}
	for _, s := range b.changes.snapshots {
		sums[s.m] = buckets.KeySum(fmt.Append(nil, sums[s.m], s.number, s.seq, s.kind, s.schema, s.drop, buckets.KeySum(s.bytes)))
	}
	all := map[string]string{"": fmt.Sprint(b.Ledger.Counters)}
	var part [format.HeadPartLen]byte
	for _, m := range b.Ledger.touched {
		all[m.key] = fmt.Sprintf("%x %v %t %t %x", m.head.Append(nil, nil, &part, nil), m.head.Group(), m.exists, m.changed, sums[m])
	}
	return all
}
