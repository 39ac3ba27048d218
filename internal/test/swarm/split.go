package swarm

import (
	"slices"

	"github.com/liap-tui/savepoint/report"
)

// warnSplit is part of the warning that one side of a transaction was taken back. An undo or a
// rollback may log it too; TestRevertTo_WarnsOfOneSide and TestMigrate_RestoreWarnsOfAnotherKind
// check those cases.
const warnSplit = "only one side of a transaction was taken back"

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
//  1. It counts every joint move that is taken back, and otherwise only undos and reinstated records.
//  2. It names only games that those transactions wrote to.
//  3. The log has a warning if it counts any, and otherwise none.
func (w *world) checkSplit(n name, m *machine, seq uint64, rep *report.Recover) {
	now, then := m.ancestors(m.seq()), m.ancestors(seq)
	var least, most int
	var sides []string
	for _, at := range slices.Concat(now, then) {
		r := m.record(at)
		undone := !slices.Contains(then, at)
		redone := !slices.Contains(now, at)
		if !r.Joint || (!undone && !redone) {
			continue
		}
		most++
		if undone && !r.WentBack && at > m.MaxBase && !r.Unlogged && !w.snapshotOnly(n) {
			least++
		}
		for _, side := range r.Sides {
			if side != n {
				sides = append(sides, w.kindName(side.Kind)+"/"+side.ID)
			}
		}
	}
	if rep.Joint < least || rep.Joint > most {
		w.fail("Recover: records of transactions", "%v: want %d to %d, got %d", n, least, most, rep.Joint)
	}
	w.expectWarning(warnSplit, rep.Joint > 0)
	for _, other := range rep.Others {
		if !slices.Contains(sides, other) {
			w.fail("Recover: names a game of another transaction", "%v: %s is not among %v", n, other, sides)
		}
	}
}
