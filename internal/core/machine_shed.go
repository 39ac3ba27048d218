package core

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// A game with a fixed tick is always live, and needs its encoded state only if a tick is refused
// after Apply. So it sheds that state, and the records after it, as soon as the engine has them.

// maxShed is the most records after the latest snapshot with which a machine sheds, and so bounds
// the work of readShed.
const maxShed = 2 * ticksPerSnapshot

// canShed reports whether what is durable can be read back at any time. A server that stalls writes
// does not answer reads either, and another process may purge or rewrite a log.
func (db *DB) canShed() bool {
	_, remote := contract.As[engine.Server](db.Engine)
	return !remote && !db.Options.Shared
}

// shed drops what is durable of the encoded state of a machine whose tick has just been published.
// A machine that has needed those bytes keeps them, and so do those whose watchers read the tail.
func (m *Machine) shed() {
	k, e, durable := m.Kind, &m.encoded, m.durable.Load()
	// The first write after a load stores whatever a replay from the engine could not reproduce.
	stored := durable > m.LoadedAt && durable >= e.seq && m.Seq-m.Head.Snapshot <= maxShed
	needed := m.keepsEncoded || k.readState == nil || k.viewed.Load() > 0
	if stored && !needed && k.ReplaysApply() && !k.bytesAreTruth() {
		e.shedUpTo(durable)
	}
}

// shedUpTo drops the state, and the records up to seq.
func (e *encodedState) shedUpTo(seq uint64) {
	e.shed.state += len(e.state)
	e.state = nil
	n := int(seq - e.tailAfter())
	e.shed.records += n
	e.shed.bytes += e.tail.drop(n)
}

// drop removes the first n records, and returns their size.
func (t *Tail) drop(n int) int {
	if n == 0 {
		return 0
	}
	size := t.ends[n-1]
	t.bytes = slices.Delete(t.bytes, 0, int(size))
	t.ends = slices.Delete(t.ends, 0, n)
	for i := range t.ends {
		t.ends[i] -= size
	}
	if cap(t.bytes) > 8*max(len(t.bytes), int(size), firstBytes) { // It has grown during a stall.
		*t = t.clone()
	}
	return int(size)
}

// readShed reads what the machine has shed from the engine. It does not wait for queued writes, so
// a game continues while the disk is stalled.
func (m *Machine) readShed() error {
	e := &m.encoded
	if e.shed.state == 0 {
		return nil
	}
	e.shedUpTo(m.durable.Load()) // A compaction may have removed the earlier records.
	r, err := m.Kind.readState(context.Background(), m.Kind.At(m.ID).After(e.tailAfter()))
	if err != nil {
		return err
	}
	for i := range e.tail.Len() {
		r.tail.add(e.tail.Record(i))
	}
	*e = encodedState{state: r.enc, seq: r.encSeq, tail: r.tail}
	m.keepsEncoded = true
	return nil
}
