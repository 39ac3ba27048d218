package core

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Rewriting describes one change to a machine's history by Recover, Rebuild, Redact, Compact,
// Unarchive or Purge.
type Rewriting struct {
	// Queue reads the log and queues one write with PushDraft or PushHead. It returns a nil Ack if
	// there is nothing to write.
	Queue func(context.Context, *Machine) (*Ack, error)
	// Durable, if not nil, is called once the write is durable, while the machine is still locked.
	Durable func(*Machine)

	DryRun bool // Queue writes nothing, so no queue slot is reserved
	NoWait bool // release the machine once the write is queued; the caller waits and calls DropUnused

	// Long means that Queue may take long. Only calls that need the machine's live state, or write
	// to it, wait for that, and they hold up nothing else; see [callback.Lock.BeginLongHold].
	Long bool
}

// Rewrite changes a machine's history as r describes. For the duration, it holds a queue slot and
// the machine's lock, with no other writes queued.
func (db *DB) Rewrite(ctx context.Context, at Address, r Rewriting) error {
	m, err := db.acquireIdle(ctx, at.Kind, at.ID, !r.DryRun)
	if err != nil {
		return err
	}
	var ack *Ack
	defer func() { // Deferred because an application function may call runtime.Goexit.
		if ack == nil && !r.DryRun {
			db.queue.Release()
		}
		db.Release(m)
	}()
	err = db.Callbacks.Run(func() (err error) {
		if r.Long {
			m.lock.BeginLongHold()
			defer m.lock.EndLongHold()
		}
		if !r.DryRun { // Writes to other machines may need the slot in the meantime.
			db.queue.Lend()
			defer db.queue.Reclaim()
		}
		ack, err = r.Queue(ctx, m)
		if errors.Is(err, engine.ErrChanged) && !errors.Is(err, ErrRewritten) {
			// Despite the lock, a checkpoint can interrupt a long read.
			return racedError{fmt.Errorf("%w: %w", ErrRewritten, err)}
		}
		return err
	})
	if err != nil || ack == nil || r.NoWait {
		return err
	}
	err = waitRaced(ctx, ack)
	if err == nil && r.Durable != nil {
		r.Durable(m)
	}
	return err
}

// InLongRewrite reports whether a rewrite with [Rewriting.Long] holds a machine.
func (k *Kind) InLongRewrite(id string) bool {
	m := k.machines.find(id)
	return m != nil && m.lock.HeldLong()
}

// acquireIdle returns the machine with its lock held and no writes queued. It does not load the
// machine. With withSlot, it also reserves a queue slot, which the caller must fill or release.
func (db *DB) acquireIdle(ctx context.Context, k *Kind, id string, withSlot bool) (*Machine, error) {
	if err := CheckID(id); err != nil {
		return nil, err
	}
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	if withSlot {
		if err := db.Writable(); err != nil {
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
			if err = db.reserve(ctx, 0); err == nil {
				return m, nil
			}
			db.Release(m)
			if errors.Is(err, savepoint.ErrBusy) {
				err = db.awaitSlot(ctx, 0)
			}
		}
		if err != nil {
			return nil, err
		}
	}
}

// acquireIfSaved is like acquireIdle, but returns nil, nil if the machine has unsaved writes that
// must be stored first.
func (db *DB) acquireIfSaved(ctx context.Context, k *Kind, id string) (*Machine, error) {
	m, err := db.lockMachine(ctx, k.At(id), callback.Call)
	if err != nil {
		return nil, err
	}
	if m.unsaved != nil && !m.failed.Load() {
		m.Unlock()
		return nil, nil
	}
	err = m.AwaitQueued(ctx)
	if err == nil && m.failed.Load() {
		err = db.forgetFailed(ctx, m)
	}
	if err == nil {
		err = db.compareHead(ctx, m)
	}
	if err != nil {
		db.Release(m)
		return nil, err
	}
	return m, nil
}

// PushDraft queues the write of a draft for a locked machine and returns its Ack.
func (db *DB) PushDraft(ctx context.Context, d *Draft, ack *Ack) (*Ack, error) {
	if err := d.auditResult(); err != nil {
		return nil, err
	}
	var w engine.Write
	if err := d.complete(ctx, &w); err != nil {
		return nil, err
	}
	d.publishQueued(ack, &w, true)
	ack.describe(d.Machine.Kind, d.Machine.ID, &w, &d.Machine.Head)
	ack.head = d.Machine.publicHead()
	db.pushWrite(ack, d.Machine, w, d.made.size)
	return ack, nil
}

// PushHead queues a write that changes the history of a locked machine, but not its seq or state.
// It returns ack.
func (db *DB) PushHead(m *Machine, h *record.Head, w engine.Write, ack *Ack) *Ack {
	writtenByOtherProcess := m.Known && (m.queued != w.Seq || m.token.Token != w.Was)
	if writtenByOtherProcess {
		m.Forget()
	}
	if m.Known {
		h.Phase = m.Head.Phase // The stored one may be named by a version that was rolled back.
	}
	w.Machine = m.Key
	w.Kind = m.Kind.Number
	w.Schema = h.Version
	w.Head = h.Append(nil, m.Key)
	w.Phase = h.Phase
	w.Deleted = h.Deleted
	if m.Known {
		m.Head = *h
		m.snaps = nil
		m.unindexed = true
		m.token.Set(w.Token, h.Digest)
	}
	m.latest.Store(ack)
	ack.describe(m.Kind, m.ID, &w, h)
	db.pushWrite(ack, m, w, int64(len(w.Head))+BytesOf(&w))
	if len(w.Restore) > 0 {
		db.dropKeyIndex(m, w.Seq, ack)
	} else if w.TrimTo > 0 {
		db.dropKeyIndex(m, w.TrimTo, ack)
	}
	return ack
}

// PushPurge queues a write that purges a locked machine if it still has the given head.
func (db *DB) PushPurge(m *Machine, head *engine.Head, start time.Time) *Ack {
	m.Forget()
	ack := NewAck(opDelete, start)
	ack.head = savepoint.Head{Kind: m.Kind.Name, ID: m.ID}
	ack.kind = m.Kind
	ack.digest = PurgeDigest(head.Number)
	m.latest.Store(ack)
	db.addWriteReport(ack, m, nil)
	db.pushWrite(ack, m, engine.Write{Machine: m.Key, Expect: head.Seq, Was: head.Token, Purge: true}, 0)
	db.dropKeyIndex(m, head.Seq, ack)
	return ack
}

// AmendHead calls amend with a machine's stored head. If amend returns true, AmendHead queues a
// write that stores the amended head and changes nothing else. The Ack is nil if nothing was
// queued, which also happens if the machine is missing or has records that are not durable. If
// there is an Ack, the caller must wait for it and then call DropUnused.
func (db *DB) AmendHead(
	ctx context.Context, at Address, amend func(h *record.Head, seq uint64) bool,
) (*Machine, *Ack, error) {
	for {
		m, err := db.lockMachine(ctx, at, callback.Library)
		if err != nil {
			return nil, nil, err
		}
		ack, err := db.amendLockedHead(ctx, m, amend)
		db.Release(m)
		if !errors.Is(err, savepoint.ErrBusy) {
			return m, ack, err
		}
		if err := db.awaitSlot(ctx, 0); err != nil {
			return nil, nil, err
		}
	}
}

// amendLockedHead is one attempt of AmendHead, for a locked machine. It returns ErrBusy if the
// queue is full.
func (db *DB) amendLockedHead(
	ctx context.Context, m *Machine, amend func(h *record.Head, seq uint64) bool,
) (*Ack, error) {
	if !m.IsDurable() { // Those records bring a new head, and waiting for them would hold up the game.
		return nil, nil
	}
	if err := m.AwaitQueued(ctx); err != nil {
		return nil, err
	}
	if !m.idle() || m.failed.Load() {
		return nil, nil
	}
	var h record.Head
	stored, err := db.LogAt(m.Key).Head(ctx)
	if err == nil && stored.Number != 0 {
		err = h.Parse(stored.Bytes, m.Key)
	}
	if err != nil || stored.Number == 0 {
		return nil, WrapEngineError(m.Kind, m.ID, err)
	}
	amended := amend(&h, stored.Seq)
	if !amended {
		return nil, nil
	}
	if err := db.reserve(ctx, 0); err != nil {
		return nil, err
	}
	return db.PushHead(m, &h, writeInPlace(&stored, &h), NewAck(OpFlush, time.Now())), nil
}

// writeInPlace returns a write that changes a machine's head, but none of its records.
func writeInPlace(head *engine.Head, h *record.Head) engine.Write {
	var t record.HeadToken
	t.Set(head.Token, h.Digest)
	return engine.Write{Expect: head.Seq, Was: head.Token, Seq: head.Seq, Token: t.InPlace(h.Digest)}
}

// WriteRewritten returns a write that removes or replaces records, and so changes the machine's
// [LogVersion]. before and after are the digests of the records before and after the write.
func WriteRewritten(head *engine.Head, before, after record.Digest) engine.Write {
	var t record.HeadToken
	t.Set(head.Token, before)
	return engine.Write{Expect: head.Seq, Was: head.Token, Seq: head.Seq, Token: t.Rewritten(after)}
}

// BytesOf returns the total size of the snapshots and restored records in a write.
func BytesOf(w *engine.Write) (n int64) {
	for i := range w.Snapshots {
		n += int64(len(w.Snapshots[i].Bytes))
	}
	for i := range w.Restore {
		n += int64(len(w.Restore[i].Bytes))
	}
	return n
}
