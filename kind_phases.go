package savepoint

import (
	"fmt"
)

// phaseOf returns the phase of a value.
func (k *kind) phaseOf(value any) (p string, err error) {
	defer guard("Phase", &err)
	return k.phase(value), nil
}

// firstPhase returns the phase of the state that New returns.
func (k *kind) firstPhase() (phase string, err error) {
	err = k.callbacks.Run(func() error {
		enc, err := k.first()
		if err != nil {
			return err
		}
		st, err := k.decode(enc)
		if err == nil {
			phase, err = k.phaseOf(k.value(st))
		}
		return err
	})
	return phase, err
}

// allowed reports whether Legal allows a phase transition.
func (k *kind) allowed(from, to string) bool {
	return from == to || k.legal == nil || k.legal[from][to] || k.leavesNewerPhase(from, to)
}

// leavesNewerPhase reports whether a transition leads from a phase of a release that was rolled back
// to one that Legal lists.
func (k *kind) leavesNewerPhase(from, to string) bool {
	return k.fields.Waiver != nil && !k.knowsPhase(from) && k.knowsPhase(to)
}

// knowsPhase reports whether Legal mentions a phase.
func (k *kind) knowsPhase(phase string) bool {
	_, known := k.inPhases.Load(phase)
	return known
}

// setUpcastPhase updates the phase in the head of an upcast state, because migrations may rename
// phases.
func (k *kind) setUpcastPhase(h *Head, value any) {
	if phase, err := k.phaseOf(value); err == nil {
		h.Phase = phase
	}
}

// checkUpcastPhase returns an error if migrations have left a value in a phase that Legal does
// not know.
func (k *kind) checkUpcastPhase(value any) error {
	if k.legal == nil {
		return nil
	}
	phase, err := k.phaseOf(value)
	if err != nil {
		return err
	}
	if k.knowsPhase(phase) {
		return nil
	}
	if k.fields.AnyPhase {
		if _, logged := k.inPhases.LoadOrStore(phase, true); !logged {
			k.fields.Log.Warn("migrations leave machines in a phase that the application does not know, so those machines are stuck in that phase: list the phase in Kind.Legal, or rename it in the state migration", "kind", k.name, "phase", phase)
		}
		return nil
	}
	return fmt.Errorf("the migrated state is in phase %q, which Legal does not list, so the machine could never leave that phase: list the phase, or rename it in the state migration", phase)
}
