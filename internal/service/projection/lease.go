package projection

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
)

// This file lets one process at a time hold a named lock in a shared database.
//
// A lease is a stored value that its holder keeps changing. Another process may take the lease once
// it has seen the same value for the duration leaseExpiry. A holder that cannot renew the lease gives it
// up earlier than that. Each process measures only durations on its own monotonic clock, so their
// wall clocks need not agree.

const (
	// leaseExpiry is how long a lease must stay unchanged before another process takes it.
	leaseExpiry = 10 * time.Second

	validFor   = 8 * time.Second // how long the holder relies on a renewal
	renewEvery = 2 * time.Second
	pollEvery  = 250 * time.Millisecond
)

// ErrLeaseLost means that the lease has expired or that another process has taken it.
var ErrLeaseLost = errors.New("the lease has expired, and another process may have taken over")

// A leaseCell reads and compare-and-swaps the stored value of a lease. A nil value means that the lease
// is free.
type leaseCell struct {
	Read func(ctx context.Context) ([]byte, error)
	Swap func(ctx context.Context, old, value []byte) (swapped bool, err error)
}

// A Lease represents one contender, that is, one process that holds or wants the lease in a leaseCell.
// It can be acquired again after it is lost.
type Lease struct {
	cell    leaseCell
	holder  []byte                    // the prefix of every value that this contender writes
	renewed atomic.Pointer[time.Time] // when the last successful write began
}

// newLease returns a contender that does not hold the lease yet.
func newLease(cell leaseCell) *Lease { return &Lease{cell: cell, holder: []byte(rand.Text())} }

// Acquire waits until l holds the lease. It calls waiting each time it sees that another process
// has acquired or renewed the lease.
func (l *Lease) Acquire(ctx context.Context, waiting func()) error {
	var seen []byte
	var since time.Time
	for {
		value, err := l.cell.Read(ctx)
		switch {
		case err != nil:
			return err
		case value == nil, l.owns(value), bytes.Equal(value, seen) && time.Since(since) >= leaseExpiry:
			if taken, err := l.write(ctx, value); taken || err != nil {
				return err
			}
		case !bytes.Equal(value, seen):
			seen, since = value, time.Now()
			waiting()
		}
		if err := pace.Rest(ctx, pollEvery); err != nil {
			return err
		}
	}
}

// Keep renews an acquired lease until ctx is done. If the lease is lost, Keep calls lost and
// returns. lost is called on time even while a call to the database hangs, and may be called more
// than once.
func (l *Lease) Keep(ctx context.Context, lost func()) {
	expiry := time.AfterFunc(l.left(), lost)
	defer expiry.Stop()
	for pause := renewEvery; pace.Rest(ctx, pause) == nil; {
		value, err := l.read(ctx)
		if errors.Is(err, ErrLeaseLost) || !l.Valid() {
			lost()
			return
		}
		pause = pollEvery
		if err != nil {
			continue
		}
		if renewed, _ := l.write(ctx, value); renewed {
			expiry.Reset(l.left())
			pause = renewEvery
		}
	}
}

// Valid reports whether the last renewal is so recent that no other process can hold the lease.
func (l *Lease) Valid() bool { return l.left() > 0 }

// Verify reads the database, and returns ErrLeaseLost if this contender is not the holder.
func (l *Lease) Verify(ctx context.Context) error {
	_, err := l.read(ctx)
	return err
}

// Release frees the lease if this contender holds it. If the database fails, the lease just
// expires.
func (l *Lease) Release(ctx context.Context) {
	l.renewed.Store(nil)
	if value, err := l.read(ctx); err == nil {
		_, _ = l.cell.Swap(ctx, value, nil)
	}
}

func (l *Lease) owns(value []byte) bool { return bytes.HasPrefix(value, l.holder) }

func (l *Lease) left() time.Duration {
	if at := l.renewed.Load(); at != nil {
		return validFor - time.Since(*at)
	}
	return 0
}

// read returns the stored value, or ErrLeaseLost if this contender did not write it.
func (l *Lease) read(ctx context.Context) ([]byte, error) {
	value, err := l.cell.Read(ctx)
	if err == nil && !l.owns(value) {
		err = ErrLeaseLost
	}
	return value, err
}

// write takes or renews the lease, by replacing the stored value old with a new, unique value. It
// reports whether it succeeded.
func (l *Lease) write(ctx context.Context, old []byte) (bool, error) {
	began := time.Now()
	swapped, err := l.cell.Swap(ctx, old, append(bytes.Clone(l.holder), rand.Text()...))
	swapped = swapped && err == nil
	if swapped {
		l.renewed.Store(&began)
	}
	return swapped, err
}
