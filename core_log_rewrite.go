package savepoint

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// acquireIdle returns the machine with its lock held and no writes queued. It does not load the
// machine. With withSlot, it also reserves a queue slot, which the caller must fill or release.
func (db *DB) acquireIdle(ctx context.Context, k *kind, id string, withSlot bool) (*machine, error) {
	if err := checkID(id); err != nil {
		return nil, err
	}
	if db.closed.Load() {
		return nil, ErrClosed
	}
	if withSlot {
		if err := db.writable(); err != nil {
			return nil, err
		}
	}
	for {
		m, err := db.acquireIfSaved(ctx, k, id)
		switch {
		case err != nil:
			return nil, err
		case m == nil:
			err = db.save(ctx, k, id, nil)
		case !withSlot:
			return m, nil
		default:
			if err = db.reserve(ctx); err == nil {
				return m, nil
			}
			db.release(m)
			if errors.Is(err, ErrBusy) {
				err = db.awaitSlot(ctx)
			}
		}
		if err != nil {
			return nil, err
		}
	}
}

// acquireIfSaved is like acquireIdle, but returns nil, nil if the machine has unsaved writes that
// must be stored first.
func (db *DB) acquireIfSaved(ctx context.Context, k *kind, id string) (*machine, error) {
	m, err := db.lockMachine(ctx, k.at(id), callback.Call)
	if err != nil {
		return nil, err
	}
	if m.unsaved != nil && !m.failed.Load() {
		m.release()
		return nil, nil
	}
	err = m.awaitQueued(ctx)
	if err == nil && m.failed.Load() {
		err = db.forgetFailed(ctx, m)
	}
	if err == nil {
		err = db.compareHead(ctx, m)
	}
	if err != nil {
		db.release(m)
		return nil, err
	}
	return m, nil
}

// rewriting describes one change to a machine's history by Recover, Rebuild, Redact, Compact,
// Unarchive or Purge.
type rewriting struct {
	// queue reads the log and queues one write with pushDraft or pushHead. It returns a nil Ack if
	// there is nothing to write.
	queue func(context.Context, *machine) (*Ack, error)
	// durable, if not nil, is called once the write is durable, while the machine is still locked.
	durable func(*machine)

	dryRun bool // queue writes nothing, so no queue slot is reserved
	noWait bool // release the machine once the write is queued; the caller waits and calls dropUnused
}

// rewrite changes a machine's history as r describes. For the duration, it holds a queue slot and
// the machine's lock, with no other writes queued.
func (db *DB) rewrite(ctx context.Context, at address, r rewriting) error {
	m, err := db.acquireIdle(ctx, at.kind, at.id, !r.dryRun)
	if err != nil {
		return err
	}
	var ack *Ack
	defer func() { // Deferred because an application function may call runtime.Goexit.
		if ack == nil && !r.dryRun {
			db.queue.Release()
		}
		db.release(m)
	}()
	err = db.callbacks.Run(func() (err error) {
		ack, err = r.queue(ctx, m)
		if errors.Is(err, engine.ErrChanged) && !errors.Is(err, errRewritten) {
			// Despite the lock, a checkpoint can interrupt a long read.
			return racedError{fmt.Errorf("%w: %w", errRewritten, err)}
		}
		return err
	})
	if err != nil || ack == nil || r.noWait {
		return err
	}
	err = waitRaced(ctx, ack)
	if err == nil && r.durable != nil {
		r.durable(m)
	}
	return err
}

// pushDraft queues the write of a draft for a locked machine and returns its Ack.
func (db *DB) pushDraft(ctx context.Context, d *draft, ack *Ack) (*Ack, error) {
	var w engine.Write
	if err := d.complete(ctx, &w); err != nil {
		return nil, err
	}
	migrated := d.first
	d.publish(ack)
	db.hooks.addWriteReport(ack, d.m, withFirst(migrated, d.made.events))
	d.m.setQueued(&w, ack)
	ack.head = d.m.head()
	ack.kind = d.m.kind
	ack.digest = digestAfter(&w, &d.m.h)
	db.pushWrite(ack, d.m, w, d.made.size)
	return ack, nil
}

// pushHead queues a write that changes the history of a locked machine, but not its seq or state.
// It returns ack.
func (db *DB) pushHead(m *machine, h *record.Head, w engine.Write, ack *Ack) *Ack {
	writtenByOtherProcess := m.known && (m.queued != w.Seq || m.token.Token != w.Was)
	if writtenByOtherProcess {
		m.forget()
	}
	if m.known {
		h.Phase = m.h.Phase // The stored one may be named by a version that was rolled back.
	}
	w.Machine = m.key
	w.Kind = m.kind.number
	w.Schema = h.Version
	w.Head = h.Append(nil, m.key)
	w.Phase = h.Phase
	w.Deleted = h.Deleted
	if m.known {
		m.h = *h
		m.snaps = nil
		m.unindexed = true
		m.token.Set(w.Token, h.Digest)
	}
	m.latest.Store(ack)
	ack.head = publicHead(m.kind, m.id, w.Seq, h)
	ack.kind = m.kind
	ack.digest = digestAfter(&w, h)
	db.pushWrite(ack, m, w, int64(len(w.Head))+bytesOf(&w))
	return ack
}

// pushPurge queues a write that purges a locked machine if it still has the given head.
func (db *DB) pushPurge(m *machine, head *engine.Head, start time.Time) *Ack {
	m.forget()
	ack := newAck(opDelete, start)
	ack.head = Head{Kind: m.kind.name, ID: m.id}
	ack.kind = m.kind
	ack.digest = purgeDigest(head.Number)
	m.latest.Store(ack)
	db.hooks.addWriteReport(ack, m, nil)
	db.pushWrite(ack, m, engine.Write{Machine: m.key, Expect: head.Seq, Was: head.Token, Purge: true}, 0)
	return ack
}

// amendHead calls amend with a machine's stored head. If amend returns true, amendHead queues a
// write that stores the amended head and changes nothing else. The Ack is nil if nothing was
// queued, which also happens if the machine is missing or has unsaved writes. If there is an Ack,
// the caller must wait for it and then call dropUnused.
func (db *DB) amendHead(ctx context.Context, at address, amend func(h *record.Head, seq uint64) bool) (*machine, *Ack, error) {
	for {
		m, err := db.lockMachine(ctx, at, callback.Library)
		if err != nil {
			return nil, nil, err
		}
		ack, err := db.amendLockedHead(ctx, m, amend)
		db.release(m)
		if !errors.Is(err, ErrBusy) {
			return m, ack, err
		}
		if err := db.awaitSlot(ctx); err != nil {
			return nil, nil, err
		}
	}
}

// amendLockedHead is one attempt of amendHead, for a locked machine. It returns ErrBusy if the
// queue is full.
func (db *DB) amendLockedHead(ctx context.Context, m *machine, amend func(h *record.Head, seq uint64) bool) (*Ack, error) {
	if err := m.awaitQueued(ctx); err != nil {
		return nil, err
	}
	if !m.idle() || m.failed.Load() {
		return nil, nil
	}
	var h record.Head
	stored, err := db.logAt(m.key).Head(ctx)
	if err == nil && stored.Number != 0 {
		err = h.Parse(stored.Bytes, m.key)
	}
	if err != nil || stored.Number == 0 {
		return nil, wrapEngineError(m.kind, m.id, err)
	}
	amended := amend(&h, stored.Seq)
	if !amended {
		return nil, nil
	}
	if err := db.reserve(ctx); err != nil {
		return nil, err
	}
	return db.pushHead(m, &h, writeInPlace(&stored, &h), newAck(opFlush, time.Now())), nil
}

// writeInPlace returns a write that changes a machine's head, but none of its records.
func writeInPlace(head *engine.Head, h *record.Head) engine.Write {
	var t record.HeadToken
	t.Set(head.Token, h.Digest)
	return engine.Write{Expect: head.Seq, Was: head.Token, Seq: head.Seq, Token: t.InPlace(h.Digest)}
}

// writeRewritten returns a write that removes or replaces records, and so changes the machine's
// [logVersion]. before and after are the digests of the records before and after the write.
func writeRewritten(head *engine.Head, before, after record.Digest) engine.Write {
	var t record.HeadToken
	t.Set(head.Token, before)
	return engine.Write{Expect: head.Seq, Was: head.Token, Seq: head.Seq, Token: t.Rewritten(after)}
}

// bytesOf returns the total size of the snapshots and restored records in a write.
func bytesOf(w *engine.Write) (n int64) {
	for i := range w.Snapshots {
		n += int64(len(w.Snapshots[i].Bytes))
	}
	for i := range w.Restore {
		n += int64(len(w.Restore[i].Bytes))
	}
	return n
}
