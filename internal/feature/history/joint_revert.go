package history

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// A reversion is what the calls of RevertTo in one Update do to one machine.
type reversion struct {
	to       uint64 // the stored record whose state it returns to
	changed  []jointChange
	takeBack bool // the caller accepts a split
}

// reverts holds the reversions of one Update. It is the Update's [core.Veto], because only after
// the callback is it known which sides go back.
type reverts map[*core.Draft]reversion

// noteReversion notes that the draft of b returns to the state s. That replaces an earlier call.
func noteReversion(b *core.Borrowed, s *core.LoadedState) error {
	d, m := b.Draft, b.Draft.Machine
	changed, err := changesTo(b.Ctx, d.DB, m.Kind, m.ID, m.Seq, &m.Head, s)
	if err != nil {
		return err
	}
	veto := b.Veto()
	if *veto == nil {
		*veto = reverts{}
	}
	(*veto).(reverts)[d] = reversion{s.Seq, changed, d.Options.TakeBack}
	return nil
}

// errSplits is the message for a player whose undo or redo would split a transaction.
var errSplits = errors.New("the game cannot return to that move, because another game is involved")

// Check refuses the Update if one of its machines splits a transaction without TakeBack.
func (r reverts) Check(ctx context.Context, drafts []*core.Draft) error {
	var all []jointChange
	since := int64(math.MaxInt64)
	splits := map[string]*Split{}
	for d, rev := range r {
		if rev.takeBack || len(rev.changed) == 0 {
			continue
		}
		splits[d.Machine.Key] = new(Split)
		for _, c := range rev.changed {
			all = append(all, c)
			since = min(since, c.time)
		}
	}
	if len(all) == 0 {
		return nil
	}
	slices.SortFunc(all, func(a, b jointChange) int { return cmp.Compare(a.pos, b.pos) })
	s := r.splitter(ctx, drafts, since)
	for _, c := range all {
		s.add(ctx, splits[c.key], c)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, d := range drafts {
		if m, split := d.Machine, splits[d.Machine.Key]; split != nil && split.Records > 0 {
			split.name(d.DB)
			return savepoint.Refusal(m.Kind.Name, m.ID, "", errSplits, split.Loss(m.Kind, m.ID, m.Seq, r[d].to))
		}
	}
	return nil
}

// splitter returns a splitter that knows what drafts do. since is the time of the earliest record
// that they take back or reinstate. A machine that was created since then and is deleted again
// needs no write.
func (r reverts) splitter(ctx context.Context, drafts []*core.Draft, since int64) *splitter {
	s := newSplitter(drafts[0].DB)
	for _, d := range drafts {
		m := d.Machine
		rev, reverted := r[d]
		cameAndWent := d.Head.Deleted && d.Head.Created >= since
		if d.Head.Deleted && (cameAndWent || d.Seq > m.Seq) {
			rev, reverted = reversion{}, true
		}
		if !reverted {
			continue
		}
		if cameAndWent { // After an error, its transactions count as split unless they are found.
			rev.changed, _, _ = changesOf(ctx, d.DB, m.Kind, m.ID, m.Seq, 0)
		}
		s.others[m.Key] = &lineage{readTo: rev.to, takenBack: [][2]uint64{{rev.to + 1, math.MaxUint64}}}
		s.going++
		if !savepoint.KeepsEvents(m.Kind.Strategy) {
			s.unlogged++
		}
		for _, c := range rev.changed {
			t := turn{c.tx.ID, c.undone}
			if keys := s.turned[t]; len(keys) == 0 || keys[len(keys)-1] != m.Key {
				s.turned[t] = append(keys, m.Key)
			}
		}
	}
	return s
}
