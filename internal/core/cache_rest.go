package core

import (
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Most games spend their time waiting for a player. A machine that has not been used for a moment
// therefore rests: it keeps only bytes, which are smaller than Go values, and which the garbage
// collector does not have to read.

// restAfter is how long a machine must be unused before it rests.
var restAfter = time.Duration(threshold.New("savepoint.restMillis", 1000, 2)) * time.Millisecond

// restBatch is how many machines are put to rest while the cache is locked.
const restBatch = 64

// bytesSuffice reports whether the live state of a locked machine is only a cache of its encoded
// state, and is quick to decode.
func (m *Machine) bytesSuffice() bool {
	return m.Known && m.Kind.bytesAreTruth() && m.encoded.current(m.Seq) &&
		len(m.encoded.state) <= sampling.SmallState
}

// The first use of a machine at rest is usually a read, or a move that one read follows. That read
// takes the live state instead of comparing and copying it, provided that no function of the
// application has seen that state. Any further use shows that the game is busy, and keeps it.

// A spareness says whether a machine's live state may be taken.
type spareness uint8

const (
	notSpare     spareness = iota
	spareDecoded           // the holder of the lock has decoded it
	spareWritten           // the holder has made a move since, and leaves it to the next holder
	spareLeft              // the previous holder has left it
)

func (s spareness) afterUnlock() spareness {
	if s == spareWritten {
		return spareLeft
	}
	return notSpare
}

// noteDecoded is called when the holder of the lock has computed the live state from the cache.
func (m *Machine) noteDecoded() {
	if m.rested && !m.Kind.Upcasts(m.Head.Version) && !m.Kind.normal.testing.Load() {
		m.spare = spareDecoded
	}
	m.rested = false
}

// spareCopy lets the next holder of the lock take the copy that was made after the draft's last
// Apply, if this is the first use after a rest. It must be followed by useCopy.
func (d *Draft) spareCopy() {
	m := d.Machine
	seenAgain := d.snaps.overflow.seq != 0 || d.back != nil // by a further write, or for the phase
	if m.spare == spareDecoded && d.state.copied != nil && !seenAgain {
		m.Live = m.Kind.NewState() // The application may still have the address of the old one.
		m.spare = spareWritten
	}
}

// wake marks a locked machine as awake if resting would change it. If it returns true, the caller
// must call addAwake.
func (db *DB) wake(m *Machine) bool {
	if m.awake || db.Cache.opt.TTL <= 0 {
		return false
	}
	m.awake = len(m.keys) > 1 || m.bytesSuffice()
	return m.awake
}

// addAwake lets machines rest once they are unused.
func (db *DB) addAwake(machines ...*Machine) {
	c := db.Cache
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awake = append(c.awake, machines...)
	if c.rester == nil && len(c.awake) > 0 && !c.closed {
		c.rester = time.AfterFunc(restAfter/2, db.restUnused)
	}
}

// restUnused puts the awake machines to rest that have been unused for restAfter.
func (db *DB) restUnused() {
	c := db.Cache
	c.mu.Lock()
	awake := c.awake
	c.awake, c.rester = nil, nil
	c.mu.Unlock()
	old := c.at(time.Now().Add(-restAfter))
	used := awake[:0]
	for batch := range slices.Chunk(awake, restBatch) {
		c.mu.Lock()
		if db.Closed.Load() { // Close would take a locked machine to be in use, and skip it.
			c.mu.Unlock()
			return
		}
		for _, m := range batch {
			if m.slot.level != nil && (m.slot.used.Load() >= old || !c.rest(m)) {
				used = append(used, m)
			}
		}
		c.unlock(false)
	}
	db.addAwake(used...)
}

// rest puts a machine to rest, unless it is in use or has writes that are not durable. c.mu is held.
func (c *Cache) rest(m *Machine) bool {
	if !m.tryLock() {
		return false
	}
	defer m.Unlock()
	if !m.idle() {
		return false
	}
	m.awake = false
	m.packKeys()
	if m.bytesSuffice() && !m.failed.Load() {
		m.Live = nil
		m.rested = true
	}
	m.reported = m.size()
	c.setSize(m, m.reported)
	return true
}
