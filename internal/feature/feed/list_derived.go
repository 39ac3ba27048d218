package feed

import (
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Machines implements [catalog.Machines], which documents the methods.
type Machines struct {
	DB   *core.DB
	Kind *core.Kind
}

func (m Machines) Reopened(id string) { m.Kind.Timers.Recheck(id) }

func (m Machines) Derive(ctx context.Context, id string) (out catalog.Derivation, err error) {
	db, k := m.DB, m.Kind
	r, err := db.ReadState(ctx, k.At(id).Latest())
	if core.IsUnreadable(err) || errors.Is(err, savepoint.ErrNotFound) {
		return catalog.Derivation{
			Entry:   catalog.Entry{ID: id, Err: err},
			Corrupt: core.IsDamaged(err),
			Missing: !core.IsUnreadable(err),
		}, nil
	} else if err != nil {
		return out, err
	}
	out.Entry = catalog.Entry{ID: id, Seq: r.Seq, Pos: r.Pos, Head: r.Head, Phase: r.Head.Phase}
	if r.Head.Deleted {
		out.Labels = r.Latest.Labels
		return out, nil
	}
	d, labelsErr := deriveFrom(db, k, id, &r.Head, &r.State)
	if labelsErr != nil {
		k.Catalog.WarnUnlabeled(id, labelsErr)
	}
	if !k.Catalog.PhaseKnown(&r.Latest) || (k.Labels != nil && !k.Catalog.LabelsKnown(&r.Latest)) {
		k.Catalog.Remember(id, &r.Latest, d)
	}
	out.Phase, out.Labels = d.Phase, d.Labels
	if k.Catalog.TrustsOlder(&r.Latest) && !k.Upcasts(r.Latest.Version) { // deriveFrom has kept the stored phase.
		if phase, err := db.PhaseOfLoaded(k, id, &r.State); err == nil {
			out.Phase = phase
		}
	}
	return out, nil
}

func (m Machines) StoreDerived(ctx context.Context, ids []string, values func(string, record.Digest) *record.Derived) (stored map[string]*record.Derived, err error) {
	db, k := m.DB, m.Kind
	type queued struct {
		machine *core.Machine
		ack     *core.Ack
		values  *record.Derived
	}
	var writes []queued
	for _, id := range ids {
		var w queued
		w.machine, w.ack, err = db.AmendHead(ctx, k.At(id), func(h *record.Head, _ uint64) bool {
			w.values = values(id, h.Digest)
			if w.values == nil || w.values.Equal(h.Derived) {
				return false
			}
			h.Derived = w.values
			return true
		})
		if core.IsUnreadable(err) { // Calls that need the machine will report the error.
			err = nil
		}
		if err != nil {
			break
		}
		if w.ack != nil {
			writes = append(writes, w)
		}
	}
	stored = map[string]*record.Derived{}
	for _, w := range writes {
		switch _, failed := w.ack.Wait(ctx); {
		case failed == nil:
			stored[w.machine.ID] = w.values
		case err == nil && !(w.ack.Resolved() && w.ack.LostToOtherProcess()): // not a conflict with another process
			err = failed
		}
		_ = db.DropUnused(ctx, w.machine) // It only fails when ctx is done.
	}
	return stored, err
}

// deriveFrom computes the phase and labels of the state *st, whose head is h. If Kind.Labels fails,
// it returns the error together with a result that has only the phase.
func deriveFrom(db *core.DB, k *core.Kind, id string, h *record.Head, st *any) (d *record.Derived, err error) {
	named := core.PublicHead(k, id, 0, h)
	db.RecomputePhase(k, &named, st)
	d = &record.Derived{Version: k.PackedVersion, Phase: named.Phase}
	if k.Labels != nil {
		err = db.Callbacks.Run(func() (err error) {
			d.Labels, err = db.LabelsOfState(k, id, st)
			return err
		})
	}
	return d, err
}

// checkDerived recomputes the phase and labels of *st, a machine's latest state, and compares them
// with the values in h.Derived. They differ if a release has changed Phase, Labels or a migration
// without raising the version, typically to replace a faulty release. Other machines are then
// probably affected too, so checkDerived starts a survey that recomputes the values of all
// machines.
func checkDerived(db *core.DB, k *core.Kind, id string, h *record.Head, st *any) {
	stored := k.Catalog.DerivedIn(h)
	if stored == nil || h.Deleted {
		return
	}
	d, err := deriveFrom(db, k, id, h, st)
	if err != nil {
		return
	}
	samePhase := k.Catalog.PhaseKnown(h) || d.Phase == stored.Phase
	sameLabels := d.Labels == nil || stored.Labels == nil || slices.Equal(d.Labels, stored.Labels)
	if samePhase && sameLabels {
		return
	}
	k.Catalog.Remember(id, h, d)
	k.Catalog.Distrust(id)
}
