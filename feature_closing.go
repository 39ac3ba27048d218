package savepoint

import (
	"cmp"
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/service/tails"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// The next release may have other rules, so it must not have to replay the moves of this one. Close
// therefore stores a snapshot of each machine that has records after its latest one. The rehearsal
// relies on that, and asks judgeTail which machines get none.

// closing implements [tails.Machines], which documents the methods.
type closing struct {
	db   *DB
	kind *kind
}

// Writes is false until a release with a new schema has made a move. A snapshot would store that
// schema, and could keep the previous release from starting again.
func (c closing) Writes() bool {
	return c.db.writable() == nil && c.db.kinds.unnoted.Encoded(c.kind.number) == nil
}

// MayStore selects a head that an outage has kept from being read, so that the search fails.
func (c closing) MayStore(h *heads.Stored) bool {
	if h.Err != nil {
		return isOutage(h.Err)
	}
	return c.mayStore(&h.Raw, &h.Head)
}

// mayStore reports whether a machine's head allows a snapshot at Close. A finished machine gets one
// only if its state can be confirmed.
func (c closing) mayStore(stored *engine.Head, h *record.Head) bool {
	k := c.kind
	if !tails.Has(h, stored.Seq) || !k.canSnapshot(h) || k.dropsFieldsOf(h) {
		return false
	}
	confirmable := h.StateSeq == stored.Seq || c.ownMove(stored)
	return confirmable || !k.ended(h)
}

// ownMove reports whether this process has played or imported a machine's latest record.
func (c closing) ownMove(stored *engine.Head) bool { return stored.Pos > c.db.lastPos }

func (c closing) OtherRules(version uint64) bool { return !c.kind.sameRules(version) }

func (c closing) Judge(ctx context.Context, ids []string) (verdicts []tails.Verdict, first error) {
	verdicts = make([]tails.Verdict, len(ids))
	for i := 0; i < len(ids) && ctx.Err() == nil; i++ {
		v, err := c.judgeTail(ctx, ids[i])
		verdicts[i] = v
		first = cmp.Or(first, err)
	}
	return verdicts, cmp.Or(first, context.Cause(ctx))
}

// judgeTail decides whether a machine gets a snapshot. It reports a replay that differs from the
// machine's digest, as a load does.
func (c closing) judgeTail(ctx context.Context, id string) (v tails.Verdict, err error) {
	stored, h, err := c.db.logOf(c.kind, id).readHead(ctx)
	switch {
	case err != nil, !c.mayStore(&stored, &h):
	case c.ownMove(&stored):
		v = tails.Confirmed
	default:
		err = parallel.Contain(func() error {
			return c.db.callbacks.Run(func() (err error) {
				v, err = c.judgeReplay(ctx, id, stored.Seq)
				return err
			})
		})
	}
	switch {
	case isOutage(err):
	case isProgramError(err), errors.Is(err, parallel.ErrEnded):
		return tails.Foreign, nil
	case unreadable(err), errors.Is(err, ErrNotFound):
		return tails.Exempt, nil
	}
	return v, err
}

// judgeReplay is judgeTail for a machine that an earlier run has written up to seq.
func (c closing) judgeReplay(ctx context.Context, id string, seq uint64) (tails.Verdict, error) {
	k := c.kind
	r, err := c.db.reach(ctx, k, id, Latest())
	if err != nil || r.seq != seq || k.undecodable(k.value(r.st)) != nil {
		return tails.Exempt, err // A later move has made the machine this run's own.
	}
	h := &r.latest
	match := sumUnknown
	if h.StateSeq == seq {
		match = c.db.logOf(k, id).matchSum(ctx, seq, r.st, h.Version, h.State)
	}
	switch {
	case match == sumEqual || r.applied == 0:
		return tails.Confirmed, nil
	case match == sumDiffers || !k.sameRules(h.Version):
		return tails.Foreign, nil
	case k.ended(h): // Nobody would notice a wrong result.
		return tails.Exempt, nil
	}
	return tails.Unconfirmed, nil
}

// Store leaves no machine in the cache that was not there before.
func (c closing) Store(ctx context.Context, ids []string) ([]tails.Verdict, error) {
	db := c.db
	k := c.kind
	verdicts, unjudged := c.Judge(ctx, ids)
	var due []*machine
	var uncached []string
	for i, id := range ids {
		if !verdicts[i].Stores() {
			continue
		}
		due = append(due, newMachine(k, id))
		if k.machines.find(id) == nil {
			uncached = append(uncached, id)
		}
	}
	defer db.cache.evictUnwritten(k, uncached)
	err := db.writeAll(ctx, due, true, func(m *machine) (*Ack, error) {
		ack := db.write(ctx, request{k.at(m.id), opFlush, defaultWriteOptions}, func(d *draft) error {
			if !tails.Has(&d.h, d.seq) || !d.canSnapshot() {
				return nil
			}
			if err := k.undecodable(d.value()); err != nil {
				db.log.Warn("a machine gets no snapshot, because its state could not be loaded from one: a changed rule would also apply to its last moves",
					"kind", k.name, "id", m.id, "error", err)
				return nil
			}
			return d.closingSnapshot(ctx)
		})
		if ack.resolved() && unreadable(ack.err) && !isOutage(ack.err) { // The load has reported it.
			return nil, nil
		}
		return ack, nil
	})
	return verdicts, cmp.Or(unjudged, err)
}

// ensureNoTailAtClose reports whether a machine will have no tail once this server has closed, and
// makes sure of that. stored and h are the machine's head.
func (c closing) ensureNoTailAtClose(ctx context.Context, id string, stored *engine.Head, h *record.Head) (bool, error) {
	switch {
	case !tails.Has(h, stored.Seq), c.ownMove(stored) && c.mayStore(stored, h):
		return true, nil
	case !c.Writes():
		return false, nil
	}
	v, err := c.judgeTail(ctx, id)
	if err != nil {
		return false, err
	}
	if v.Stores() {
		c.kind.tails.Add(id) // It may have been exempt in an earlier run.
		return true, nil
	}
	now, _, err := c.db.logOf(c.kind, id).readHead(ctx)
	return now.Token != stored.Token, err // It has just been played, or got its snapshot.
}
