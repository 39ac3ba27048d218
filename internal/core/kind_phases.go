package core

import (
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// PhaseOf returns the phase of value, a *S. It returns a panic in Phase as an error.
func (k *Kind) PhaseOf(value any) (p string, err error) {
	defer savepoint.Guard("Phase", &err)
	return k.Phase(value), nil
}

// LearnPhases collects the phases that a machine of a kind with Legal may be in.
func (k *Kind) LearnPhases() {
	k.inPhases.Store(engine.OtherPhases, true)
	for from, tos := range k.Legal {
		k.inPhases.Store(from, true)
		for to := range tos {
			k.inPhases.Store(to, true)
		}
	}
	if phase, err := k.firstPhase(); err == nil {
		k.inPhases.Store(phase, true)
	}
}

// firstPhase returns the phase of the state that New returns.
func (k *Kind) firstPhase() (phase string, err error) {
	err = k.callbacks.Run(func() error {
		enc, err := k.EncodeInitial()
		if err != nil {
			return err
		}
		st, err := k.Decode(enc)
		if err == nil {
			phase, err = k.PhaseOf(k.Value(st))
		}
		return err
	})
	return phase, err
}

// AllowsTransition reports whether Legal allows a phase transition.
func (k *Kind) AllowsTransition(from, to string) bool {
	return from == to || k.Legal == nil || k.Legal[from][to] || k.leavesNewerPhase(from, to)
}

// leavesNewerPhase reports whether a transition leads from a phase of a release that was rolled
// back to one that Legal lists.
func (k *Kind) leavesNewerPhase(from, to string) bool {
	return k.Fields.Waiver != nil && !k.KnowsPhase(from) && k.KnowsPhase(to)
}

// KnowsPhase reports whether Legal mentions a phase.
func (k *Kind) KnowsPhase(phase string) bool {
	_, known := k.inPhases.Load(phase)
	return known
}

// AcceptsLossOfPhase reports whether Options.AcceptLossOf lets machines be in a phase that Legal
// does not list.
func (k *Kind) AcceptsLossOfPhase(phase string) bool {
	return k.Fields.Accepted.Covers(k.Name, kindnote.PhaseName(phase))
}

// orAcceptPhase ends an error about a phase that Legal does not list.
func (k *Kind) orAcceptPhase(phase string) string {
	return "; if the machine may stay in that phase for good, accept that" +
		k.Fields.Accepted.Advice(k.Name, kindnote.PhaseName(phase))
}

// mayStorePhase reports whether Register would accept the kind again with a machine in a phase.
// It must accept no more than checkPhases in package registration.
func (k *Kind) mayStorePhase(phase string) bool {
	return k.Legal == nil || k.KnowsPhase(phase) || k.RolledBack ||
		k.AcceptsLossOfPhase(phase) || k.Fields.Waiver.LacksPhase(phase)
}

// checkResultPhase refuses a write that leads into a phase that would keep this release from
// starting again. That is possible with records to which Legal does not apply, such as an undo.
func (d *Draft) checkResultPhase() error {
	m := d.Machine
	stays := m.Exists() && d.Head.Phase == m.Head.Phase && d.Head.Version == m.Head.Version
	if stays || d.Seq == m.Seq || d.Head.Deleted {
		return nil
	}
	forOlderRelease := d.Head.Version != m.Kind.PackedVersion || d.olderPhase != ""
	if forOlderRelease || m.Kind.mayStorePhase(d.Head.Phase) {
		return nil
	}
	return m.unlistedPhase(d.Head.Phase)
}

// CheckPhaseOf is like checkResultPhase, for a state that is not in a draft yet, as in a dry run.
func (m *Machine) CheckPhaseOf(db *DB, st *any) error {
	if m.Kind.Legal == nil {
		return nil
	}
	phase, err := db.PhaseOfLoaded(m.Kind, st)
	if err != nil || m.Kind.mayStorePhase(phase) {
		return err
	}
	return m.unlistedPhase(phase)
}

// unlistedPhase returns the *RefusedError for a write that would end in a phase that Legal lacks.
func (m *Machine) unlistedPhase(phase string) error {
	illegal := fmt.Errorf("%w: the machine would end in phase %q, which Legal does not list: list the phase, choose another point, or correct the code that leads there%s",
		savepoint.ErrIllegal, phase, m.Kind.orAcceptPhase(phase))
	return m.refusal("", errors.New(savepoint.NotPossible), illegal)
}

// setUpcastPhase updates the phase in the head of an upcast state, because migrations may rename
// phases.
func (k *Kind) setUpcastPhase(h *savepoint.Head, value any) {
	if phase, err := k.PhaseOf(value); err == nil {
		h.Phase = phase
	}
}

// checkUpcastPhase returns an error if migrations have left a value in a phase that Legal does
// not know.
func (k *Kind) checkUpcastPhase(value any) error {
	if k.Legal == nil {
		return nil
	}
	phase, err := k.PhaseOf(value)
	if err != nil {
		return err
	}
	if k.KnowsPhase(phase) {
		return nil
	}
	if k.AcceptsLossOfPhase(phase) {
		_, logged := k.inPhases.LoadOrStore(phase, true)
		if !logged {
			k.Fields.Log.Warn("migrations leave machines in a phase that the application does not know, so those machines are stuck in that phase: list the phase in Kind.Legal, or rename it in the state migration",
				"kind", k.Name, "phase", phase)
		}
		return nil
	}
	return fmt.Errorf("the migrated state is in phase %q, which Legal does not list, so the machine could never leave that phase: list the phase, or rename it in the state migration%s",
		phase, k.orAcceptPhase(phase))
}

// RecomputePhase recomputes the phase in h if the state was upcast, because migrations may rename
// phases.
func (db *DB) RecomputePhase(k *Kind, h *savepoint.Head, st *any) {
	if !h.Upcast {
		return
	}
	if phase, err := db.PhaseOfLoaded(k, st); err == nil {
		h.Phase = phase
	}
}

// checkLegal returns a *RefusedError if Kind.Legal does not allow the transition between the phases
// from and to.
func (m *Machine) checkLegal(event, from, to string) error {
	if m.Kind.AllowsTransition(from, to) {
		return nil
	}
	illegal := fmt.Errorf("%w: %q changes the phase from %q to %q, which Legal does not list",
		savepoint.ErrIllegal, event, from, to)
	return m.refusal(event, errors.New(savepoint.NotPossible), illegal)
}
