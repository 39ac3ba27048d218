package salvage

import (
	"cmp"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// foundEvent is an event of a machine, with the kind and the schema version from its block's
// header.
type foundEvent struct {
	format.Entry
	kind   uint32
	schema uint64
}

// eachEvent calls fn for each event in m.events whose seq is greater than after. fn must not retain
// the event's bytes.
func (m *salvagedMachine) eachEvent(after uint64, fn func(e *foundEvent) error) error {
	for _, sp := range m.events {
		if sp.to <= after {
			continue
		}
		h, block, err := m.readBlock(sp.block)
		if err != nil {
			return err
		}
		for e, ok := block.Next(); ok; e, ok = block.Next() {
			if e.Seq < sp.from || e.Seq > sp.to || e.Seq <= after {
				continue
			}
			if e.Bytes, err = m.openEvent(e.Seq, e.Bytes); err != nil {
				return err
			}
			if err := fn(&foundEvent{e, h.Kind, h.Schema}); err != nil {
				return err
			}
		}
	}
	return nil
}

// readBlock reads and parses the block of events v, and also returns its header.
func (m *salvagedMachine) readBlock(v *foundVersion) (h format.Header, b format.Block, err error) {
	text, err := m.payload(v)
	if err == nil {
		b, err = format.ParseBlock(text, v.seq)
	}
	first, err2 := m.s.read(&v.pieces[0])
	if err := errors.Join(err, err2); err != nil {
		return h, b, err
	}
	return format.PeekHeader(first), b, nil
}

// finishHead verifies the events that were taken from pages that are not live, rebuilds the head if
// the latest one was lost, and determines which records are lost.
func (m *salvagedMachine) finishHead() error {
	m.sortSnapshots()
	m.findLost()
	filled := slices.ContainsFunc(m.events, func(sp eventSpan) bool { return !sp.block.live })
	hasHead := m.head.Number != 0
	contiguous := len(m.lost) == 0 && len(m.record.Gaps) == 0
	if filled && hasHead && contiguous {
		proven, err := m.digestMatches()
		if err != nil {
			return err
		}
		switch {
		case proven:
		case m.s.rootMayBeStale: // nothing confirms the head
			m.head = layout.Head{}
			m.record = record.Head{Base: m.record.Base}
			m.headLost = true
		default: // the other pages contain a write that was never acknowledged
			m.events = slices.DeleteFunc(m.events, func(sp eventSpan) bool { return !sp.block.live })
		}
	}
	n := len(m.events)
	eventAfterHead := n > 0 && m.events[n-1].to > m.head.Seq
	snapshotAfterHead := slices.ContainsFunc(m.snapshots, func(v foundVersion) bool { return v.live && v.seq > m.head.Seq })
	if eventAfterHead || snapshotAfterHead {
		m.headLost = true // a checkpoint had stored later events or snapshots, but not yet their head
	}
	if m.headLost {
		if err := m.rebuildHead(); err != nil {
			return err
		}
	}
	m.lost = nil
	m.findLost()
	return nil
}

// digestMatches recomputes the digest of the chosen events up to the head's seq, and reports
// whether it equals the digest in the head. It also returns true if the base snapshot, from which
// the digest starts, is lost.
func (m *salvagedMachine) digestMatches() (bool, error) {
	var chain record.Chain
	if base := m.record.Base; base > 0 {
		s, err := m.snapshotAt(base)
		if s == nil {
			return true, err // without the base, the digest cannot be verified
		}
		chain.Begin(s.Digest)
	}
	err := m.eachEvent(m.record.Base, func(e *foundEvent) error {
		if e.Seq <= m.head.Seq {
			chain.Next(e.Bytes)
		}
		return nil
	})
	return chain.At() == m.record.Digest, err
}

// snapshotAt returns the snapshot at seq, or nil if no intact one exists.
func (m *salvagedMachine) snapshotAt(seq uint64) (*record.Snapshot, error) {
	for i := range m.snapshots {
		if m.snapshots[i].seq != seq {
			continue
		}
		var s record.Snapshot
		text, err := m.payload(&m.snapshots[i])
		if err != nil {
			continue
		}
		if text, err = m.openSnapshot(text); err != nil {
			return nil, err
		}
		if s.Parse(text, m.owner) == nil {
			return &s, nil
		}
	}
	return nil, nil
}

// rebuildHead rebuilds the head. It starts from the latest head that was found, or from a later
// snapshot, and applies the records after it.
func (m *salvagedMachine) rebuildHead() error {
	m.headChanged = true
	last := uint64(0)
	for i := range m.snapshots {
		last = max(last, m.snapshots[i].seq)
	}
	s, err := m.snapshotAt(last)
	if err != nil {
		return err
	}
	headOlderOrMissing := m.head.Seq < last || m.head.Number == 0
	if s != nil && headOlderOrMissing {
		m.record = record.Head{
			Base:         m.record.Base,
			Gaps:         m.record.Gaps,
			Deleted:      s.Deleted,
			Version:      s.Version,
			Phase:        s.Phase,
			Created:      s.Created,
			Updated:      s.Updated,
			Snapshot:     s.Seq,
			SnapshotTime: s.Time,
			Bytes:        s.Bytes,
			Digest:       s.Digest,
			Revision:     s.Revision,
			RevisionName: s.RevisionName,
			Mark:         s.Mark,
			Life:         s.Life,
			Timing:       s.Timing,
		}
		if len(s.Delta) > 0 {
			m.record.Recorded = true
			m.record.RecordedShape = s.Shape
		}
		m.head.Seq = last
		first, err := m.s.read(&m.snapshots[0].pieces[0])
		if err != nil {
			return err
		}
		m.head.Kind = format.PeekHeader(first).Kind
		m.head.Schema = s.Version
		if len(m.events) == 0 { // the strategy keeps no events
			m.record.Base = last
		}
		err = m.eachEvent(max(last, 1)-1, func(e *foundEvent) error { // positions of events must not be reused
			if e.Seq == last {
				m.head.Pos = e.Pos
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	m.head.Number = m.number
	var chain record.Chain
	chain.Begin(m.record.Digest)
	var env record.Envelope
	err = m.eachEvent(m.head.Seq, func(e *foundEvent) error {
		if err := env.Parse(e.Bytes, nil); err != nil {
			return err
		}
		if m.record.Created == 0 {
			m.record.Created = env.Time
		}
		m.record.Follow(&env, len(e.Bytes))
		m.record.Digest = chain.Next(e.Bytes)
		m.record.State = record.StateSum{}
		m.record.StateSeq = 0
		m.head.Seq = e.Seq
		m.head.Pos = e.Pos
		m.head.Kind = e.kind
		m.head.Schema = e.schema
		return nil
	})
	m.head.Token = m.record.Digest
	return err
}

// chooseSnapshots selects the snapshots for the new file. It keeps the live ones, which are in
// pages that the latest transaction still refers to. Any other snapshot may have been removed
// deliberately, so it is kept only if it may be needed to rebuild the machine.
func (m *salvagedMachine) chooseSnapshots() error {
	var others []*foundVersion
	for i := range m.snapshots {
		v := &m.snapshots[i]
		superseded := i > 0 && m.snapshots[i-1].seq == v.seq
		switch {
		case v.seq > m.head.Seq || superseded:
		case v.live:
			m.keep = append(m.keep, v)
		default:
			others = append(others, v)
		}
	}
	const enough = 3 // snapshots to keep for a machine that has no live one
	noneLive := len(m.keep) == 0
	lastLost := m.lastLost()
	for i, v := range slices.Backward(others) {
		isBase := v.seq == m.record.Base
		replacesLive := noneLive && i+enough >= len(others)
		neededAfterLoss := lastLost > 0 && v.seq >= lastLost && !m.keepsSnapshotFrom(lastLost)
		if isBase || replacesLive || neededAfterLoss {
			m.keep = append(m.keep, v)
		}
	}
	slices.SortFunc(m.keep, func(a, b *foundVersion) int { return cmp.Compare(a.seq, b.seq) })
	return nil
}

// lastLost returns the seq of the machine's latest lost record, or 0 if none is lost.
func (m *salvagedMachine) lastLost() uint64 {
	if len(m.lost) == 0 {
		return 0
	}
	return m.lost[len(m.lost)-1].To
}

// keepsSnapshotFrom reports whether a snapshot at seq or later was chosen for the new file.
func (m *salvagedMachine) keepsSnapshotFrom(seq uint64) bool {
	return slices.ContainsFunc(m.keep, func(v *foundVersion) bool { return v.seq >= seq })
}

// sortSnapshots sorts the snapshots by seq, with the preferred version of each first.
func (m *salvagedMachine) sortSnapshots() {
	m.dropSnapshots()
	slices.SortStableFunc(m.snapshots, func(a, b foundVersion) int {
		return cmp.Or(
			cmp.Compare(a.seq, b.seq),
			cmp.Compare(rankOf(&b), rankOf(&a)), // live first
			b.compareWritten(&a.foundValue),     // last written first
		)
	})
}

// rankOf returns 1 for a live version and 0 for any other, for sorting.
func rankOf(v *foundVersion) int {
	if v.live {
		return 1
	}
	return 0
}

// dropSnapshots discards the snapshots that a write in the journal has removed.
func (m *salvagedMachine) dropSnapshots() {
	for i := range m.drops {
		d := &m.drops[i]
		if m.s.isLive(d) {
			m.snapshots = slices.DeleteFunc(m.snapshots, func(v foundVersion) bool { return v.seq == d.seq && v.compareWritten(d) < 0 })
		}
	}
}

// canRebuildLatest reports whether the machine's latest state can be rebuilt. That requires a
// starting point after which no record is lost: a snapshot, a record with a full state, or the
// beginning of the log.
func (m *salvagedMachine) canRebuildLatest() (bool, error) {
	lastLost := m.lastLost()
	hasEntireLog := lastLost == 0 && m.record.Base == 0
	if hasEntireLog || m.keepsSnapshotFrom(max(lastLost, m.record.Base)) {
		return true, nil
	}
	found := errors.New("found")
	var env record.Envelope
	err := m.eachEvent(lastLost, func(e *foundEvent) error {
		if env.Parse(e.Bytes, nil) == nil && env.Standalone() {
			return found
		}
		return nil
	})
	if errors.Is(err, found) {
		return true, nil
	}
	return false, err
}

// store writes the machine's chosen events and snapshots to the new file, queues its head, and adds
// the machine to the report.
func (m *salvagedMachine) store() error {
	s := m.s
	if m.head.Seq == 0 { // No record, head or later snapshot is left, so there is no machine to store.
		m.headLost = false
		m.keep = nil
		m.addToReport(false)
		return nil
	}
	latest, err := m.canRebuildLatest()
	if err != nil {
		return err
	}
	if len(m.lost) > 0 && latest { // treat the lost records as if a recovery had discarded them
		for _, l := range m.lost {
			m.record.Gaps = append(m.record.Gaps, record.Gap{From: l.From, To: l.To})
		}
		slices.SortFunc(m.record.Gaps, func(a, b record.Gap) int { return cmp.Compare(a.From, b.From) })
		m.headChanged = true
	}
	for i := range m.events {
		if err := m.putEvents(&m.events[i]); err != nil {
			return err
		}
	}
	for _, v := range m.keep {
		if err := m.putSnapshot(v); err != nil {
			return err
		}
	}
	if m.headChanged {
		m.head.Bytes = m.record.Append(nil, m.owner)
		if m.secret != nil {
			m.head.Bytes = m.secret.SealHead(m.owner, m.head.Bytes)
		}
	}
	m.addToReport(latest)
	return m.storeHead(m.head.Append(nil, m.key, new([format.HeadPartLen]byte), s.keyring.Sealer()))
}

// putEvents writes the events of a span to the new file. If the span covers only part of its block,
// it writes a new block with just those events.
func (m *salvagedMachine) putEvents(sp *eventSpan) error {
	s := m.s
	v := sp.block
	s.report.Records += int64(sp.to - sp.from + 1)
	if sp.from == v.seq && sp.to == v.last {
		return s.putVersion(inEvents, v, m.number, v.seq)
	}
	h, block, err := m.readBlock(v)
	if err != nil {
		return err
	}
	var entries []format.Entry
	for e, ok := block.Next(); ok; e, ok = block.Next() {
		if e.Seq >= sp.from && e.Seq <= sp.to {
			entries = append(entries, e)
		}
	}
	if len(entries) == 0 {
		return nil
	}
	h.Seq = sp.from
	return s.putPayload(inEvents, h, format.AppendBlock(nil, entries))
}

// putSnapshot writes a snapshot to the new file, without a dictionary. For a base snapshot, it also
// writes the second copy, in the bases bucket.
func (m *salvagedMachine) putSnapshot(v *foundVersion) error {
	s := m.s
	first, err := s.read(&v.pieces[0])
	if err != nil {
		return err
	}
	h := format.PeekHeader(first)
	var text []byte // at least its start
	if len(v.pieces) == 1 && h.Flags&format.FlagEncrypted == 0 && v.flags&isShared == 0 {
		text, err = format.Start(h.Codec, first[format.HeaderLen:], h.Raw, 2)
	} else {
		text, err = m.payload(v)
	}
	if err != nil {
		return err
	}
	put := func(of func(tx *buckets.Tx) *buckets.Tree) error {
		if v.flags&isShared != 0 {
			return s.putPayload(of, h, text)
		}
		return s.putVersion(of, v, m.number, v.seq)
	}
	if record.Pinned(text) {
		err = put(inBases)
	}
	return errors.Join(err, put(inSnapshots))
}
