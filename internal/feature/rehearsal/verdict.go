package rehearsal

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/keystore"
)

// This file gives the verdict on a release, for [Rehearse] and for [CheckStart], which differ only
// in the moves that they replay. It is a problem if:
//
//   - A move of the release's own minor version replays differently.
//   - Store.At would refuse a state of an older version that the kind does not give up.
//   - Store.At would refuse a state of a withdrawn release whose minor version this one reuses.
//   - A load would apply other rules to the last moves of a machine.

// judge adds the results for the machines of one kind to the report. unsteady holds the names of the
// events that are known to be nondeterministic.
func (r *rehearser) judge(k *core.Kind, trials []trial, unsteady map[string]bool) {
	var running uint64 // the latest version that has played a machine
	for i := range trials {
		running = max(running, trials[i].version)
	}
	newRules := running > 0 && k.GivesUp(running)
	var lost, exposed []*trial
	advised := map[errs.Remedy]bool{} // Many machines usually share one cause.
	for i := range trials {
		t := &trials[i]
		r.rep.Moves += t.moves
		if t.unreplayable {
			r.rep.Unreplayable++
		}
		newRules = newRules || t.changesRuleOf(running)
		if t.exposed {
			exposed = append(exposed, t)
		}
		switch err := t.verdict(unsteady); {
		case err != nil:
			remedy := r.remedy(k, t, err)
			repeats := advised[remedy]
			if remedy != "" && !repeats {
				err = fmt.Errorf("%w; what to do: %w", err, remedy)
				advised[remedy] = true
				if t.cause.Declared && losesReplays(k, t) && remedy != errs.NeverStored {
					err = fmt.Errorf("%w; in any case, %s", err, errs.KeepOrGiveUp)
				}
			}
			if errors.Is(err, errs.ErrKeyStore) { // Otherwise it would look like a newer Kind.Version.
				err = fmt.Errorf("%w: %w", keystore.ErrNoKey, err)
			}
			r.rep.Problems = append(r.rep.Problems, findings.Problem{Kind: k.Name, ID: t.id, Err: err, Repeats: repeats})
		case losesReplays(k, t):
			lost = append(lost, t)
		case !t.finished && t.Change == nil && (t.Uncompared || slices.ContainsFunc(t.Differences, isUnrecorded)):
			r.rep.Uncompared++
		}
	}
	r.rep.NewRules = r.rep.NewRules || newRules
	r.reportLost(k, lost, len(trials))
	if !k.SameRules(running) {
		r.reportExposed(k, exposed, newRules)
		r.warnOfPanic(k, trials, running)
	}
}

// changesRuleOf reports whether moves of the given version have replayed differently.
func (t *trial) changesRuleOf(version uint64) bool {
	return version > 0 && (t.RecordedChange == version || (t.Change != nil && t.Change.Version == version))
}

// losesReplays reports whether the release is to blame for past states that cannot be read. The
// target of a rollback is not, because the operator has accepted that loss.
func losesReplays(k *core.Kind, t *trial) bool {
	return t.Lost > 0 && (k.Reuses(t.Lost) || (t.Lost < k.PackedVersion && !k.RolledBack))
}

func isUnrecorded(d verification.SuspectDivergence) bool { return !d.Recorded }

// remedy says what to do about err, the result of verdict. It returns "" if err already says so.
func (r *rehearser) remedy(k *core.Kind, t *trial, err error) errs.Remedy {
	switch {
	case t.stale || t.cause.Moved || core.IsUnknownVersion(err):
		return ""
	case t.cause.Recorded && !k.Upcasts(t.version):
		return errs.ChangedRecorded
	case t.cause.Declared && t.version <= k.PackedVersion:
		return r.unstoredRemedy(k)
	case len(t.cause.Added) > 0:
		return errs.Remedy(fmt.Sprintf(errs.NewFields, strings.Join(t.cause.Added, ", ")))
	case errors.As(err, new(*savepoint.MigrationError)):
		return errs.FailedMigration
	case errors.Is(err, savepoint.ErrShape):
		return errs.Misfit
	case k.Fields.Lossy || t.version > k.PackedVersion:
		return errs.ChangedByLoss
	case t.err != nil || errors.Is(err, savepoint.ErrProgram):
		return errs.FailedFunction
	case k.Upcasts(t.version):
		return errs.ChangedByMigration
	}
	return errs.ChangedApply
}

// reportLost reports the machines that would lose past states, out of tried machines.
func (r *rehearser) reportLost(k *core.Kind, lost []*trial, tried int) {
	if len(lost) == 0 {
		return
	}
	t := lost[0]
	for _, other := range lost {
		if other.Lost > t.Lost || (other.Lost == t.Lost && !t.isDescribed() && other.isDescribed()) {
			t = other
		}
	}
	example := fmt.Sprintf("%.60q", t.id)
	if t.Change != nil {
		example += fmt.Sprintf(" (%s)", t.Change)
	}
	v := savepoint.UnpackVersion(t.Lost)
	from := savepoint.V(v.Major, v.Minor+1, 0)
	if v.Major < k.Version.Major {
		from = savepoint.V(v.Major+1, 0, 0)
	}
	if k.Reuses(t.Lost) {
		r.problem(k.Name, "", fmt.Errorf("version %s cannot replay the moves of version %s, which was rolled back, in %d of %s, such as %s, and one minor version cannot have two rules; "+
			"what to do: raise Kind.Version to %s, and also %s: savepoint.V(%d, %d, 0)",
			k.Version, v, len(lost), plural.Count(tried, "machine"), example, from, errs.KeepOrGiveUp, from.Major, from.Minor))
		return
	}
	r.problem(k.Name, "", fmt.Errorf("version %s cannot replay the moves of older versions in %d of %s, such as those of version %s in %s; what to do: %s: savepoint.V(%d, %d, 0)",
		k.Version, len(lost), plural.Count(tried, "machine"), v, example, errs.KeepOrGiveUp, from.Major, from.Minor))
}

// isDescribed reports whether it is known which field a changed rule affects.
func (t *trial) isDescribed() bool { return t.Change != nil && t.Change.What != "" }

// reportExposed reports the machines whose last moves the release would replay, with nothing to
// compare the result with. That is a problem if the release is known to change a rule.
func (r *rehearser) reportExposed(k *core.Kind, exposed []*trial, newRules bool) {
	if len(exposed) == 0 {
		return
	}
	err := fmt.Errorf("a changed rule would also apply to the last moves of %s, such as %.60q; what to do if a rule has changed: %w",
		plural.Count(len(exposed), "machine"), exposed[0].id, r.unstoredRemedy(k))
	if newRules || slices.ContainsFunc(exposed, func(t *trial) bool { return k.GivesUp(t.version) }) {
		r.problem(k.Name, "", err)
		return
	}
	r.rep.Warnings = append(r.rep.Warnings, findings.Problem{Kind: k.Name, Err: err})
	r.log.Warn("the rehearsal cannot tell whether this release changes some machines",
		"kind", k.Name, "problem", err)
}

// warnOfPanic warns if Apply panics for a move that the running version has recorded. That move is
// safe, but the next one may panic too, as when a new field is a nil map.
func (r *rehearser) warnOfPanic(k *core.Kind, trials []trial, running uint64) {
	i := slices.IndexFunc(trials, func(t trial) bool { return !t.finished && t.Panic != nil && t.Panic.Version == running })
	if i < 0 {
		return
	}
	t := &trials[i]
	err := fmt.Errorf("%s: the recorded state stays, but make sure that this release can continue the stored games", t.Panic)
	r.rep.Warnings = append(r.rep.Warnings, findings.Problem{Kind: k.Name, ID: t.id, Err: err})
	r.log.Warn("the rehearsal found that Apply panics for a recorded move", "kind", k.Name, "id", t.id, "problem", err)
}
