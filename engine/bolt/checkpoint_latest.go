package bolt

import (
	"fmt"
	"maps"
	"runtime"
	"slices"

	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// take fills the engine's batch with the heads and snapshots that result from the groups.
func (p *checkpointParts) take(tx *txn, groups []memtable.Entry) error {
	b := &p.j.e.batch
	restart := func() {
		b.end()
		b.changes.groups = groups
	}
	var want map[string]string
	restart()
	if boltbridge.ReplayCheckpoints {
		if err := p.j.replay(tx, groups); err != nil {
			return err
		}
		want = b.describe()
		restart()
	}
	if !p.takeLatest(tx, groups[0].Payload) {
		restart()
		return p.j.replay(tx, groups)
	}
	if want != nil && !maps.Equal(want, b.describe()) {
		err := fmt.Errorf("%w: a checkpoint would store %v, but a replay of each step gives %v", errJournalDiffers, b.describe(), want)
		p.j.e.halt(err)
		return err
	}
	return nil
}

// takeLatest fills the engine's batch as a replay of the groups would, but reads only the writes
// that store snapshots, and the first and last write of each machine. The committer has checked the
// writes in between. Like Open after a crash, takeLatest checks that the groups continue from the
// buckets. It returns false if anything is unusual, and leaves that to a replay.
func (p *checkpointParts) takeLatest(tx *txn, firstGroup []byte) bool {
	var head format.GroupHeader
	if _, err := head.Cut(firstGroup); err != nil {
		return false
	}
	stored, err := storedCounters(tx)
	if err != nil || stored != (fileCounters{head.Number, head.Pos, head.Machines}) {
		return false
	}
	b := &p.j.e.batch
	w := &p.write
	b.begin(tx, stored)
	taken := 0
	for chain := range p.frozen.Chains() {
		if taken%(16*yieldEvery) == 0 { // A machine is less work than a group.
			runtime.Gosched()
		}
		m := b.ledger.machine(chain.Machine())
		if m.lost || m.rejection != nil {
			return false
		}
		if err := w.Parse(chain.First()); err != nil {
			return false
		}
		if err := stored.follows(w, &m.head); err != nil {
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
		b.ledger.skipTo(w, m)
		taken++
	}
	return true
}

// takeSnapshots adds the snapshots that a chain of m's writes stores or drops. It reports whether
// it could parse them.
func (p *checkpointParts) takeSnapshots(m *machineState, chain memtable.Chain) bool {
	p.refs = chain.AppendSnapshotWrites(p.refs[:0])
	c := &p.j.e.batch.changes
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
func (l *ledger) skipTo(w *format.StepWrite, m *machineState) {
	if !m.exists {
		l.counters.machines++
	}
	m.exists = true
	m.changed = true
	h := &m.head
	l.counters.pos += w.Seq - h.seq
	if h.number == 0 {
		l.counters.number++
	}
	h.kind = w.Kind
	h.schema = w.Schema
	h.number = w.Number
	h.seq = w.Seq
	h.pos = w.Pos
	h.token = [16]byte(w.Token)
	h.bytes = w.Head
	l.phases.set(h, w.Head)
}

// describe returns a comparable form of the batch's heads and snapshots by machine, and of its
// counters under the empty key.
func (b *batch) describe() map[string]string {
	sums := map[*machineState]uint32{}
	for _, s := range b.changes.snapshots {
		sums[s.m] = keySum(fmt.Append(nil, sums[s.m], s.number, s.seq, s.kind, s.schema, s.drop, keySum(s.bytes)))
	}
	all := map[string]string{"": fmt.Sprint(b.ledger.counters)}
	var part [headPartLen]byte
	for _, m := range b.ledger.touched {
		all[m.key] = fmt.Sprintf("%x %v %t %t %x", m.head.append(nil, nil, &part, nil), m.head.group(), m.exists, m.changed, sums[m])
	}
	return all
}
