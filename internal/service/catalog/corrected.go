package catalog

import "context"

// correctedUpTo records that the given version of a kind has corrected the phases of all machines
// written up to position Pos; see maintain.Kind.CorrectPhases.
type correctedUpTo struct{ Version, Pos uint64 }

// SetCorrected records that the phases of all machines written up to position pos are correct. It
// does so only for a large kind.
func (k *Kind) SetCorrected(ctx context.Context, pos uint64) error {
	if large, err := k.IsLarge(ctx); !large || k.Untyped {
		return err
	}
	k.corrected.Store(true)
	return k.UpdateProgress(ctx, func(p *Progress) { p.Corrected = correctedUpTo{k.Version, pos} })
}

// extendCorrected advances the position that SetCorrected has recorded to the database's last
// position, because the writes of this process need no correction. It does nothing if other
// processes write too.
func (k *Kind) extendCorrected(ctx context.Context) error {
	if !k.corrected.Load() || k.catalog.OthersWrite {
		return nil
	}
	last, err := k.catalog.LastPosition(ctx)
	if err != nil {
		return err
	}
	return k.SetCorrected(ctx, last)
}
