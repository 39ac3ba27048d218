package core

import (
	"context"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// This file holds the core's steps of Shutdown. Package assembly puts them in order.

// MachinesWithWork returns the machines for which Shutdown may have work: those that are in use,
// have writes that are not durable, or lack their closing snapshot or digest.
func (db *DB) MachinesWithWork() []*Machine {
	return slices.DeleteFunc(db.Cache.Machines(), func(m *Machine) bool {
		if !m.tryLock() {
			return false
		}
		defer m.Unlock()
		return m.idle() && m.durable.Load() == m.Seq && !m.dueAtClose()
	})
}

// dueAtClose reports whether a locked machine lacks its closing snapshot or digest.
func (m *Machine) dueAtClose() bool {
	if !m.Known || m.failed.Load() || !m.Exists() {
		return false
	}
	if m.Kind.Upcasts(m.Head.Version) {
		return false
	}
	return m.snapshotAtClose() || m.SumAtClose()
}

// snapshotAtClose reports whether Close has to store a snapshot of the machine.
func (m *Machine) snapshotAtClose() bool {
	k := m.Kind
	wanted := savepoint.SnapshotsByPolicy(k.Strategy) && k.policy.OnClose == savepoint.On
	hasNewRecords := m.written && m.Seq > m.Head.Snapshot
	useful := !m.Head.Recorded || k.Mirrored
	// An import writes records of other versions too.
	return wanted && hasNewRecords && useful && k.CanSnapshot(&m.Head)
}

// SumAtClose reports whether Close has to store a digest of the machine's state. That includes a
// machine that this process has only loaded, whose digest a crash may have kept from being stored.
// Such a machine is skipped if the application's type lacks some of the stored fields.
func (m *Machine) SumAtClose() bool {
	loadedWithLoss := !m.written && m.Kind.Fields.Lossy
	return !loadedWithLoss && HeadNeedsSum(m.Kind, m.Seq, &m.Head)
}

// EachDueAtClose calls fn for each cached machine that has unsaved writes, or lacks its closing
// snapshot or digest. It omits those that are in use. size is that of the encoded state, in bytes.
// fn runs with the machine's lock held.
func (db *DB) EachDueAtClose(fn func(m *Machine, unsaved bool, size int)) {
	for _, m := range db.Cache.Machines() {
		if !m.tryLock() {
			continue
		}
		if unsaved := m.unsaved != nil; unsaved || m.dueAtClose() {
			fn(m, unsaved, m.encoded.size())
		}
		m.Unlock()
	}
}

// StoreAtClose stores the snapshots that are due at Close, according to each machine's
// SnapshotPolicy. For the other machines it stores a digest of the state. A machine that this
// process has only read is left to package tails: this process may be an older or faulty release.
func (db *DB) StoreAtClose(ctx context.Context, machines []*Machine) error {
	return db.WriteAll(ctx, machines, true, func(m *Machine) (*Ack, error) {
		if !m.tryLock() { // the machine is in use
			return nil, nil
		}
		due := m.dueAtClose()
		m.Unlock()
		if !due {
			return nil, nil
		}
		fill := func(d *Draft) error { return d.addDueAtClose(ctx) }
		return db.Write(ctx, m.Kind.At(m.ID), OpFlush, savepoint.DefaultWriteOptions, fill), nil
	})
}

// AbandonAll fails all writes that are still only in memory, because no snapshot has stored them
// (see unsavedWrites).
func (db *DB) AbandonAll(ctx context.Context) {
	why := db.Writable()
	if why == nil {
		why = savepoint.ErrClosed
	}
	why = fmt.Errorf("%w: the write was not stored", why)
	for _, m := range db.MachinesWithWork() {
		db.abandon(ctx, m.Kind, m.ID, why)
	}
}

// DrainQueue closes the queue, and waits until the committer has finished the queued writes.
func (db *DB) DrainQueue() { db.queue.Close() }

// FlushLog waits until the application's logger has received all messages, or ctx is done.
func (db *DB) FlushLog(ctx context.Context) { db.logs.Flush(ctx) }
