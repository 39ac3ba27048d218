package core

import (
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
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
	return from == to || k.Legal == nil || k.Importing || k.Legal[from][to] || k.leavesNewerPhase(from, to)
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

// acceptsLossOfPhase reports whether Options.AcceptLossOf lets machines be in a phase that Legal
// does not list.
func (k *Kind) acceptsLossOfPhase(phase string) bool {
	return k.Fields.Accepted.Covers(k.Name, kindnote.PhaseName(phase))
}

// orAcceptPhase ends an error about a phase that Legal does not list.
func (k *Kind) orAcceptPhase(phase string) string {
	return "; if the machine may stay in that phase for good, accept that" +
		k.Fields.Accepted.Advice(k.Name, kindnote.PhaseName(phase))
}

// A PhaseStanding says whether a machine may be stored in a phase, and why.
type PhaseStanding uint8

// The results of [Kind.StandingOf].
const (
	PhasePermitted PhaseStanding = iota // by Legal or a rollback, or a migration can rename it
	PhaseAccepted                       // only by Options.AcceptLossOf
	PhaseRefused                        // the machine would keep Register from accepting the kind
)

// StandingOf decides whether a machine of a version may be stored in a phase. Register and all
// writes ask it, so that no write can keep its own release from starting again.
//
// After a rollback to this version, the machines of this and older versions may still have the
// newer version's names for their phases.
func (k *Kind) StandingOf(phase string, version uint64) PhaseStanding {
	switch {
	case k.Legal == nil, k.KnowsPhase(phase), k.Upcasts(version):
		return PhasePermitted
	case k.RolledBack && version <= k.PackedVersion, k.Fields.Waiver.LacksPhase(phase):
		return PhasePermitted
	case k.acceptsLossOfPhase(phase):
		return PhaseAccepted
	}
	return PhaseRefused
}

// CheckPhase returns a *RefusedError if a write of a version must not leave the machine id in a
// phase. was is the machine's head before the write. Only the end of a write counts.
func (k *Kind) CheckPhase(id string, was *record.Head, phase string, version uint64) error {
	stays := !was.Deleted && was.Phase == phase && was.Version == version
	if stays || k.StandingOf(phase, version) != PhaseRefused {
		return nil
	}
	illegal := fmt.Errorf("%w: the machine would end in phase %q, which Legal does not list: list the phase, choose another point, or correct the code that leads there%s",
		savepoint.ErrIllegal, phase, k.orAcceptPhase(phase))
	return savepoint.Refusal(k.Name, id, "", errors.New(savepoint.NotPossible), illegal)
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
	if k.Legal == nil || k.Importing {
		return nil
	}
	phase, err := k.PhaseOf(value)
	if err != nil {
		return err
	}
	if k.KnowsPhase(phase) {
		return nil
	}
	if k.acceptsLossOfPhase(phase) {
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
