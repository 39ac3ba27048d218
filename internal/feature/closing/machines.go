package closing

import (
	"cmp"
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Machines implements [tails.Machines], which documents the methods.
type Machines struct {
	DB   *core.DB
	Kind *core.Kind
}

// Writes is false until a release with a new schema has made a move. A snapshot would store that
// schema, and could keep the previous release from starting again.
func (m Machines) Writes() bool {
	return m.DB.Writable() == nil && m.DB.Kinds.Unnoted.Encoded(m.Kind.Number) == nil
}

// MayStore selects a head that an outage has kept from being read, so that the search fails.
func (m Machines) MayStore(h *heads.Stored) bool {
	if h.Err != nil {
		return core.IsOutage(h.Err)
	}
	return m.mayStore(&h.Raw, &h.Head)
}

// mayStore reports whether a machine's head allows a snapshot at Close. A finished machine gets one
// only if its state can be confirmed.
func (m Machines) mayStore(stored *engine.Head, h *record.Head) bool {
	k := m.Kind
	if !m.lacksSnapshot(h, stored.Seq) || !k.CanSnapshot(h) || k.DropsFieldsOf(h) {
		return false
	}
	confirmable := h.Recorded || h.StateSeq == stored.Seq || m.OwnMove(stored.Pos)
	return confirmable || !k.Ended(h)
}

// lacksSnapshot reports whether the next release or a mirror needs a snapshot of a machine with the
// head h at seq.
func (m Machines) lacksSnapshot(h *record.Head, seq uint64) bool {
	if m.Kind.Mirrored && h.Recorded {
		return h.Snapshot < seq && !h.Deleted
	}
	return tails.Has(h, seq)
}

func (m Machines) OwnMove(pos uint64) bool { return m.DB.WrittenSinceOpen(pos) }

func (m Machines) OtherRules(version uint64) bool { return !m.Kind.SameRules(version) }

func (m Machines) Judge(ctx context.Context, ids []string) (verdicts []tails.Verdict, first error) {
	verdicts = make([]tails.Verdict, len(ids))
	for i := 0; i < len(ids) && ctx.Err() == nil; i++ {
		v, err := m.judgeTail(ctx, ids[i])
		verdicts[i] = v
		first = cmp.Or(first, err)
	}
	return verdicts, cmp.Or(first, context.Cause(ctx))
}

// judgeTail decides whether a machine gets a snapshot. It reports a replay that differs from the
// machine's digest, as a load does.
func (m Machines) judgeTail(ctx context.Context, id string) (v tails.Verdict, err error) {
	stored, h, err := m.DB.LogOf(m.Kind, id).ReadHead(ctx)
	switch {
	case err != nil, !m.mayStore(&stored, &h):
	case m.OwnMove(stored.Pos):
		v = tails.Confirmed
	default:
		err = parallel.Contain(func() error {
			return m.DB.Callbacks.Run(func() (err error) {
				v, err = m.judgeReplay(ctx, id, stored.Seq)
				return err
			})
		})
	}
	switch {
	case core.IsOutage(err):
	case core.IsProgramError(err), errors.Is(err, parallel.ErrEnded):
		return tails.Foreign, nil
	case core.IsUnreadable(err), errors.Is(err, savepoint.ErrNotFound):
		return tails.Exempt, nil
	}
	return v, err
}

// judgeReplay is judgeTail for a machine that an earlier run has written up to seq.
func (m Machines) judgeReplay(ctx context.Context, id string, seq uint64) (tails.Verdict, error) {
	k := m.Kind
	r, err := m.DB.ReadState(ctx, k.At(id).Latest())
	if err != nil || r.Seq != seq || k.CheckDecodable(k.Value(r.State)) != nil {
		return tails.Exempt, err // A later move has made the machine this run's own.
	}
	h := &r.Latest
	match := core.SumUnknown
	if h.StateSeq == seq {
		match = m.DB.LogOf(k, id).MatchSum(ctx, seq, r.State, h.Version, h.State)
	}
	switch {
	case match == core.SumEqual || r.FirstApplied == 0:
		return tails.Confirmed, nil
	case match == core.SumDiffers || !k.SameRules(h.Version):
		return tails.Foreign, nil
	case k.Ended(h): // Nobody would notice a wrong result.
		return tails.Exempt, nil
	}
	return tails.Unconfirmed, nil
}

// Store leaves no machine in the cache that was not there before.
func (m Machines) Store(ctx context.Context, ids []string) ([]tails.Verdict, error) {
	db := m.DB
	k := m.Kind
	verdicts, unjudged := m.Judge(ctx, ids)
	var due []*core.Machine
	var uncached []string
	for i, id := range ids {
		if !verdicts[i].Stores() {
			continue
		}
		if k.InLongRewrite(id) && !db.Closed.Load() { // Once the database is closed, it ends early.
			verdicts[i] = tails.Busy
			k.Tails.Add(id)
			continue
		}
		due = append(due, core.NewMachine(k, id))
		if k.Cached(id) == nil {
			uncached = append(uncached, id)
		}
	}
	defer db.Cache.EvictUnwritten(k, uncached)
	ctx = core.WithoutMisses(ctx)
	err := db.WriteAll(ctx, due, true, func(machine *core.Machine) (*core.Ack, error) {
		ack := db.Write(ctx, k.At(machine.ID), core.OpFlush, savepoint.DefaultWriteOptions, func(d *core.Draft) error {
			return m.endTail(ctx, d)
		})
		if ack.Resolved() && core.IsUnreadable(ack.OwnError()) && !core.IsOutage(ack.OwnError()) {
			// The load has reported it.
			return nil, nil
		}
		return ack, nil
	})
	return verdicts, cmp.Or(unjudged, err)
}

// endTail adds a snapshot to the draft if its machine has a tail and can be loaded from a snapshot.
func (m Machines) endTail(ctx context.Context, d *core.Draft) error {
	db, k := m.DB, m.Kind
	if !m.lacksSnapshot(&d.Head, d.Seq) || !d.CanSnapshot() {
		return nil
	}
	if err := k.CheckDecodable(d.Value()); err != nil {
		db.Log.Warn("a machine gets no snapshot, because its state could not be loaded from one: a changed rule would also apply to its last moves",
			"kind", k.Name, "id", d.Machine.ID, "error", err)
		return nil
	}
	return d.ClosingSnapshot(ctx)
}

// EnsureNoTailAtClose reports whether a machine will have no tail once this server has closed, and
// makes sure of that. stored and h are the machine's head.
func (m Machines) EnsureNoTailAtClose(ctx context.Context, id string, stored *engine.Head, h *record.Head) (bool, error) {
	switch {
	case !tails.Has(h, stored.Seq), m.OwnMove(stored.Pos) && m.mayStore(stored, h):
		return true, nil
	case !m.Writes():
		return false, nil
	}
	v, err := m.judgeTail(ctx, id)
	if err != nil {
		return false, err
	}
	if v.Stores() {
		m.Kind.Tails.Add(id) // It may have been exempt in an earlier run.
		return true, nil
	}
	now, _, err := m.DB.LogOf(m.Kind, id).ReadHead(ctx)
	return now.Token != stored.Token, err // It has just been played, or got its snapshot.
}
