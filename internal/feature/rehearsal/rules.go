package rehearsal

import (
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// This file judges the last moves of a machine, which a load replays if no snapshot follows them.

// storesAtClose reports whether the running release will store the latest state of a machine before
// this one starts. A running server has put that into the extract. In its backup, only the
// machine's head h tells, and the server is assumed to have this release's settings.
func (r *rehearser) storesAtClose(k *core.Kind, id string, h *record.Head) bool {
	if r.rep.Running {
		return r.db.StoresTails(k) && !k.DropsFieldsOf(h) && !k.Upcasts(h.Version)
	}
	skipped, stores := r.closing[k.StoredName]
	_, skips := skipped[id]
	return stores && !skips
}

// compareTail is called for s, the latest state of a machine, if nothing stored has confirmed or
// contradicted it. It finds out whether the release would apply other rules to the last moves.
func (r *rehearser) compareTail(k *core.Kind, id string, s *core.LoadedState, t *trial) {
	h := &s.Latest
	replaysTail := !t.Closing && k.Patched == nil && tails.Has(h, s.Seq)
	if !replaysTail || h.Version > k.PackedVersion || k.SameRules(h.Version) {
		return
	}
	match := core.SumUnknown
	running := r.closing[k.StoredName][id]
	if running.Seq == s.Seq {
		match = k.MatchSum(s.State, running.Version, running.State)
	}
	switch {
	case running.Seq == s.Seq && k.SameRules(running.Version): // Any change has happened already.
	case match == core.SumUnknown:
		t.exposed = true
	case match == core.SumDiffers:
		t.Differences = append(t.Differences, verification.SuspectDivergence{
			Declared: true,
			Events:   t.Replayed,
			Divergence: report.Divergence{
				Seq:  s.Seq,
				At:   s.Seq,
				What: "a replay differs from the state that the running release loads",
			},
		})
	}
}

// unstoredRemedy says what to do about moves of other rules that no stored state follows.
func (r *rehearser) unstoredRemedy(k *core.Kind) errs.Remedy {
	switch {
	case !r.db.StoresTails(k):
		return errs.NeverStored
	case r.extract || r.rep.Running:
		return errs.SkippedMoves
	}
	return errs.UnstoredMoves
}
