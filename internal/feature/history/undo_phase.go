package history

import (
	"context"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/timers"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// CheckReturn returns the error for the phase in which the draft would end if it went back to s now.
// was is the machine's head before the draft. Neither s nor the draft is changed.
func CheckReturn(ctx context.Context, d *core.Draft, was *record.Head, s *core.LoadedState) error {
	k, id, st := d.Machine.Kind, d.Machine.ID, s.State
	if k.Legal == nil {
		return nil
	}
	if k.Resume != nil { // It may change the phase.
		r, err := timers.Resume(ctx, d, id, s)
		if err == nil {
			st, err = k.Decode(r.Encoded)
		}
		if err != nil {
			return err
		}
	}
	phase, err := d.DB.PhaseOfLoaded(k, &st)
	if err != nil {
		return err
	}
	return k.CheckPhase(id, was, phase, k.PackedVersion)
}
