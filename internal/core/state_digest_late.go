package core

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// lateBytes is the size of a late digest, including its key and map entry; see lateSums.
const lateBytes = 256

// Limits for the number of late digests.
var (
	// lateBatch digests are stored without waiting for a sweep.
	lateBatch = threshold.New("savepoint.lateBatch", 1024, 1)
	// lateStep digests are stored per group. Each occupies a cache entry while it is stored.
	lateStep = threshold.New("savepoint.lateStep", 64, 1)
	// maxLate is the maximum that is kept in memory.
	maxLate = threshold.New("savepoint.maxLate", 1<<16, 1)
)

// lateSums holds "late digests": the state digests of machines that were written to and then
// evicted, until those digests are stored in the machines' heads. Storing each one immediately
// would double the number of writes if the cache is small. They are therefore stored in batches:
// after a sweep of the cache, when lateBatch of them have accumulated, and at Close.
//
// If machines are evicted faster than their digests are stored, the digests beyond maxLate are
// dropped. Such a machine has no digest of its latest state until its next write.
type lateSums struct {
	mu  sync.Mutex
	all map[string]lateSum // by the machine's key
}

// lateSum is the digest of a machine's state at the time it was evicted.
type lateSum struct {
	kind   *Kind
	id     string
	seq    uint64
	digest record.Digest // the digest of the records up to seq
	sum    record.StateSum
}

// belongsIn reports whether l should be added to h, a machine's head at seq: h describes the same
// records as l, and has no digest of the latest state yet.
func (l *lateSum) belongsIn(h *record.Head, seq uint64) bool {
	return l.seq == seq && l.digest == h.Digest && HeadNeedsSum(l.kind, seq, h)
}

func (s *lateSums) add(key string, l lateSum) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[string]lateSum{}
	}
	if _, known := s.all[key]; known || len(s.all) < maxLate {
		s.all[key] = l
	}
}

func (s *lateSums) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.all)
}

// addTo copies the state digest that s holds for a machine, if there is one and it still fits, into
// h, the machine's head at seq.
func (s *lateSums) addTo(h *record.Head, key string, seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l, ok := s.all[key]; ok && l.belongsIn(h, seq) {
		h.State, h.StateSeq = l.sum, l.seq
	}
}

// remove removes digests after they have been stored or have failed to be stored.
func (s *lateSums) remove(some []lateSum) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range some {
		if key := l.kind.KeyOf(l.id); s.all[key] == l {
			delete(s.all, key)
		}
	}
}

// needsLateSum reports whether a machine that is being evicted needs an entry in lateSums: this
// process has written to it, and its head lacks a digest of the latest state.
func needsLateSum(m *Machine) bool {
	writtenSinceLoad := m.Known && m.Seq > m.LoadedAt
	if !writtenSinceLoad || !m.Exists() || m.failed.Load() {
		return false
	}
	return HeadNeedsSum(m.Kind, m.Seq, &m.Head)
}

// keepSums computes the state digests of the evicted machines in left, and adds them to db.late. It
// starts storing the digests in the background if there are enough for a batch, or if swept is set,
// which means that the cache has just been swept for expired machines.
func (db *DB) keepSums(left []*Machine, swept bool) {
	s := &db.late
	for _, m := range left {
		l, err := db.lateSumOf(m)
		db.keepSum(m, l, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	db.Cache.late.Store(int64(len(s.all)))
	batchDue := len(s.all) >= lateBatch || swept
	if len(s.all) == 0 || !batchDue {
		return
	}
	db.Tasks.Start(task.Task{
		Name:  "store state digests",
		Stage: task.BeforeWrites,
		Run:   db.storeSumsTask,
	})
}

// keepSum adds the digest of m to db.late, or logs the error from computing it.
func (db *DB) keepSum(m *Machine, l lateSum, err error) {
	if err != nil {
		db.Log.Warn("cannot compute the state digest of a machine, so none is stored: no data is lost, but Store.Verify has one checksum fewer to compare a replay with",
			"kind", m.Kind.Name, "id", m.ID, "error", err)
		return
	}
	db.late.add(m.Key, l)
}

// ForgetKeepingSum discards the state of a locked, idle machine, but keeps its digest, as an eviction
// does. It calls application functions.
func (db *DB) ForgetKeepingSum(m *Machine) {
	if !needsLateSum(m) {
		m.Forget()
		return
	}
	db.Cache.leaving.Add(1)
	defer db.Cache.leaving.Add(-1)
	l, err := db.sumAndForget(m)
	db.keepSum(m, l, err)
	db.keepSums(nil, false) // A batch may be due.
}

// forgetOrRelease is like ForgetKeepingSum, but releases the machine if an application function
// panics or calls runtime.Goexit.
func (db *DB) forgetOrRelease(m *Machine) {
	_ = db.runOrRelease(m, func() error {
		db.ForgetKeepingSum(m)
		return nil
	})
}

// storeSumsTask runs StoreSums in the background. It logs an error instead of returning it: the
// task is not retried, because StoreSums drops the digests that it fails to store.
func (db *DB) storeSumsTask(ctx context.Context) error {
	s := &db.late
	if err := db.StoreSums(ctx); err != nil && ctx.Err() == nil {
		db.Log.Warn("cannot store state digests (checksums that Store.Verify compares a replay with); no events or states are lost",
			"error", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	db.Cache.late.Store(int64(len(s.all)))
	return nil
}

// lateSumOf returns the digest of an evicted machine's state.
func (db *DB) lateSumOf(m *Machine) (l lateSum, err error) {
	if err := m.Lock(db.Background, callback.Library); err != nil {
		return l, err
	}
	defer m.Unlock()
	err = db.Callbacks.Run(func() (err error) {
		l, err = db.sumAndForget(m)
		return err
	})
	return l, err
}

// sumAndForget returns the digest of a locked machine's state, and discards that state. It calls
// application functions.
func (db *DB) sumAndForget(m *Machine) (l lateSum, err error) {
	enc := m.encoded.state
	if !m.encoded.current(m.Seq) {
		if _, err = m.replayLive(); err == nil {
			enc, err = EncodeProven(db, m, nil, nil)
		}
	}
	if err == nil {
		l = lateSum{kind: m.Kind, id: m.ID, seq: m.Seq, digest: m.Head.Digest}
		l.sum, err = SumState(m.Kind, enc)
	}
	m.Forget() // A Ref may still point to it.
	return l, err
}

// StoreSums stores the digests that db.late holds for evicted machines. It continues after an
// error, unless writing has stopped or ctx is done, and returns all errors.
func (db *DB) StoreSums(ctx context.Context) error {
	s := &db.late
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.all))
	s.mu.Unlock()
	var errs []error
	step := lateStep
	if db.Closed.Load() { // The cache is no longer needed.
		step = lateBatch
	}
	for some := range slices.Chunk(all, step) {
		type queued struct {
			machine *Machine
			ack     *Ack
		}
		var writes []queued
		for i := range some {
			m, ack, err := db.storeSum(ctx, &some[i])
			errs = append(errs, err)
			if ack != nil {
				writes = append(writes, queued{m, ack})
			}
		}
		for _, w := range writes {
			_, err := w.ack.Wait(ctx)
			lostRace := err != nil && w.ack.Resolved() && w.ack.LostToOtherProcess()
			if lostRace { // Another process wrote to the machine and is responsible for its digest.
				err = nil
			}
			errs = append(errs, err, db.DropUnused(ctx, w.machine))
		}
		if ctx.Err() != nil || db.Writable() != nil {
			break
		}
		s.remove(some)
	}
	return errors.Join(errs...)
}

// storeSum queues a write that adds the state digest l to the head of its machine. It returns a nil
// Ack if there is nothing to write, because the machine has been written to since it was evicted,
// or is being redacted, which computes another digest.
func (db *DB) storeSum(ctx context.Context, l *lateSum) (*Machine, *Ack, error) {
	if l.kind.InLongRewrite(l.id) {
		return nil, nil, nil
	}
	return db.AmendHead(ctx, l.kind.At(l.id), func(h *record.Head, seq uint64) bool {
		belongs := l.belongsIn(h, seq)
		h.State, h.StateSeq = l.sum, l.seq
		return belongs
	})
}

// AddLateSum adds to a stored head the digest of an evicted state, if that still waits to be
// stored.
func (db *DB) AddLateSum(h *record.Head, key string, seq uint64) { db.late.addTo(h, key, seq) }

// LateSums returns how many digests wait for StoreSums.
func (db *DB) LateSums() int { return db.late.count() }
