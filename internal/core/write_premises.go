package core

import (
	"cmp"
	"context"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// A premise is a write, possibly not stored yet, on which a refusal or a "not found" rests. On a
// shard, a takeover or an outage routinely fails such writes, so the call waits for them.
type premise struct {
	m       *Machine
	ack     *Ack
	unsaved bool
}

// premisesOf returns the premises of a result about locked machines, or nil for a file.
func (db *DB) premisesOf(machines ...*Machine) (premises []premise) {
	if db.Owner == nil && !db.sharesEngine() {
		return nil
	}
	for _, m := range machines {
		if !m.idle() || m.failed.Load() {
			premises = append(premises, premise{m, m.awaited(), m.unsaved != nil})
		}
	}
	return premises
}

// awaitPremises waits until the writes are stored. The caller must hold no lock or queue slot.
func (db *DB) awaitPremises(ctx context.Context, premises []premise) error {
	if premises == nil {
		return nil
	}
	start := db.Timeout.Now()
	return db.Timeout.limit(ctx, func(ctx context.Context) error {
		for _, p := range premises {
			if p.unsaved {
				save := db.goSave(ctx, p.m.Kind, p.m.ID, savepoint.DefaultWriteOptions)
				rejected := save.group == nil && save.err != nil
				if rejected {
					return save.err
				}
				save.outcomeHolder().group.Hurry() // Their saveGroup may just have queued them.
			}
			if err := p.ack.await(ctx); err != nil {
				return err
			}
			if p.ack.err != nil {
				return cmp.Or(db.Timeout.since(start), errEarlierFailed)
			}
		}
		return nil
	})
}
