package savepoint

import (
	"math/bits"
	"time"

	"github.com/liap-tui/savepoint/internal/record"
)

// Digests, snapshots, size checks and sampled comparisons each encode the full state. For a small
// state they happen at fixed intervals. For a large one the intervals grow with its size, so that
// the cost per event stays the same, and shrink again if the records would be slow to replay.

const (
	smallState     = 16 << 10 // the encoded size up to which the intervals are fixed
	bytesPerRecord = 64       // each record pays for encoding this much of a large state
	bytesPerWeight = 4 << 10  // see weightOf

	// replayBudget is how long the records after a snapshot may take to replay, for each MiB of
	// the state but at least once. That is roughly what a snapshot costs.
	replayBudget  = 25 * time.Millisecond
	replayPerByte = 10 * time.Nanosecond // to read, check and decode a record
	maxBudgets    = 2                    // the largest factor by which a slow host raises the budget
	minRecords    = 4                    // between two snapshots, however slow Apply is
)

// digestInterval returns the number of records between the digests of a state of an encoded size.
// It is a power of two, so the multiples of a longer interval are multiples of all shorter ones.
func digestInterval(size int) uint64 {
	if size <= smallState {
		return sumEvery
	}
	return 1 << bits.Len(uint(size-1)/bytesPerRecord)
}

// weightOf returns the factor by which sampled comparisons are rarer for a state of an encoded
// size.
func weightOf(size int) uint32 {
	if size <= smallState {
		return 1
	}
	return uint32(size / bytesPerWeight)
}

// stateSize returns the size of the state when it was last encoded.
func (d *draft) stateSize() int {
	if d.state.encodedUpTo > 0 {
		return len(d.state.encoded)
	}
	return len(d.m.encoded.state)
}

// spacing is what a machine with a large state remembers between encodings.
type spacing struct {
	sinceSnapshot, sinceEncoded replayCost
	measureAt                   uint64 // the seq from which the size must be checked again

	encodeTook, digestTook time.Duration // the last time that the state was encoded, and digested
}

// encodeLive encodes the live state, and records how long that takes for a large one.
func (m *machine) encodeLive() ([]byte, error) {
	if m.spaced != nil {
		defer timeInto(&m.spaced.encodeTook, time.Now())
	}
	return m.kind.encode(m.kind.value(m.live))
}

// digest is like sumState, and records how long it takes for a large state.
func (d *draft) digest(enc []byte) (record.StateSum, error) {
	if d.m.spaced != nil {
		defer timeInto(&d.m.spaced.digestTook, time.Now())
	}
	return sumState(d.m.kind, enc)
}

func timeInto(took *time.Duration, start time.Time) { *took = time.Since(start) }

// budget returns how long the records after a state of an encoded size may take to replay. An
// overloaded host makes Apply seem slow, and more snapshots would add to the load. Encoding is slow
// there too, so the budget is at least what the last snapshot took.
func (s *spacing) budget(size int) time.Duration {
	usual := replayBudget * time.Duration(max(1, size>>20))
	return min(max(usual, s.encodeTook+s.digestTook), maxBudgets*usual)
}

// spacing returns the machine's spacing, which it creates on first use.
func (m *machine) spacing() *spacing {
	if m.spaced == nil {
		m.spaced = new(spacing)
	}
	return m.spaced
}

// A replayCost estimates how long the records after a seq take to replay, from how long they took
// when they were written.
type replayCost struct {
	after   uint64
	apply   time.Duration // in Apply
	library time.Duration // in reading, decoding full states and normalizing
}

// since returns c for the records after seq. It starts from zero if it counted from another record.
func (c *replayCost) since(seq uint64) *replayCost {
	if c.after != seq {
		*c = replayCost{after: seq}
	}
	return c
}

// exceeds returns a snapshot reason if n records of this cost exceed a budget, or "". Only Apply
// can make the interval shorter than for a small state.
func (c *replayCost) exceeds(n uint64, budget time.Duration) string {
	total := c.apply+c.library >= budget && n >= uint64(defaultSnapshotPolicy.Events)
	switch {
	case c.apply >= budget && n >= minRecords, total && c.apply > c.library:
		return record.SnapshotReplayTime
	case total:
		return record.SnapshotEvents
	}
	return ""
}

// addReplayCost accounts for a record that the draft adds to a machine with a large state.
func (d *draft) addReplayCost(apply, library time.Duration) {
	s := d.m.spacing()
	for _, c := range [...]*replayCost{s.sinceSnapshot.since(d.h.Snapshot), s.sinceEncoded.since(d.m.encoded.seq)} {
		c.apply += apply
		c.library += library
	}
}

// noteFullState accounts for a record that contains a full state of an encoded size. Such a record
// costs as much as a snapshot, so it is no reason to save on snapshots.
func (d *draft) noteFullState(size int) {
	if size > smallState {
		d.addReplayCost(0, d.m.spacing().budget(size))
	}
	if s := d.m.spaced; s != nil {
		s.measureAt = 0
	}
}

// dueByEvents returns the reason for a snapshot under SnapshotPolicy.Events, or "" if none is due.
func (d *draft) dueByEvents() string {
	m, size, n := d.m, d.stateSize(), d.seq-d.h.Snapshot
	if events := m.kind.policy.Events; events > 0 && n >= uint64(events) {
		// By default a large state waits for its next digest, which shares the encoding. The first
		// write after a load does not: the load cost as much, and the next one may come soon.
		interval := digestInterval(size)
		if !m.kind.adaptive || size <= smallState || m.seq == m.loaded || d.seq/interval > d.h.Snapshot/interval {
			return record.SnapshotEvents
		}
	}
	if !m.kind.adaptive || m.spaced == nil {
		return ""
	}
	return m.spaced.sinceSnapshot.since(d.h.Snapshot).exceeds(n, m.spaced.budget(size))
}

// slowTail reports whether a large state should be encoded again because replaying the records
// after it is slow, or was just necessary and may be again. A write that Apply rejects causes such
// a replay.
func (m *machine) slowTail() bool {
	e := &m.encoded
	if m.spaced == nil || len(e.state) <= smallState {
		return false
	}
	n := uint64(len(e.tail.ends))
	again := m.replayedTail && n >= sumEvery
	m.replayedTail = false
	return again || m.spaced.sinceEncoded.since(e.seq).exceeds(n, m.spaced.budget(len(e.state))) != ""
}

// sizeCheckDue reports whether a large state must be compared with Options.MaxState after the
// draft's latest record, where a small one would be encoded for its digest.
func (d *draft) sizeCheckDue() bool {
	return d.seq%sumEvery == 0 && d.stateSize() > smallState && d.m.kind.strategy.keepsEvents() &&
		d.seq >= d.m.spacing().measureAt
}

// planSizeCheck schedules the next size check of a state that was just encoded: for when, at its
// recent rate of growth, it will have doubled or used up half of the room below Options.MaxState.
// Above half of the limit no check is skipped.
func (d *draft) planSizeCheck(size int) {
	if size <= smallState {
		return
	}
	s, before := d.m.spacing(), &d.m.encoded
	s.measureAt = d.seq
	if limit := d.db.opt.MaxState; size <= limit/2 {
		room, grown := min(size, (limit-size)/2), max(1, size-len(before.state))
		s.measureAt += (d.seq - before.seq) * uint64(room) / uint64(grown)
	}
}
