package savepoint

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/internal/callback"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/record"
)

// Digests of states are stored with the log, so that Verify finds an Apply that was
// changed also where no snapshot is:
//
//   - in each record whose seq is a multiple of digestInterval, in each that contains a full
//     state, and in each tombstone: of the state after the record;
//   - in the head: the newest one. Close stores one of every machine in memory, and of
//     every machine that was written to and has left the memory since (lateSums).

// sumEvery is how many records share one digest of a small state. Each digest encodes the state.
const sumEvery = 64

// sumState returns the digest of a state, which is encoded as this version of the kind has
// it. It is of the content: neither the order of a map nor that of the fields matters.
func sumState(k *kind, enc []byte) (record.StateSum, error) {
	sum, err := codec.ContentSum(enc)
	if err != nil {
		return record.StateSum{}, fmt.Errorf("the digest of the state: %w", err)
	}
	return record.StateSum{Shape: k.shape, Sum: sum}, nil
}

// sumRecord adds the digest of the state after the next record to that record, env, if it
// is one that has a digest.
func sumRecord(d *draft, env *record.Envelope) (err error) {
	k, seq := d.m.kind, d.seq+1
	if !k.strategy.keepsEvents() || env.Version != k.packed {
		return nil
	}
	enc := env.Payload
	if env.Name != replacedName {
		if seq&(digestInterval(d.stateSize())-1) != 0 && env.Name != deletedName {
			return nil
		}
		if enc, err = encodeProven(d.db, d.m, d, env); err != nil {
			return err
		}
		if k.undecodable(d.value()) == nil { // Otherwise a replay in memory could not start from it.
			d.state.setEncoded(len(d.made.records)+1, enc)
		}
	}
	if env.State, err = d.digest(enc); err == nil && !k.untyped() { // see headNeedsSum
		d.h.State, d.h.StateSeq = env.State, seq
	}
	return err
}

// headNeedsSum reports whether the digest in a head is not of the newest state, seq, and
// could be. A kind without its types adds none, because a digest vouches for the phase in the head;
// see [DB.correctPhases].
func headNeedsSum(k *kind, seq uint64, h *record.Head) bool {
	return h.StateSeq < seq && h.Version == k.packed && !k.untyped()
}

// sumHead puts the digest of enc, the state at the draft's seq, into the head.
func sumHead(d *draft, enc []byte) (err error) {
	if !headNeedsSum(d.m.kind, d.seq, &d.h) {
		return nil
	}
	if d.h.State, err = d.digest(enc); err == nil {
		d.h.StateSeq = d.seq
	}
	return err
}

// Numbers of late digests, see lateSums.
const (
	lateBatch = 1024    // so many are stored without waiting for a sweep
	lateStep  = 64      // in one group; each takes a place in the cache meanwhile
	lateMost  = 1 << 16 // are kept in memory
	lateBytes = 256     // of one, with its key and its place in the map
)

// lateSums holds the digests of machines that have left the memory since they were
// written to. To store each at once would double the writes of a small cache, so they are
// stored together: after a sweep of the cache, when there are lateBatch of them, and at Close.
// If machines leave faster than the digests are stored, those above lateMost are dropped: such
// a machine has no digest of its newest state until it is written to again.
type lateSums struct {
	mu      sync.Mutex
	all     map[string]lateSum // by the machine's key
	storing bool               // a task stores them
	closed  bool               // no task may be started any more
}

// lateSum is the digest of the state that a machine had when it left the memory.
type lateSum struct {
	kind   *kind
	id     string
	seq    uint64
	digest record.Digest // of the records up to seq
	sum    record.StateSum
}

// leavesSum reports whether a digest has to be kept of a machine that leaves the memory.
func leavesSum(m *machine) bool {
	return m.known && m.seq > m.loaded && m.exists() && !m.failed.Load() && headNeedsSum(m.kind, m.seq, &m.h)
}

// keepSums keeps the digests of machines that have left the memory. swept is set after a
// sweep of the cache.
func (db *DB) keepSums(left []*machine, swept bool) {
	s := &db.late
	for _, m := range left {
		l, err := db.lateSumOf(m)
		if err != nil {
			db.log.Warn("no digest of a state is kept", "kind", m.kind.name, "id", m.id, "error", err)
			continue
		}
		s.add(m.key, l)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	db.cache.late.Store(int64(len(s.all)))
	if n := len(s.all); s.closed || s.storing || n == 0 || n < lateBatch && !swept {
		return
	}
	s.storing = true
	db.tasks.Go(func() {
		err := db.storeSums(db.background)
		if err != nil && db.background.Err() == nil {
			db.log.Warn("digests of states were not stored", "error", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.storing = false
		db.cache.late.Store(int64(len(s.all)))
	})
}

func (s *lateSums) add(key string, l lateSum) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[string]lateSum{}
	}
	if _, known := s.all[key]; known || len(s.all) < lateMost {
		s.all[key] = l
	}
}

// lateSumOf returns the digest of the state of a machine that has left the memory.
func (db *DB) lateSumOf(m *machine) (l lateSum, err error) {
	if err := m.acquire(db.background, callback.Library); err != nil {
		return l, err
	}
	defer m.release()
	err = db.callbacks.Run(func() error {
		enc, err := m.encoded.state, error(nil)
		if !m.encoded.current(m.seq) {
			if err = m.decodeLive(); err == nil {
				enc, err = encodeProven(db, m, nil, nil)
			}
		}
		if err == nil {
			l = lateSum{kind: m.kind, id: m.id, seq: m.seq, digest: m.h.Digest}
			l.sum, err = sumState(m.kind, enc)
		}
		return err
	})
	m.forget() // a Ref may still have it
	return l, err
}

// storeSums stores the late digests. It continues after an error, unless nothing can be
// written any more or ctx has ended, and returns all errors.
func (db *DB) storeSums(ctx context.Context) error {
	s := &db.late
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.all))
	s.mu.Unlock()
	var errs []error
	step := lateStep
	if db.closed.Load() { // nobody needs the cache any more
		step = lateBatch
	}
	for some := range slices.Chunk(all, step) {
		type queued struct {
			machine *machine
			ack     *Ack
		}
		var writes []queued
		for i := range some {
			m, ack, err := db.storeSum(ctx, &some[i])
			if errs = append(errs, err); ack != nil {
				writes = append(writes, queued{m, ack})
			}
		}
		for _, w := range writes {
			_, err := w.ack.Wait(ctx)
			if err != nil && w.ack.resolved() && w.ack.retry() { // another process has written to the machine, and has its digest
				err = nil
			}
			errs = append(errs, err, db.dropUnused(ctx, w.machine))
		}
		if ctx.Err() != nil || db.writable() != nil {
			break
		}
		s.remove(some)
	}
	return errors.Join(errs...)
}

// storeSum queues a write that puts a late digest into the head of its machine. It returns
// no Ack where there is nothing to write, because the machine was written to since.
func (db *DB) storeSum(ctx context.Context, l *lateSum) (*machine, *Ack, error) {
	return db.amendHead(ctx, l.kind.at(l.id), func(h *record.Head, seq uint64) bool {
		fits := l.fits(h, seq)
		h.State, h.StateSeq = l.sum, l.seq
		return fits
	})
}

// remove removes the digests that were stored, or could not be.
func (s *lateSums) remove(some []lateSum) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range some {
		if key := l.kind.keyOf(l.id); s.all[key] == l {
			delete(s.all, key)
		}
	}
}

// fits reports whether h, a head at seq, is the one that the digest is missing in.
func (l *lateSum) fits(h *record.Head, seq uint64) bool {
	return l.seq == seq && l.digest == h.Digest && headNeedsSum(l.kind, seq, h)
}

// addTo puts the late digest of a machine, if there is one, into h, its head at seq.
func (s *lateSums) addTo(h *record.Head, key string, seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l, ok := s.all[key]; ok && l.fits(h, seq) {
		h.State, h.StateSeq = l.sum, l.seq
	}
}

// close ends the storing in the background. What is left is stored by Close.
func (s *lateSums) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
}
