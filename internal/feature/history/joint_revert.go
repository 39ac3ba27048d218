package history

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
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
		drafts := b.DraftsOfTx()
		if drafts == nil {
			drafts = []*core.Draft{d}
		}
		all.warn(ctx, d.DB, drafts)
		*all = nil // The first draft reports for all.
	})
	return nil
}

// warn logs a warning for each machine that splits a transaction. drafts are all those of the
// Update.
func (r reverts) warn(ctx context.Context, db *core.DB, drafts []*core.Draft) {
	var all []jointChange
	since := int64(math.MaxInt64)
	for _, changed := range r {
		for _, c := range changed {
			all = append(all, c)
			since = min(since, c.time)
		}
	}
	if len(all) == 0 {
		return
	}
	slices.SortFunc(all, func(a, b jointChange) int { return cmp.Compare(a.pos, b.pos) })
	s := newSplitter(db, r.settlement(ctx, drafts, since))
	splits := map[string]*Split{}
	for d := range r {
		splits[d.Machine.Key] = new(Split)
	}
	for _, c := range all {
		s.add(ctx, splits[c.key], c)
	}
	for _, d := range drafts {
		if split := splits[d.Machine.Key]; split != nil {
			split.name(db)
			split.Warn(db, d.Machine.Kind, d.Machine.ID, "RevertTo")
		}
	}
}

// A settlement is what one Update does to the sides of earlier transactions.
type settlement struct {
	written   map[string]bool     // the keys of the machines that it corrects in any way
	reverted  map[uint64][]string // by transaction, the keys of the sides that it reverts or deletes
	takenBack int                 // the machines that it reverts or deletes
	unlogged  int                 // those among them that keep no records
}

// settlement returns what drafts do. since is the time of the earliest record that they take back
// or reinstate. A machine that was created since then and is deleted again needs no write.
func (r reverts) settlement(ctx context.Context, drafts []*core.Draft, since int64) *settlement {
	s := &settlement{written: map[string]bool{}, reverted: map[uint64][]string{}}
	for _, d := range drafts {
		m := d.Machine
		cameAndWent := d.Head.Deleted && d.Head.Created >= since
		if d.Seq == m.Seq && !cameAndWent {
			continue
		}
		s.written[m.Key] = true
		changed, reverted := r[d]
		if !reverted && !d.Head.Deleted {
			continue
		}
		s.takenBack++
		if !savepoint.KeepsEvents(m.Kind.Strategy) {
			s.unlogged++
		}
		if cameAndWent { // After an error, its transactions count as split unless they are found.
			changed, _ = changesOf(ctx, d.DB, m.Kind, m.ID, m.Seq, 0)
		}
		for _, c := range changed {
			keys := s.reverted[c.tx.ID]
			if len(keys) == 0 || keys[len(keys)-1] != m.Key {
				s.reverted[c.tx.ID] = append(keys, m.Key)
			}
		}
	}
	return s
}

// revertsAll reports whether the Update reverts or deletes every side of tx. That needs no search.
func (s *settlement) revertsAll(tx record.Transaction) bool {
	return tx.ID != 0 && len(s.reverted[tx.ID]) >= int(tx.Machines)
}

// settles reports whether the Update writes to every side of tx. A machine that keeps no records
// cannot show its transactions, so it may stand for any one side that was not found.
func (s *settlement) settles(tx record.Transaction, sides sides) bool {
	if slices.ContainsFunc(sides.found, func(other side) bool { return !s.written[other.key] }) {
		return false
	}
	if tx.ID == 0 {
		return s.settlesUnidentified(sides)
	}
	known := max(len(sides.found), len(s.reverted[tx.ID]))
	return known+s.unlogged >= int(tx.Machines)
}
