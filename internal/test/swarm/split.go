package swarm

import (
	"errors"
	"fmt"
	"slices"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// These are parts of the warnings that a rollback with TakeBack, or the recovery of a corrupt game,
// has taken back one side of a transaction.
const (
	warnSplit       = "has taken back only one side of a transaction"
	warnForcedSplit = "machine recovered"
)

// options returns the options for the Update that runs cb.
func (cb *callback) options(opts []sp.WriteOption) []sp.WriteOption {
	if cb.whole {
		return opts
	}
	return append(slices.Clip(opts), sp.TakeBack())
}

// recoverOneSide recovers a game, with TakeBack if it is refused without. It must be refused exactly
// if its report counts a split transaction.
func recoverOneSide(s store, id string, o sp.RecoverOptions) (*report.Recover, error) {
	rep, err := s.Recover(ctx, id, o)
	_, refused := errors.AsType[*sp.LossError](err)
	if (err == nil || refused) && refused != (rep.Joint > 0) {
		return rep, fmt.Errorf("the report counts %d records of transactions, but the result is %v", rep.Joint, err)
	}
	if refused {
		o.TakeBack = true
		return s.Recover(ctx, id, o)
	}
	return rep, err
}

// undoOneSide checks that game n cannot undo its side of a transaction that has just been made.
func (w *world) undoOneSide(n name) {
	m, undo := w.Model[n], step{what: "undo"}
	if m == nil || w.snapshotOnly(n) || !w.on("undo") || !w.splits(n, m, m.seq()) {
		return
	}
	if to, _, err := w.draft(n).target(undo); err != nil || to != m.seq()-1 {
		return
	}
	w.change("undo one side of a transaction in", n, nil, sp.ErrRefused, func() error {
		_, err := w.stores[n.Kind].update(n.ID, &callback{steps: []step{undo}, whole: true})
		return err
	})
	w.nextStep()
}

// splits reports whether taking back record seq of game m certainly splits a transaction, because
// another game has not taken back its side.
func (w *world) splits(n name, m *machine, seq uint64) bool {
	r := m.record(seq)
	if !r.Joint || r.WentBack || seq <= m.MaxBase || r.Unlogged || w.snapshotOnly(n) {
		return false
	}
	return slices.ContainsFunc(r.Sides, func(side name) bool {
		other, found := w.Model[side], false
		if side == n || other == nil {
			return false
		}
		inEffect := other.ancestors(other.seq())
		for at := other.First + 1; at <= other.seq(); at++ {
			if o := other.record(at); o.Joint && o.Time == r.Time && slices.Equal(o.Sides, r.Sides) {
				if !slices.Contains(inEffect, at) {
					return false
				}
				found = true
			}
		}
		return found
	})
}

// trade tries a few random transactions until one has written to game n and to another. Most fail
// or write to one game only, so a recovery would seldom meet one.
func (w *world) trade(n name) {
	for range 10 {
		w.opAcross(n)
		w.nextStep()
		if m := w.Model[n]; m != nil && m.last().Joint {
			return
		}
	}
}

// checkSplit checks what the report of a recovery of game m to seq says about transactions:
//
//  1. It counts every move whose other side stays in effect, and only records of transactions.
//  2. It names only games that those transactions wrote to.
func (w *world) checkSplit(n name, m *machine, seq uint64, rep *report.Recover) {
	now, then := m.ancestors(m.seq()), m.ancestors(seq)
	var least, most int
	var sides []string
	compacted := seq < m.MaxBase
	for _, at := range slices.Concat(now, then) {
		r := m.record(at)
		undone := !slices.Contains(then, at)
		redone := !slices.Contains(now, at)
		compacted = compacted || ((undone || redone) && at <= m.MaxBase)
		if !r.Joint || (!undone && !redone) {
			continue
		}
		most++
		if undone && w.splits(n, m, at) {
			least++
		}
		for _, side := range r.Sides {
			if side != n {
				sides = append(sides, w.kindName(side.Kind)+"/"+side.ID)
			}
		}
	}
	if w.snapshotOnly(n) {
		most = 1 // Only the time of its latest transaction is known, even if that was taken back.
	} else if compacted {
		most++ // That time also stands for the compacted records.
	}
	if rep.Joint < least || rep.Joint > most {
		w.fail("Recover: records of transactions", "%v: want %d to %d, got %d", n, least, most, rep.Joint)
	}
	for _, other := range rep.Others {
		if !slices.Contains(sides, other) {
			w.fail("Recover: names a game of another transaction", "%v: %s is not among %v", n, other, sides)
		}
	}
}
