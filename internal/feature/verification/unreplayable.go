package verification

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
)

// Not every difference costs a past state, since that state may be stored too. So a Verifier only
// collects the states in doubt, and leaves the verdict to the check that a read of them runs.

// A doubtedState is the state after record seq. other is as in rulesMet.
type doubtedState struct{ seq, other uint64 }

// doubt notes that the state after record seq may not be what was played, unless it is stored.
func (v *Verifier) doubt(seq uint64) {
	if first := v.replay.FirstApplied; first > 0 && first <= seq {
		v.doubts = append(v.doubts, doubtedState{seq, v.other})
	}
}

// doubtCopied doubts the state that the undo or rollback e has copied, because the replay
// continues from the copy without comparing it. After an import, nothing else may show a changed rule.
func (v *Verifier) doubtCopied(e *machinelog.Entry) {
	if source, _, ok := history.CopiedFrom(e.Seq, e.Record); ok && (v.declared || v.strict) {
		v.doubt(source)
	}
}

// checkDoubts sets Report.Unreplayable, for Store.Verify and a rehearsal.
func (v *Verifier) checkDoubts(ctx context.Context) error {
	reported := v.strict || v.Trial != nil
	if !reported || v.Kind.Patched != nil {
		return nil
	}
	slices.SortFunc(v.doubts, func(a, b doubtedState) int { return cmp.Compare(a.seq, b.seq) })
	var checked uint64 // A check may have to repeat an entire Rebuild, but then covers all states before it.
	for _, d := range v.doubts {
		if d.seq <= checked || (v.Report.Unreplayable && d.other <= v.Trial.Lost) {
			continue
		}
		span, err := history.CheckState(ctx, v.DB.LogOf(v.Kind, v.Machine.ID), d.seq, v.Start)
		switch {
		case errors.Is(err, errs.ErrGivenUp):
		case errors.Is(err, errs.ErrOtherRules):
			v.Report.Unreplayable = true
			if v.Trial == nil {
				return nil
			}
			v.Trial.Lost = max(v.Trial.Lost, d.other)
		case err != nil && !core.IsUnreadable(err):
			return err
		}
		checked = span.Until
	}
	return nil
}
