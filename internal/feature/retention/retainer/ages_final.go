package retainer

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file tells for how long the phases of a kind have been final.
//
// Adding a phase to Kind.Final ends games that may have been inactive for long. They expire only
// once the phase has been final for Policy.grace, so that the release can be rolled back. Without
// the note, all phases count as new. That delays nothing in a new database, whose records start to
// age at the same pass.

// finalNote holds a duration for each phase rather than a starting time, because a rollback to a
// release that does not know the note advances the Clock too.
type finalNote struct {
	Phases  []finalPhase  // sorted by name
	Counted time.Duration // the Clock's reading up to which Phases have been counted
}

type finalPhase struct {
	Name string
	For  time.Duration // at most rollbackGrace, so that the note then stops changing
}

var finalNotes = notes.Declare[finalNote](notes.Spec{Name: record.NoteFinal, What: "the time for which a kind's phases have been final", IfCorrupt: notes.Ignore})

// count adds the time that this process has run since n.Counted to the phases in final.
func (n *finalNote) count(c *Clock, final map[string]bool) {
	now := c.Now()
	uncounted := min(now-n.Counted, time.Since(c.start))
	elapsed := max(0, uncounted)
	for i := range n.Phases {
		if p := &n.Phases[i]; final[p.Name] && p.For < rollbackGrace {
			p.For = min(p.For+elapsed, rollbackGrace)
			n.Counted = now
		}
	}
}

// adopt makes n list exactly the phases in final.
func (n *finalNote) adopt(c *Clock, final map[string]bool) {
	var phases []finalPhase
	for _, name := range slices.Sorted(maps.Keys(final)) {
		if i := slices.IndexFunc(n.Phases, func(p finalPhase) bool { return p.Name == name }); i >= 0 {
			phases = append(phases, n.Phases[i])
		} else {
			phases = append(phases, finalPhase{Name: name})
			n.Counted = c.Now()
		}
	}
	n.Phases = phases
}

// updateFinalPhases stores the final phases of a kind, and returns those that have not been final
// for long enough to expire. A kind without PurgeAfter keeps the note too, as its records age too.
func (p *pass) updateFinalPhases(k *kind) map[string]bool {
	newlyFinal := maps.Clone(k.Final)
	if !k.machines.MayExpire() {
		return newlyFinal
	}
	if k.firstPass.IsZero() {
		k.firstPass = time.Now()
	}
	var phases []finalPhase
	err := finalNotes.Of(k.Stored).Update(p.ctx, p.catalog.Notes, func(n *finalNote) error {
		n.count(p.ages, k.Final)
		n.adopt(p.ages, k.Final)
		phases = n.Phases
		return nil
	})
	if err != nil && time.Since(k.firstPass) >= k.policy.grace() {
		return nil // On a full disk, the pass has to go on and make room.
	}
	if err != nil && p.ctx.Err() == nil && p.catalog.Writable() == nil {
		p.catalog.Log.Warn("cannot store since when the kind's phases have been final: finished machines may expire up to a day late", "kind", k.Name, "error", err)
	}
	for _, phase := range phases {
		if phase.For >= k.policy.grace() {
			delete(newlyFinal, phase.Name)
		}
	}
	return newlyFinal
}

// awaitsGrace reports whether a machine is finished only because its phase has just become final.
// ArchiveAfter has to wait too, because its records would expire in the archive even if the release
// were rolled back.
func (p *pass) awaitsGrace(k *kind, h *record.Head, eh *engine.Head) bool {
	newlyFinished := !h.Deleted && p.newlyFinal[h.Phase]
	if !newlyFinished {
		return false
	}
	expires := k.policy.PurgeAfter > 0 && k.machines.MayExpire()
	return expires && eh.Pos <= p.ages.Older(k.policy.grace())
}

// countFinal stores the time since the last pass, which a restart would otherwise lose. Only a pass
// changes the list of phases, because a command-line tool may have other ones than the server.
func (r *Retainer) countFinal(ctx context.Context) {
	for _, k := range r.limitedKinds() {
		if len(k.Final) > 0 && k.machines.MayExpire() {
			_ = finalNotes.Of(k.Stored).Update(ctx, r.catalog.Notes, func(n *finalNote) error { // The next pass reports an error.
				n.count(r.ages, k.Final)
				return nil
			})
		}
	}
}
