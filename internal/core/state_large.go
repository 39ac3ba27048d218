package core

import (
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Snapshots, size checks and the cache each encode the full state. For a small state that happens
// at fixed intervals. For a large one the intervals grow with its size, so that the cost per event
// stays the same, and shrink again if the records would be slow to replay. The intervals of digests
// and comparisons depend only on the size, and are in package sampling.

const (
	// replayBudget is how long replaying the records after a snapshot may take, per MiB of encoded
	// state. A state below 1 MiB counts as 1 MiB. The budget is roughly what a snapshot costs.
	replayBudget  = 25 * time.Millisecond
	replayPerByte = 10 * time.Nanosecond // to read, check and decode a record
	maxBudgets    = 2                    // the largest factor by which a slow host raises the budget
	minRecords    = 4                    // between two snapshots, however slow Apply is
)

// spacing holds the measurements that determine how often a machine with a large state is encoded,
// for a snapshot, a size check or the cache.
type spacing struct {
	sinceSnapshot, sinceEncoded replayCost
	measureAt                   uint64 // the seq from which the size must be checked again

	// These are kept only for a state that approaches codec.MaxElements.
	bound int64 // the latest argument of noteElements
	room  int64 // how much that may still grow before the next size check
	slack int   // by how much the bytes outnumbered the elements at the latest size check

	encodeTook, digestTook time.Duration // how long the latest encoding and the latest digest took
}

// encodeLive encodes the live state, and records how long that takes for a large one.
func (m *Machine) encodeLive() ([]byte, error) {
	if m.spaced != nil {
		defer storeElapsed(&m.spaced.encodeTook, time.Now())
	}
	enc, err := m.Kind.encodeReusing(m.value())
	if _, tooMany := errors.AsType[*codec.ElementsError](err); tooMany {
		err = fmt.Errorf("%w: %w", savepoint.ErrTooLarge, err)
	}
	return enc, err
}

// onlyTooManyBytes reports whether err says that a state can be encoded, but exceeds MaxState.
func onlyTooManyBytes(err error) bool {
	_, elements := errors.AsType[*codec.ElementsError](err)
	return !elements && errors.Is(err, savepoint.ErrTooLarge)
}

// digest is like SumState, and records how long it takes for a large state. If ofLive is set, enc
// has just been made from the live state.
func (m *Machine) digest(enc []byte, ofLive bool) (record.StateSum, error) {
	if m.spaced != nil {
		defer storeElapsed(&m.spaced.digestTook, time.Now())
	}
	if ofLive {
		if sum, _, ok := m.Kind.sumValue(m.value()); ok {
			return sum, nil
		}
	}
	return SumState(m.Kind, enc)
}

func storeElapsed(took *time.Duration, start time.Time) { *took = time.Since(start) }

// budget returns how long replaying the records after a snapshot may take, for a state whose
// encoding has size bytes.
//
// On an overloaded host Apply seems slow, and the extra snapshots that this causes would add to the
// load. Encoding is slow on such a host too, so the budget rises to the time that the latest
// encoding and digest took, up to maxBudgets times the usual budget.
func (s *spacing) budget(size int) time.Duration {
	usual := replayBudget * time.Duration(max(1, size>>20))
	return min(max(usual, s.encodeTook+s.digestTook), maxBudgets*usual)
}

// spacing returns the machine's spacing, which it creates on first use.
func (m *Machine) spacing() *spacing {
	if m.spaced == nil {
		m.spaced = new(spacing)
	}
	return m.spaced
}

// A replayCost estimates how long it takes to replay a machine's records after a given seq, which
// is stored in replayCost.after. The estimate is based on how long the records took to apply when
// they were written.
type replayCost struct {
	after   uint64
	apply   time.Duration // in Apply
	library time.Duration // in reading, decoding full states and normalizing
}

// since makes c count the records after seq, and returns c. If c was counting from a different seq,
// its times are reset to zero.
func (c *replayCost) since(seq uint64) *replayCost {
	if c.after != seq {
		*c = replayCost{after: seq}
	}
	return c
}

// snapshotReason decides whether a snapshot is due because replaying the n records that c counts
// would exceed budget. It returns the snapshot's Reason, or "" if none is due. If the time in Apply
// alone exceeds budget, minRecords records are enough. Otherwise n must also have reached the
// default of SnapshotPolicy.Events, as for a small state.
func (c *replayCost) snapshotReason(n uint64, budget time.Duration) string {
	applyOverBudget := c.apply >= budget && n >= minRecords
	totalOverBudget := c.apply+c.library >= budget && n >= uint64(config.DefaultSnapshotPolicy.Events)
	switch {
	case applyOverBudget:
		return record.SnapshotReplayTime
	case totalOverBudget && c.apply > c.library:
		return record.SnapshotReplayTime
	case totalOverBudget:
		return record.SnapshotEvents
	}
	return ""
}

// slowTail reports whether the cached encoding of a large state should be renewed. The cache holds
// that encoding and the records after it (the tail). When Apply rejects a write, it may already
// have changed the live state, so the state is rebuilt by replaying the tail. A new encoding is
// worthwhile if that replay would be slow, or if a replay of at least sampling.DigestEvery records
// has just happened and so may happen again. Each such replay counts for only one call.
func (m *Machine) slowTail() bool {
	e := &m.encoded
	if m.spaced == nil || e.size() <= sampling.SmallState {
		return false
	}
	n := m.Seq - e.seq
	justReplayed := m.replayedTail && n >= sampling.DigestEvery
	m.replayedTail = false
	if justReplayed {
		return true
	}
	cost := m.spaced.sinceEncoded.since(e.seq)
	return cost.snapshotReason(n, m.spaced.budget(e.size())) != ""
}

// noteElements takes an upper bound for the number of the state's elements after an event. The
// bound may be far too high, so only its growth since the latest size check is used.
func (m *Machine) noteElements(bound int64) {
	if bound > max(m.liveBytes, 4*minGrown) { // A small event may have made a small state large.
		m.grown = max(m.grown, minGrown)
	}
	tracked := m.spaced != nil && m.spaced.bound > 0
	if tracked || bound > codec.MaxElements/2 {
		s := m.spacing()
		s.room -= max(0, bound-s.bound)
		s.bound = bound
	}
}

// elementCheckDue reports whether the state may have more than codec.MaxElements elements. size is
// the size of its last encoding and of the records since. That covers the events after which the
// state is not walked, if they add no more elements than they have bytes.
func (m *Machine) elementCheckDue(size int) bool {
	if s := m.spaced; s != nil {
		if s.room < 0 {
			return true
		}
		size -= s.slack
	}
	return size > codec.MaxElements && m.Kind.Patched == nil // Package keep counts them itself.
}

// planSizeCheck schedules the next size check of a large state that is encoded as enc at seq.
// From the state's recent rate of growth, it estimates when the state will have doubled, or will
// have used up half of the room left below limit or codec.MaxElements. The check is due
// at the earliest of these. Once the state exceeds half of MaxState, no check is skipped.
func (m *Machine) planSizeCheck(enc []byte, seq uint64, limit int) {
	size := len(enc)
	elements := size // Each element takes at least one byte.
	if size <= sampling.SmallState && m.spaced == nil {
		return
	}
	if size > codec.MaxElements/2 {
		elements = codec.Elements(enc)
	}
	s := m.spacing()
	before := &m.encoded
	s.measureAt = seq
	s.room = int64(codec.MaxElements - elements)
	s.slack = size - elements
	if size > sampling.SmallState && size <= limit/2 {
		room := min(size, (limit-size)/2, int(s.room)/2)
		grown := max(1, size-before.size())
		s.measureAt += (seq - before.seq) * uint64(room) / uint64(grown)
	}
}

// CheckStateSize returns ErrTooLarge if the encoded state enc is larger than Options.MaxState.
func (db *DB) CheckStateSize(enc []byte) error {
	if len(enc) > db.Options.MaxState {
		return fmt.Errorf("%w: the state has %d bytes, more than Options.MaxState %d",
			savepoint.ErrTooLarge, len(enc), db.Options.MaxState)
	}
	return nil
}
