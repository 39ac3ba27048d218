package savepoint

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/queue"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// An Ack is the future result of a write that does not wait for the disk. It is safe for concurrent
// use.
type Ack struct {
	// done is the channel that Done returns. It is nil until Done is called, and resolvedDone once
	// the result is known.
	done atomic.Pointer[chan struct{}]
	// group ends once all writes that are committed together with this one have resolved, so
	// Wait needs no channel of its own. It is set under the machine's lock, if the write is queued.
	group *queue.Round

	head   Head
	kind   *kind // of the machine in head
	err    error
	start  time.Time
	digest record.Digest // identifies the write in its token; see digestAfter
	op     op
	again  bool       // another process changed the machine, so the write may be retried
	stage  queueStage // used only with a storeTimeout

	repeated bool            // the entire result comes from of, an earlier write with the same Key
	told     atomic.Bool     // Wait has returned err
	of       *Ack            // the Ack whose outcome this one shares, apart from the head; or nil
	hookArgs *[]report.Write // arguments for the hooks once the write has finished; nil without hooks
	// unsaved is set if this write stays in memory until a later write stores it, as with Go under
	// SnapshotOnly. A callback that waited for this Ack could block that later write and deadlock,
	// so Wait uses these Marks to detect that it is being called from a callback.
	unsaved *callback.Marks
}

// Done returns a channel that is closed when the result is known.
func (a *Ack) Done() <-chan struct{} {
	a = a.own()
	if a.done.Load() == nil {
		c := make(chan struct{})
		a.done.CompareAndSwap(nil, &c) // If this fails, another goroutine has set the channel, or the result is known.
	}
	return *a.done.Load()
}

// Err waits for the result and returns its error. Nil means that the write is durable.
func (a *Ack) Err() error {
	_, err := a.Wait(context.Background())
	return err
}

// Head waits for the result and returns the machine's head after the write, or the zero
// Head if Wait returns an error.
func (a *Ack) Head() Head {
	h, err := a.Wait(context.Background())
	if err != nil {
		return Head{}
	}
	return h
}

// Wait waits for the result and returns it. If ctx is done first, Wait returns an *InDoubtError
// that matches the cause of ctx. The write then continues, and may still become durable.
//
// The strategy [SnapshotOnly] stores no events, so a write made by [Store.Go] becomes durable only
// when a later snapshot is stored. Inside a callback, Wait does not wait for that snapshot: it
// returns ErrNested, and the write continues.
func (a *Ack) Wait(ctx context.Context) (Head, error) {
	h, err := a.wait(ctx)
	if w := a.own(); err != nil && (w.resolved() && errors.Is(err, w.err) || w.kind != nil && w.kind.timeout.caused(err)) {
		w.told.Store(true)
	}
	return h, err
}

// wait is like Wait, for a caller other than the writer.
func (a *Ack) wait(ctx context.Context) (Head, error) {
	if a.resolved() {
		return a.result()
	}
	w := a.own()
	if w.kind != nil {
		if err := w.kind.callbacks.CheckAlone(); err != nil {
			return Head{}, outward(err)
		}
	}
	if a.unsaved != nil {
		if err := a.unsaved.Await(ctx, a.await); err != nil && errors.Is(err, ErrNested) {
			return Head{}, outward(err)
		}
	}
	if w.group == nil {
		_ = w.await(ctx)
	} else {
		if w.kind != nil && w.kind.timeout != nil {
			if err := w.kind.timeout.withdrawLate(ctx, w); err != nil {
				return Head{}, outward(err)
			}
		}
		w.group.Wait(ctx.Done())
	}
	if !w.resolved() {
		return Head{}, &InDoubtError{Token: token(w.kind.keyOf(w.head.ID), w.head.Seq, w.digest), Cause: fmt.Errorf("the caller stopped waiting: %w", context.Cause(ctx)), open: true, ack: a}
	}
	return a.result()
}

// Outcome reports whether a write that was in doubt has been stored. Pass the Token of the
// *InDoubtError. If the database has stopped writing, reopen it first. If the machine has had later
// writes, Outcome needs the machine's kind to be registered.
//
// Outcome returns an error for an invalid token. It returns ErrCompacted if compaction has removed
// the part of the log that would hold the write, so that the answer is unknown. It returns
// ErrUnavailable if the write is still in progress after the engine's timeout.
//
// If several processes share a database, two of them might append the same event to the same state,
// with the same timestamp to the microsecond. Outcome cannot tell those two writes apart unless
// they have a [Key].
func (db *DB) Outcome(ctx context.Context, token string) (stored bool, err error) {
	if db.closed.Load() {
		return false, ErrClosed
	}
	key, seq, digest, err := parseToken(token)
	if err != nil {
		return false, outwardf("outcome of %.80q: %w", token, err)
	}
	kindName, id, _ := db.kinds.machineOf(key)
	if k := db.kinds.find(kindName); k != nil { // the write may be queued
		if _, err := db.awaitDurable(ctx, k, id); ctx.Err() != nil || errors.Is(err, ErrNested) || db.timeout.caused(err) {
			return false, outwardf("outcome: %w", err)
		}
	}
	head, err := db.logAt(key).Head(ctx)
	if seq == 0 && (err == nil || errors.Is(err, engine.ErrDamaged)) {
		return purgeDigest(head.Number) != digest, nil
	}
	switch {
	case err != nil:
		return false, outwardf("outcome: %w", err)
	case head.Number == 0 || head.Seq < seq:
		return false, nil
	case head.Seq == seq:
		var h record.Head
		if err := h.Parse(head.Bytes, key); err != nil {
			return false, outwardf("outcome: %w", corrupt(&kind{kindNames: kindNames{name: kindName}}, id, "head", seq, err))
		}
		return h.Digest == digest, nil
	}
	kinds, err := db.kinds.named([]string{kindName})
	if err != nil {
		return false, outwardf("outcome: %w", err)
	}
	var h record.Head
	if h.Parse(head.Bytes, key) == nil && seq < h.Base {
		return false, outwardf("outcome: record %d of %s %q: %w", seq, kindName, id, db.logOf(kinds[0], id).compacted(ctx, h.Base))
	}
	r, _, _, err := db.rebuild(ctx, kinds[0], id, seq, 0)
	if err != nil {
		return false, outwardf("outcome: %w", err)
	}
	return r.head.Digest == record.Digest(digest), nil
}

func newAck(o op, start time.Time) *Ack { return &Ack{op: o, start: start} }

// resolvedAck returns an Ack for a result that is already durable.
func resolvedAck(h Head) *Ack {
	a := &Ack{head: h}
	a.done.Store(resolvedDone)
	return a
}

// refused returns an Ack that is resolved with an error.
func refused(err error) *Ack {
	a := &Ack{err: outward(err)}
	a.done.Store(resolvedDone)
	return a
}

// resolvedDone is the closed channel that all resolved Acks share.
var resolvedDone = func() *chan struct{} { c := make(chan struct{}); close(c); return &c }()

// await waits until the result is known or ctx is done.
func (a *Ack) await(ctx context.Context) error {
	select {
	case <-a.Done():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// resolve sets the result. It must be called once.
func (a *Ack) resolve(err error) {
	a.err = outward(err)
	if asked := a.done.Swap(resolvedDone); asked != nil {
		close(*asked)
	}
}

// resolved reports whether the result is known.
func (a *Ack) resolved() bool { return a.own().done.Load() == resolvedDone }

// result returns the result of a resolved Ack.
func (a *Ack) result() (Head, error) {
	switch {
	case a.repeated:
		h, err := a.of.result()
		h.Repeated = err == nil
		return h, err
	case a.of != nil:
		return a.head, a.of.err
	}
	return a.head, a.err
}

// own returns the Ack that holds the outcome: a.of if a shares the outcome of another write, and
// otherwise a itself.
func (a *Ack) own() *Ack {
	if a.of != nil {
		return a.of
	}
	return a
}

// follow returns an Ack that resolves at the same time and with the same error as a, but reports
// the head h. It is for a call that stores nothing itself, but whose result is valid only once the
// write of a is durable.
func (a *Ack) follow(h Head) *Ack {
	a = a.own()
	return &Ack{of: a, head: h, unsaved: a.unsaved}
}

// repeat returns the Ack for a duplicate of a's write, that is, a later write with the same
// idempotency key. The new Ack reports the result of a, with Head.Repeated set.
func (a *Ack) repeat() *Ack { return &Ack{of: a, repeated: true} }

// retry reports whether the write failed because another process changed the machine first, and so
// may be retried. The Ack must be resolved.
func (a *Ack) retry() bool { return a.again || a.of != nil && a.of.again }

// decidedAgain reports whether the library itself retries the failed write because another process
// wrote first. Retrying Go and GoUpdate is left to the caller.
func (a *Ack) decidedAgain() bool { return a.again && a.op != opGo && a.op != opGoUpdate }

// token returns the InDoubtError.Token by which DB.Outcome identifies a write. The token encodes
// the machine's engine key, its seq after the write (0 after a purge) and digest, which is the
// result of digestAfter. If digest is zero, the token is empty.
func token(key string, seq uint64, digest record.Digest) string {
	if digest == (record.Digest{}) {
		return ""
	}
	return fmt.Sprintf("%s.%d.%s", hex.EncodeToString([]byte(key)), seq, hex.EncodeToString(digest[:]))
}

// digestAfter returns the value that later proves whether a write was stored: the digest of the
// machine's records after the write, taken from its head h. It is zero for a write that adds no
// record. A purge uses purgeDigest instead.
func digestAfter(w *engine.Write, h *record.Head) record.Digest {
	if w.Expect == w.Seq {
		return record.Digest{}
	}
	return h.Digest
}

// purgeDigest returns a stand-in digest for a purge of the machine with the given number.
func purgeDigest(number uint64) (digest record.Digest) {
	binary.BigEndian.PutUint64(digest[:], number)
	return digest
}

func parseToken(token string) (key string, seq uint64, digest [16]byte, err error) {
	bad := errors.New("invalid token: pass the Token of an InDoubtError")
	part := strings.Split(token, ".")
	if len(part) != 3 {
		return "", 0, digest, bad
	}
	k, err1 := hex.DecodeString(part[0])
	seq, err2 := strconv.ParseUint(part[1], 10, 64)
	d, err3 := hex.DecodeString(part[2])
	if _, _, ok := splitKey(string(k)); err1 != nil || err2 != nil || err3 != nil || len(d) != len(digest) || !ok {
		return "", 0, digest, bad
	}
	return string(k), seq, [16]byte(d), nil
}
