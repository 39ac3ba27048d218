package savepoint

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// wait is like Wait, for a caller other than the writer.
func (a *Ack) wait(ctx context.Context) (Head, error) {
	if a.resolved() {
		return a.result()
	}
	w := a.outcomeHolder()
	if w.kind != nil {
		if err := w.kind.callbacks.CheckAlone(); err != nil {
			return Head{}, outward(err)
		}
	}
	if a.unsaved != nil {
		err := a.unsaved.Await(ctx, a.await)
		if err != nil && errors.Is(err, ErrNested) {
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
		return Head{}, &InDoubtError{
			Token: token(w.kind.keyOf(w.head.ID), w.head.Seq, w.digest),
			Cause: fmt.Errorf("the caller stopped waiting: %w", context.Cause(ctx)),
			open:  true,
			ack:   a,
		}
	}
	return a.result()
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
var resolvedDone = func() *chan struct{} {
	c := make(chan struct{})
	close(c)
	return &c
}()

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
	awaited := a.done.Swap(resolvedDone)
	if awaited != nil { // Done has been called.
		close(*awaited)
	}
}

// resolved reports whether the result is known.
func (a *Ack) resolved() bool { return a.outcomeHolder().done.Load() == resolvedDone }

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

// outcomeHolder returns the Ack that holds the outcome: a.of if a shares the outcome of another
// write, and otherwise a itself.
func (a *Ack) outcomeHolder() *Ack {
	if a.of != nil {
		return a.of
	}
	return a
}

// follow returns an Ack that resolves at the same time and with the same error as a, but reports
// the head h. It is for a call that stores nothing itself, but whose result is valid only once the
// write of a is durable.
func (a *Ack) follow(h Head) *Ack {
	a = a.outcomeHolder()
	return &Ack{of: a, head: h, unsaved: a.unsaved}
}

// repeat returns the Ack for a duplicate of a's write, that is, a later write with the same
// idempotency key. The new Ack reports the result of a, with Head.Repeated set.
func (a *Ack) repeat() *Ack { return &Ack{of: a, repeated: true} }

// lostToOtherProcess reports whether the write failed because another process changed the machine
// first, and so may be retried. The Ack must be resolved.
func (a *Ack) lostToOtherProcess() bool { return a.again || (a.of != nil && a.of.again) }

// retriedByLibrary reports whether the library itself retries the failed write because another
// process wrote first. Retrying Go and GoUpdate is left to the caller.
func (a *Ack) retriedByLibrary() bool { return a.again && a.op != opGo && a.op != opGoUpdate }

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

// parseToken reverses the function token.
func parseToken(token string) (key string, seq uint64, digest [16]byte, err error) {
	bad := errors.New("invalid token: pass the Token of an InDoubtError")
	part := strings.Split(token, ".")
	if len(part) != 3 {
		return "", 0, digest, bad
	}
	k, err := hex.DecodeString(part[0])
	if _, _, isKey := splitKey(string(k)); err != nil || !isKey {
		return "", 0, digest, bad
	}
	seq, err = strconv.ParseUint(part[1], 10, 64)
	if err != nil {
		return "", 0, digest, bad
	}
	d, err := hex.DecodeString(part[2])
	if err != nil || len(d) != len(digest) {
		return "", 0, digest, bad
	}
	return string(k), seq, [16]byte(d), nil
}
