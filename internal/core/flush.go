package core

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Flush waits until the earlier writes to all machines are durable. It implements DB.Flush of the
// root package.
func (db *DB) Flush(ctx context.Context) error {
	if db.Closed.Load() {
		return savepoint.ErrClosed
	}
	if err := db.Callbacks.Check(); err != nil { // The worker goroutines cannot detect a callback.
		return savepoint.Outwardf("flush: %w", err)
	}
	return savepoint.Outward(db.FlushUnchecked(ctx))
}

// FlushUnchecked is like [DB.Flush], but does not check whether the database is closed or the
// caller is a callback.
func (db *DB) FlushUnchecked(ctx context.Context) error {
	return db.FlushMachines(ctx, db.Cache.Machines())
}

// FlushMachines waits until the earlier writes to some machines are durable.
func (db *DB) FlushMachines(ctx context.Context, machines []*Machine) error {
	return db.WriteAll(ctx, machines, false, func(m *Machine) (*Ack, error) {
		return db.goFlush(ctx, m)
	})
}

// goFlush queues the unsaved writes of m, if it has any. It returns the Ack that a flush must wait
// for, or nil if there is none.
func (db *DB) goFlush(ctx context.Context, m *Machine) (*Ack, error) {
	if db.Closed.Load() { // Shutdown has to wait for a long rewrite too, which now ends early.
		if err := m.Lock(ctx, callback.Library); err != nil {
			return nil, err
		}
	} else if locked, err := m.LockUnlessLong(ctx, callback.Library); !locked {
		return nil, err
	}
	ack := m.awaited()
	unsaved := m.unsaved != nil
	var flushed bool // There is nothing to wait for or to report.
	if ack.Resolved() {
		flushed = ack.err == nil || db.failureReported(m, ack)
	}
	m.Unlock()
	switch {
	case unsaved:
		return db.goSave(ctx, m.Kind, m.ID, savepoint.DefaultWriteOptions), nil
	case flushed:
		return nil, nil
	}
	return ack, nil
}

// failureReported reports whether a flush can ignore the failure of latest, the last write to a
// locked machine, because the application knows of it. Flush always returns the failure of a write
// that did not wait for the disk, since its caller may rely on that. Shutdown returns it only if it
// is news. Under package keep it always is, because keep itself reads the Acks of background saves.
func (db *DB) failureReported(m *Machine, latest *Ack) bool {
	if m.doubt.Load() || db.committer.stopped.Load() != nil {
		return false
	}
	callerKnows := latest.told.Load() || latest.op == OpFlush
	if !callerKnows {
		return false
	}
	dropped := m.dropped.Load() // the latest failed write that did not wait for the disk
	if dropped == nil {
		return true
	}
	isNews := !dropped.told.Load() || m.Kind.Patched != nil
	shuttingDown := db.Closed.Load()
	return shuttingDown && !isNews
}

// WriteAll calls write for each machine, concurrently, and waits for the Acks that it returns. It
// continues after an error and returns the first one, but stops when ctx is done. A callback that
// calls runtime.Goexit fails only its own write. If optional is set, a conflict with another
// process is not an error.
func (db *DB) WriteAll(ctx context.Context, machines []*Machine, optional bool, write func(*Machine) (*Ack, error)) error {
	type queued struct {
		machine *Machine
		ack     *Ack
	}
	var writes []queued
	var first error
	start := func(i int) (*Ack, error) { return write(machines[i]) }
	collect := func(i int, ack *Ack, err error) error {
		if err != nil && first == nil {
			first = err
		}
		if ack != nil {
			writes = append(writes, queued{machines[i], ack})
		}
		return context.Cause(ctx)
	}
	ended := parallel.Do(ctx, runtime.GOMAXPROCS(0), len(machines), start, collect)
	if ended != nil {
		return ended
	}
	for _, w := range writes {
		_, err := w.ack.wait(ctx)
		if optional && w.ack.Resolved() && w.ack.LostToOtherProcess() {
			continue
		}
		if errors.Is(err, savepoint.ErrStopped) { // No later save can store them either.
			db.abandon(ctx, w.machine.Kind, w.machine.ID, err)
		}
		if err != nil && first == nil {
			first = err
		}
	}
	return first
}

// Under SnapshotOnly, Go applies a write immediately but stores nothing. The write is "unsaved"
// until a stored state makes it durable, along with all other unsaved writes.

// saveLater arranges for the unsaved writes of a locked machine to be stored at the end of the
// snapshot interval, or after within if that is positive and earlier.
func (db *DB) saveLater(m *Machine, within time.Duration) {
	every := m.Kind.policy.Every
	switch u := m.unsaved; {
	case within > 0 && every > 0:
		db.joinSaveGroup(m, min(within, every))
	case within > 0:
		db.joinSaveGroup(m, within)
	case u.saver == nil && every > 0:
		u.saver = time.AfterFunc(every, func() {
			db.saveInBackground(m, func() error { return db.save(db.Background, m.Kind, m.ID, nil) })
		})
	}
}

// saveInBackground calls save, which stores the unsaved writes of m when they are due. A failed save
// is retried after another interval.
func (db *DB) saveInBackground(m *Machine, save func() error) {
	err := parallel.Contain(save)
	if err == nil || db.Closed.Load() { // Close stores the writes itself, and reports a failure.
		return
	}
	db.Log.Warn("an interval snapshot failed: the machine's latest writes are only in memory, and are lost if the process ends before a retry succeeds",
		"kind", m.Kind.Name, "id", m.ID, "error", err)
	if err := m.Lock(db.Background, callback.Library); err != nil {
		return
	}
	if u := m.unsaved; u != nil {
		if u.saver != nil {
			u.saver.Stop()
		}
		u.saver, u.due = nil, time.Time{}
		db.saveLater(m, 0)
	}
	m.Unlock()
}

// save stores the unsaved writes of a machine and waits until they are durable. If last is not nil,
// it is the Ack of one of those writes, and save also returns that write's error.
func (db *DB) save(ctx context.Context, k *Kind, id string, last *Ack) error {
	_, err := db.goSave(ctx, k, id, savepoint.DefaultWriteOptions).Wait(ctx)
	if errors.Is(err, savepoint.ErrStopped) { // No later save can store them either.
		db.abandon(ctx, k, id, err)
	}
	if err == nil && last != nil {
		_, err = last.Wait(ctx)
	}
	return err
}

// goSave queues a step that stores the unsaved writes of a machine.
func (db *DB) goSave(ctx context.Context, k *Kind, id string, opt *savepoint.WriteOptions) *Ack {
	return db.Write(ctx, k.At(id), OpFlush, opt, func(d *Draft) error {
		if d.Machine.unsaved == nil {
			return nil
		}
		return d.Snapshot(record.SnapshotInterval, nil)
	})
}

// abandon fails the unsaved writes of a machine with the error why. If there were any, the machine
// is reloaded on its next use.
func (db *DB) abandon(ctx context.Context, k *Kind, id string, why error) {
	m := k.machines.find(id)
	if m == nil {
		return
	}
	if err := m.Lock(ctx, callback.Library); err != nil {
		return
	}
	hadUnsaved := db.failUnsaved(m, why)
	if hadUnsaved {
		m.failed.Store(true)
	}
	m.Unlock()
}

// failUnsaved resolves the acks of a locked machine's unsaved writes with why,
// and reports whether there were any.
func (db *DB) failUnsaved(m *Machine, why error) bool {
	acks := m.takeUnsaved()
	for _, a := range acks {
		now := time.Now()
		db.Metrics.wrote(a, why, now)
		db.reportResolved(a, why, now)
		a.resolve(why)
	}
	return len(acks) > 0
}
