package savepoint

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
)

// After a rollback, or an import without the game's type, every later Register calls correctPhases.
// A large kind records up to which position that is done, so that it need not read all heads again.

// correctedUpTo records that correctPhases, run by the given version of a kind, has handled all
// machines written up to position Pos.
type correctedUpTo struct{ Version, Pos uint64 }

// eachUncorrected calls fn with each head whose phase correctPhases may still have to correct.
func (db *DB) eachUncorrected(ctx context.Context, k *kind, fn func(key string, stored *engine.Head)) error {
	p, _, err := db.readProgress(ctx, k)
	if err != nil {
		return err
	}
	if from := p.Corrected.Pos; p.Corrected.Version == k.packed {
		machines, err := db.machinesOf(ctx, k)
		if err != nil {
			return err
		}
		last, err := db.lastPosition(ctx)
		if err != nil {
			return err
		}
		if from <= last && last-from <= uint64(machines) {
			if w, err := db.writtenBetween(ctx, k, from, last); err != nil {
				return err
			} else if w.complete {
				return db.headsOfIDs(ctx, k, w.ids, fn)
			}
		}
	}
	return db.eng.Scan(ctx, k.keyOf(""), "", 0, func(key string, stored engine.Head) error {
		fn(key, &stored)
		return nil
	})
}

// setCorrected records that correctPhases has handled all machines written up to position pos. It
// does so only for a large kind.
func (db *DB) setCorrected(ctx context.Context, k *kind, pos uint64) error {
	if large, err := db.isLarge(ctx, k); !large || k.untyped() {
		return err
	}
	k.corrected.Store(true)
	return db.updateProgress(ctx, k, func(p *kindProgress) { p.Corrected = correctedUpTo{k.packed, pos} })
}

// extendCorrected advances the position that setCorrected has recorded to the database's last
// position, because the writes of this process need no correction. It does nothing if other
// processes write too.
func (db *DB) extendCorrected(ctx context.Context, k *kind) error {
	if !k.corrected.Load() || db.othersWrite() {
		return nil
	}
	last, err := db.lastPosition(ctx)
	if err != nil {
		return err
	}
	return db.setCorrected(ctx, k, last)
}
