package history

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
)

// reverts holds what the calls of RevertTo in one Update change. Their transactions are searched
// together when the Update is queued, because only then is it known which sides it writes to.
type reverts map[*core.Draft][]jointChange

// warnOfSplit arranges a warning if a return to the state after the stored record seq splits a
// transaction, unless the same Update also writes to the other sides.
func warnOfSplit(b *core.Borrowed, seq uint64) error {
	ctx, d, m := b.Ctx, b.Draft, b.Draft.Machine
	changed, err := changesOf(ctx, d.DB, m.Kind, m.ID, m.Seq, seq)
	if err != nil {
		return err
	}
	all := core.SharedInTx[reverts](b)
	if *all == nil {
		*all = reverts{}
	}
	(*all)[d] = changed // This replaces the changes of an earlier call.
	d.WhenQueued(func() {
		all.warn(ctx, d.DB, b.DraftsOfTx())
		*all = nil // The first draft reports for all.
	})
	return nil
}

// warn logs a warning for each machine that splits a transaction. drafts are those of the DB.Update,
// or nil.
func (r reverts) warn(ctx context.Context, db *core.DB, drafts []*core.Draft) {
	type change struct {
		jointChange
		of *core.Draft
	}
	var all []change
	since := int64(math.MaxInt64)
	for d, changed := range r {
		for _, c := range changed {
			all = append(all, change{c, d})
			since = min(since, c.time)
		}
	}
	if len(all) == 0 {
		return
	}
	slices.SortFunc(all, func(a, b change) int { return cmp.Compare(a.pos, b.pos) })
	s := newSplitter(ctx, db)
	s.settled = r.settledBy(drafts, since)
	splits := map[*core.Draft]*Split{}
	var order []*core.Draft
	for _, c := range all {
		if splits[c.of] == nil {
			splits[c.of] = new(Split)
			order = append(order, c.of)
		}
		s.add(ctx, splits[c.of], c.jointChange)
	}
	for _, d := range order {
		splits[d].name(db)
		splits[d].Warn(db, d.Machine.Kind, d.Machine.ID, "RevertTo")
	}
}

// settledBy returns a function that reports whether drafts change the other sides of a transaction
// too. since is the time of the earliest record that they take back or reinstate. A machine that was
// created since then and is deleted again needs no write.
//
// If no other side was found, it reports whether the drafts revert or delete any other machine.
func (r reverts) settledBy(drafts []*core.Draft, since int64) func(transaction) bool {
	settled := map[string]bool{}
	takenBack := 0
	for _, d := range drafts {
		if d.Seq > d.Machine.Seq || (d.Head.Deleted && d.Head.Created >= since) {
			settled[d.Machine.Key] = true
			if _, reverted := r[d]; reverted || d.Head.Deleted {
				takenBack++
			}
		}
	}
	return func(tx transaction) bool {
		if len(tx.others) == 0 {
			return takenBack > 1
		}
		return !slices.ContainsFunc(tx.others, func(w write) bool { return !settled[w.key] })
	}
}
