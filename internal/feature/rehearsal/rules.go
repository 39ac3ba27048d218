package rehearsal

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/report"
)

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

// maxExamples is how many machines the warning of a changed rule names.
const maxExamples = 3

// declaredEffect ends the warning of a changed rule.
const declaredEffect = "their states stay as they were played, " +
	"but replays and undo can stop at those moves, unless a branch on Meta.Version keeps the old rule"

// warnOfRules says how many machines replay differently because a version has declared other rules.
// It warns for each version that has played such moves, the latest first, so that an accident
// stands out from the changes of earlier releases. tried is how many machines were rehearsed.
func (r *rehearser) warnOfRules(k *core.Kind, ids []string, trials []trial, tried int) {
	var running uint64 // the latest version that has played a machine
	var recordedChange uint64
	var exposed []string
	changed := map[uint64][]int{}
	for i := range trials {
		running = max(running, trials[i].version)
		recordedChange = max(recordedChange, trials[i].RecordedChange)
		if trials[i].exposed {
			exposed = append(exposed, ids[i])
		}
		if c := trials[i].Change; c != nil {
			changed[c.Version] = append(changed[c.Version], i)
		}
	}
	newRules := changed[running] != nil || (running > 0 && recordedChange == running)
	r.rep.NewRules = r.rep.NewRules || newRules
	if k.SameRules(running) { // The release declares nothing new.
		return
	}
	r.reportExposed(k, exposed, newRules)
	r.warnOfPanic(k, ids, trials, running)
	for _, version := range slices.Backward(slices.Sorted(maps.Keys(changed))) {
		err := fmt.Errorf("version %s replays the moves of version %s differently in %d of %s in play, such as %s: %s",
			k.Version, savepoint.UnpackVersion(version), len(changed[version]), plural.Count(tried, "machine"),
			examplesOf(changed[version], ids, trials), declaredEffect)
		r.rep.Warnings = append(r.rep.Warnings, findings.Problem{Kind: k.Name, Err: err})
		r.db.Log.Warn("the rehearsal found that this release changes a rule", "kind", k.Name, "problem", err)
	}
}

// warnOfPanic warns if Apply panics for a move that the running version has recorded. That move is
// safe, but the next one may panic too, as when a new field is a nil map.
func (r *rehearser) warnOfPanic(k *core.Kind, ids []string, trials []trial, running uint64) {
	i := slices.IndexFunc(trials, func(t trial) bool { return t.Panic != nil && t.Panic.Version == running })
	if i < 0 {
		return
	}
	err := fmt.Errorf("%s: the recorded state stays, but make sure that this release can continue the stored games", trials[i].Panic)
	r.rep.Warnings = append(r.rep.Warnings, findings.Problem{Kind: k.Name, ID: ids[i], Err: err})
	r.db.Log.Warn("the rehearsal found that Apply panics for a recorded move", "kind", k.Name, "id", ids[i], "problem", err)
}

// examplesOf names a few of the machines with the given indexes, preferably with a field that
// differs.
func examplesOf(indexes []int, ids []string, trials []trial) string {
	var described, others []string
	for _, i := range indexes {
		example := fmt.Sprintf("%.60q (%s)", ids[i], trials[i].Change)
		if trials[i].Change.What == "" {
			others = append(others, example)
			continue
		}
		described = append(described, example)
		if len(described) == maxExamples {
			break
		}
	}
	all := append(described, others...)
	return strings.Join(all[:min(len(all), maxExamples)], ", ")
}

// reportExposed reports the machines whose last moves the release would replay, with nothing to
// compare the result with. That is a problem if other machines show that it changes a rule.
func (r *rehearser) reportExposed(k *core.Kind, ids []string, newRules bool) {
	if len(ids) == 0 {
		return
	}
	err := fmt.Errorf("a changed rule would also apply to the last moves of %s, such as %.60q; what to do if a rule has changed: %w",
		plural.Count(len(ids), "machine"), ids[0], r.unstoredRemedy(k))
	if newRules {
		r.problem(k.Name, "", err)
		return
	}
	r.rep.Warnings = append(r.rep.Warnings, findings.Problem{Kind: k.Name, Err: err})
	r.db.Log.Warn("the rehearsal cannot tell whether this release changes some machines",
		"kind", k.Name, "problem", err)
}
