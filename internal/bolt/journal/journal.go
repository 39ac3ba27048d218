package journal

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
)

// Journal is an open ring. All methods are safe for concurrent use; appends are serialized.
//
// Invariants:
//
//  1. At most one record is not synced, and it has the largest LSN.
//  2. LSNs have no gaps: last+1 is next, and only Append and Bypass take it.
//  3. A block is written only if its segment holds no record after checkpointed, or if it is in the
//     segment being filled, after that segment's last record.
//  4. No byte outside of the record area is written, and no partial page.
//  5. After the first error from a write or sync, and after Stop, nothing is written and nothing is
//     acknowledged.
//
// Because of invariant 3, records do not span segments. If they did, a segment could only be
// released together with its neighbor, and a payload of several segments would need most of the
// ring. Such a group bypasses the ring instead (see Bypass). That costs two syncs, which is little
// compared with writing so large a group.
type Journal struct {
	file File
	ring ring
	stop atomic.Pointer[error] // why writing has stopped

	writing sync.Mutex // held during an append; locked before mu
	segment int64      // index of the segment being filled; guarded by writing
	fill    int64      // bytes used in it; guarded by writing

	mu           sync.Mutex // guards the fields below
	checkpointed uint64
	before       uint64 // the previous value of checkpointed
	last         uint64
	sealed       uint64   // last LSN of the segments that are full
	ends         []uint64 // last LSN in each segment
	latest       Place    // the record that was appended last
	kept         Kept
}

// Open opens the ring in r for writing. All of its records must be checkpointed: checkpointed is
// the last assigned LSN, and must have been committed together with salt, which must be new.
//
// If the ring holds a record with that salt, Open returns ErrSaltUsed. That means that the ring was
// not replayed, or that the salt is old (or has the same checksum as an old one, with a probability
// of 1 in 2^32). Open can also return ErrForeign, ErrMisaligned and the errors of ReadHead. The
// caller closes the file after Close.
//
// All records must be checkpointed because a record written by a dead process may exist only in the
// page cache, and a later sync by this process does not necessarily make it durable.
func Open(f File, r Range, id ID, salt Salt, checkpointed uint64) (*Journal, error) {
	j, err := OpenUnread(f, r, id, salt, checkpointed)
	if err != nil {
		return nil, err
	}
	used := false
	err = j.ring.walk(f, func(Place, []byte) bool {
		used = true
		return false
	})
	if err != nil {
		return nil, err
	}
	if used {
		return nil, ErrSaltUsed
	}
	return j, nil
}

// OpenUnread is like Open, but does not read the ring to prove that salt is unused. The caller must
// therefore pass a salt that NewSalt has just generated.
func OpenUnread(f File, r Range, id ID, salt Salt, checkpointed uint64) (*Journal, error) {
	rg, err := readRing(f, r, id, salt)
	if err != nil {
		return nil, err
	}
	if !rg.aligned(r) || !rg.Writable() {
		return nil, fmt.Errorf("%w: the journal's records start at offset %d, and the page size is %d", ErrMisaligned, rg.base, r.page())
	}
	return newJournal(f, rg, checkpointed), nil
}

func newJournal(f File, rg ring, checkpointed uint64) *Journal {
	return &Journal{
		file:         f,
		ring:         rg,
		before:       checkpointed,
		checkpointed: checkpointed,
		last:         checkpointed,
		sealed:       checkpointed,
		ends:         make([]uint64, rg.Segments),
	}
}

// Append writes the group as the record with the next LSN, and makes it durable with one write and
// one sync. After ErrTooLarge or ErrFull, nothing was written and the LSN is still unused. Any
// other error matches ErrStopped or ErrClosed.
func (j *Journal) Append(g *Group) (Place, error) {
	j.writing.Lock()
	defer j.writing.Unlock()
	if err := j.Err(); err != nil {
		return Place{}, err
	}
	need := Span(g.Len())
	if need > j.ring.Segment {
		return Place{}, ErrTooLarge
	}
	lsn, err := j.reserve(need)
	if err != nil {
		return Place{}, err
	}
	at := j.segment*j.ring.Segment + j.fill
	p := Place{LSN: lsn, Offset: j.ring.base + at, Length: g.Len()}
	b := g.padded()
	j.ring.seal(b[:unpaddedLen(p.Length)], lsn, at)
	if err := j.writeAndSync(b, p); err != nil {
		return Place{}, err
	}
	j.fill += need
	j.mu.Lock()
	j.trackRecord(p)
	j.mu.Unlock()
	return p, nil
}

// writeAndSync writes b to the file at p.Offset, and syncs it. p describes the first record in b.
// An error stops the journal.
func (j *Journal) writeAndSync(b []byte, p Place) error {
	n, err := j.file.WriteAt(b, p.Offset)
	if err == nil && n < len(b) {
		err = io.ErrShortWrite
	}
	if err != nil {
		return j.Stop(fmt.Errorf("write of record %d: %w", p.LSN, err))
	}
	if err := j.file.Sync(); err != nil {
		return j.Stop(fmt.Errorf("sync of record %d: %w", p.LSN, err))
	}
	// A failed checkpoint may have stopped the journal during the sync. In that case, the groups in
	// b are in doubt too.
	return j.Err()
}

// Transfer appends groups in bulk, with many groups in each write. It calls next for each group,
// until next returns nil. Use it only on a journal that is not in use yet, because a crash during
// Transfer may leave any subset of the groups in the ring. If Transfer returns [ErrFull] or
// [ErrTooLarge], the groups before the one that failed are in the journal.
func (j *Journal) Transfer(next func() *Group) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	if err := j.Err(); err != nil {
		return err
	}
	buffer := transferBuffers.Get().(*[transferred]byte)
	defer transferBuffers.Put(buffer)
	t := transfer{j: j, b: buffer[:0]}
	for g := next(); g != nil; g = next() {
		if err := t.add(g); err != nil {
			if failed := t.flush(); failed != nil {
				return failed
			}
			return err
		}
	}
	return t.flush()
}

// trackRecord updates the journal's bookkeeping for a newly appended record at p. The caller holds
// j.mu.
func (j *Journal) trackRecord(p Place) {
	at := p.Offset - j.ring.base
	j.last = p.LSN
	j.ends[at/j.ring.Segment] = p.LSN
	j.latest = p
}

// reserve moves to the next segment if the current one has fewer than need bytes left, and returns
// the LSN of the record to be written. j.writing is held.
func (j *Journal) reserve(need int64) (lsn uint64, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.fill+need > j.ring.Segment {
		next := (j.segment + 1) % j.ring.Segments
		if j.ends[next] > j.checkpointed {
			return 0, ErrFull
		}
		if j.kept.retains(j.ends[next]) {
			return 0, ErrKept
		}
		j.segment = next
		j.fill = 0
		j.sealed = j.last
		if next == 0 {
			j.ring.lap++
		}
	}
	j.ring.held = j.kept.UpTo
	j.ring.pin = j.kept.Pin
	return j.last + 1, nil
}

// Next returns the LSN that the next group will get. A caller that stores the group elsewhere
// commits this LSN as the checkpointed LSN, and then passes it to Bypass. The result stays valid
// only while no other goroutine appends.
func (j *Journal) Next() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.last + 1
}

// Checkpointed tells the journal that a durable transaction has stored all records up to lsn
// elsewhere, together with lsn itself. Segments that hold no later record can then be reused.
// Checkpointed does nothing if lsn is lower than in an earlier call, and returns an error if no
// record with that LSN has been acknowledged.
func (j *Journal) Checkpointed(lsn uint64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if lsn > j.last {
		return fmt.Errorf("journal: cannot mark the records up to %d as checkpointed, because the last record is %d: %w", lsn, j.last, ErrNoRecord)
	}
	if lsn > j.checkpointed {
		j.before = j.checkpointed
		j.checkpointed = lsn
	}
	return nil
}

// Bypass tells the journal that a group was stored elsewhere instead of being appended. lsn is the
// group's LSN, and must equal Next(). Before the call, one durable transaction must have stored all
// records that were not checkpointed, in order, then the group, and lsn as the checkpointed LSN.
// Bypass releases all segments.
func (j *Journal) Bypass(lsn uint64) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	if err := j.Err(); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if lsn != j.last+1 {
		return fmt.Errorf("journal: a group that bypasses the journal must take the next LSN, but it has LSN %d and the next is %d", lsn, j.last+1)
	}
	j.before = j.checkpointed
	j.checkpointed = lsn
	j.last = lsn
	j.sealed = lsn
	return nil
}

// Continue sets the checkpointed LSN of j, a journal that will replace an old one. The old
// journal's records up to lsn must be stored elsewhere, and the caller appends any later ones to j
// as well. If the last LSN of j is below lsn, its next record gets the LSN lsn+1.
func (j *Journal) Continue(lsn uint64) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if lsn < j.checkpointed {
		return fmt.Errorf("journal: cannot continue after record %d: the later record %d is already checkpointed", lsn, j.checkpointed)
	}
	j.checkpointed = lsn
	if lsn > j.last {
		j.last = lsn
		j.sealed = lsn
	}
	return nil
}

// Stop stops the journal because of cause, such as a failed checkpoint. A running Append and all
// later ones return an error that matches ErrStopped and the first cause, and Stop returns that
// error too. Stop does not wait.
func (j *Journal) Stop(cause error) error {
	err := fmt.Errorf("%w: %w", ErrStopped, cause)
	j.stop.CompareAndSwap(nil, &err)
	return *j.stop.Load()
}

// Err returns the error that Append returns after the journal was stopped or closed. Until then, it
// returns nil.
func (j *Journal) Err() error {
	if err := j.stop.Load(); err != nil {
		return *err
	}
	return nil
}

// Close waits for the running append and makes later ones return ErrClosed. It may
// be called twice. It does not checkpoint.
func (j *Journal) Close() {
	j.writing.Lock()
	defer j.writing.Unlock()
	err := ErrClosed
	j.stop.CompareAndSwap(nil, &err)
}

// State describes how full a ring is.
type State struct {
	Checkpointed uint64 // all records up to this LSN are stored elsewhere
	Before       uint64 // the value of Checkpointed before the last checkpoint
	Sealed       uint64 // last LSN of the full segments; a checkpoint up to it releases all of them
	Last         uint64 // last LSN that is durable
	Segments     int
	Free         int   // number of writable segments, excluding the one being filled
	Kept         int   // number of further segments that are unwritable only because of Keep
	Room         int64 // bytes that can be written before the journal is full
}

// State returns a consistent view of the ring's state.
func (j *Journal) State() State {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := State{Checkpointed: j.checkpointed, Before: j.before, Sealed: j.sealed, Last: j.last, Segments: len(j.ends)}
	for i, end := range j.ends {
		switch {
		case end > j.checkpointed || int64(i) == j.segment:
		case j.kept.retains(end):
			s.Kept++
		default:
			s.Free++
		}
	}
	s.Room = int64(s.Free+1) * j.ring.Segment
	if j.ends[j.segment] == j.last && j.latest.Length > 0 {
		end := j.latest.Offset - j.ring.base + Span(j.latest.Length)
		s.Room -= end - j.segment*j.ring.Segment // the used part of the segment being filled
	}
	return s
}
