package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/record"
)

// Watchers must not get the live state: their see function may block, call the database or return
// parts of the state. A copy for each move is safe, but its cost grows with the size of the state.
// So if a state changes faster than we can afford to copy it, its watchers get a replica. A replica
// is a private copy of the state that is kept up to date by applying each new record to it, outside
// the machine's lock.
//
// A replica is wrong if see modifies it or Apply is not deterministic. It is therefore compared
// with the live state whenever a copy is affordable, even if the game has stopped moving by then.
const (
	// minReplica is the encoded size, in bytes, up to which watchers always get a copy of the state
	// instead of a replica.
	minReplica = 4 << 10
	// copyInterval, multiplied by the size of the encoded state in bytes, is the time between two
	// copies or comparisons of a large state. It limits their cost to a few ten-thousandths of a
	// CPU for each machine.
	copyInterval = 100 * time.Microsecond
	// maxDoublings limits how many times the interval between comparisons is doubled while a
	// replica keeps matching the live state.
	maxDoublings = 4
	// checkedBytes limits the cost of checking a see function for modifications. Its first calls
	// are checked, and each gets a copy of the state. Once those copies add up to about
	// checkedBytes, replicas may be used instead.
	checkedBytes = 1 << 20
)

// A viewSource reads the latest state of one machine for package view, either as a fresh copy or as
// a replica that it keeps up to date. It implements bridge.Source.
type viewSource struct {
	db  *DB
	at  address
	see *bridge.Reader

	version   bridge.Version // of the last read
	nextCopy  time.Time
	doublings int
	replica   *replay     // nil if there is none
	compare   *time.Timer // set if a replica was shown but not compared yet; causes a read at nextCopy
}

// viewInput is the data that viewSource.take collects while the machine is locked. The state for
// the watchers is built from it after the lock is released.
type viewInput struct {
	digest  record.Digest
	encoded []byte // the live state; nil if no copy is due

	follow bool         // use a replica
	from   encodedState // the records that the replica lacks; with state, a new replica starts there
}

// Read returns the latest durable state. A read waits for the queued writes that it has seen, and
// fails if one of them is rolled back. Such a failure must not end a watch, so Read then tries
// again.
func (s *viewSource) Read(ctx context.Context) (bridge.Latest, error) {
	latest, err := s.read(ctx)
	if errors.Is(err, ErrDeleted) { // Load reports a deletion without waiting for it to be stored.
		_, _ = s.db.awaitDurable(ctx, s.at.kind, s.at.id) // The next read reports the outcome.
		latest, err = s.read(ctx)
	}
	for n := 1; n < maxConflicts && sawFailedWrite(err); n++ {
		latest, err = s.read(ctx)
	}
	return latest, err
}

func (s *viewSource) Abandon() { s.replica = nil }

func (s *viewSource) Close() {
	if s.compare != nil {
		s.compare.Stop()
		s.compare = nil
	}
}

// sawFailedWrite reports whether a read failed because a write that it waited for was rolled back.
func sawFailedWrite(err error) bool {
	return errors.Is(err, engine.ErrNothingStored) || errors.Is(err, ErrDiskFull) ||
		errors.Is(err, ErrAborted) || errors.Is(err, ErrTooLarge)
}

func (s *viewSource) read(ctx context.Context) (latest bridge.Latest, err error) {
	var in viewInput
	var replicaErr error
	err = s.db.readDurable(ctx, s.at, func(m *machine) (err error) {
		in, err = s.take(m)
		return err
	}, func(head Head) (err error) {
		s.version.Digest = in.digest
		if in.encoded != nil {
			if s.doublings = min(s.doublings+1, maxDoublings); !in.follow {
				s.doublings = 0
			}
			s.nextCopy = time.Now().Add(time.Duration(len(in.encoded)) * copyInterval << s.doublings)
			s.Close()
		}
		if in.follow {
			if replicaErr = s.advance(&in); replicaErr != nil {
				return nil
			}
			latest = bridge.Latest{State: s.replica.st, Replica: true}
		} else {
			s.Abandon()
			latest.Encoded = in.encoded
			if latest.State, err = s.at.kind.decode(in.encoded); err != nil {
				return err
			}
		}
		s.at.kind.setHead(latest.State, &head)
		latest.Version = s.version
		return nil
	})
	if replicaErr != nil {
		s.distrust(replicaErr)
		return s.read(ctx)
	}
	return latest, err
}

// take decides whether watchers get a fresh copy of the state or the replica, and collects the data
// for that from the locked machine.
func (s *viewSource) take(m *machine) (in viewInput, err error) {
	in.digest = m.h.Digest
	due := !time.Now().Before(s.nextCopy)
	in.follow = s.mayFollow(m) && (!due || s.compare != nil)
	if due || !in.follow {
		if in.encoded, err = m.encodeLatest(); err != nil || !in.follow {
			return in, err
		}
	}
	e, applied := &m.encoded, 0
	if s.replica != nil && leadsTo(m, s.replica.seq, s.version.Digest) {
		applied = int(s.replica.seq - e.seq)
	} else {
		in.from.state, in.from.seq = e.state, e.seq
	}
	for i := applied; i < len(e.tail.ends); i++ {
		in.from.tail.add(e.tail.record(i))
	}
	return in, nil
}

// leadsTo reports whether a replica at record seq, whose records have the given digest, can be
// brought up to date from the records that the locked machine holds in memory. It cannot if some
// records after seq are no longer in memory, or if a redaction or a purge has changed the log.
func leadsTo(m *machine, seq uint64, digest record.Digest) bool {
	e := &m.encoded
	if seq < e.seq || seq > m.seq {
		return false
	}
	var chain record.Chain
	chain.Begin(digest)
	for i := int(seq - e.seq); i < len(e.tail.ends); i++ {
		chain.Next(e.tail.record(i))
	}
	return chain.At() == m.h.Digest
}

// mayFollow reports whether the watchers of a locked machine may be given a replica instead of a
// fresh copy of each state.
func (s *viewSource) mayFollow(m *machine) bool {
	k, size, calls := m.kind, len(m.encoded.state), int(s.see.Calls.Load())
	return size > minReplica && k.strategy.keepsEvents() && k.patched == nil && !k.mutations.unsteady.Load() &&
		!s.see.NoReplica.Load() && !s.see.Caught.Load() && (calls >= comparedFirst || calls >= checkedBytes/size+1)
}

// advance applies the new records to the replica. If in.encoded holds the live state, advance
// compares the replica with it. Otherwise it schedules a comparison for later.
func (s *viewSource) advance(in *viewInput) error {
	k, r := s.at.kind, s.replica
	s.Abandon() // Apply may call runtime.Goexit.
	if err := s.db.callbacks.Run(func() error {
		if in.from.state != nil {
			r = &replay{kind: k, id: s.at.id}
			if err := r.begin(in.from.seq, in.from.state); err != nil {
				return err
			}
		}
		return r.applyTail(len(in.from.tail.ends), in.from.tail.record)
	}); err != nil {
		return err
	}
	if in.encoded != nil {
		shown, err := k.encode(k.value(r.st))
		if err != nil {
			return err
		}
		if changed(k, in.encoded, shown) {
			return fmt.Errorf("%s differs between the machine and the copy that is shown to watchers", cmp.Or(changedField(k, in.encoded, shown), "the state"))
		}
	} else if s.compare == nil {
		key := k.keyOf(s.at.id)
		s.compare = time.AfterFunc(time.Until(s.nextCopy), func() { s.db.notifier.wake(key) })
	}
	s.replica = r
	return nil
}

// distrust stops the use of replicas for a view, after a replica turned out to differ from the live
// state. It also has the next calls of the view's see function checked for modifications, so that
// see is reported if it is the cause.
func (s *viewSource) distrust(err error) {
	s.version.Corrections++
	if !s.see.NoReplica.Swap(true) {
		s.see.Calls.Store(0)
		s.db.log.Error(fmt.Sprintf("watchers of a %s may have been shown a wrong state, so from now on the state is copied for each watched move: the see function%s must not modify the state, and Apply must be deterministic",
			s.at.kind.name, inSource(s.see.Func)), "kind", s.at.kind.name, "id", s.at.id, "error", err)
	}
}
