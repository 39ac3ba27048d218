package savepoint

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/service/maintain"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/report"
)

// openMaintainer sets db.maintainer.
func (db *DB) openMaintainer() {
	o := &db.opt
	db.maintainer = maintain.New(maintain.Env{
		Catalog: db.catalog, OpenedAt: db.lastPos, Crashed: !db.report.Clean, Repairs: o.RecoverPartial,
		Verify:     !o.NoVerify && !o.ReadOnly,
		CheckCrash: !o.NoRecoverAll && !o.ReadOnly && db.owner == nil, // A store with an owner does not crash together with this process.
	})
}

// maintained implements [maintain.Machines], which documents the methods.
type maintained struct {
	db   *DB
	kind *kind
}

var verifyBytes = threshold.New("savepoint.verifyBytes", 16<<20, 256) // how many bytes of a machine's latest snapshots are compared

// Verify locks the machine only to encode its live state.
func (m maintained) Verify(ctx context.Context, id string, pause func() error) error {
	k, findings := m.kind, &m.db.maintainer.Findings
	v := &verifier{db: m.db, kind: k, rep: &report.Verify{Kind: k.name, ID: id}, maxSnapshotBytes: verifyBytes, pause: pause}
	err := parallel.Contain(func() error { return v.verify(ctx) }) // An application function may exit the goroutine.
	if k.catalog.DerivedIn(&v.head) != nil || k.catalog.TrustsOlder(&v.head) {
		m.CheckHead(ctx, id)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	findings.Verified(v.rep)
	switch {
	case len(v.rep.Divergences) > 0:
	case damaged(err):
		findings.Corrupt(k.name, id, err)
	case errors.Is(err, ErrProgram):
		findings.Unusable(k.name, id, err)
	}
	return nil
}

func (m maintained) Rebuild(ctx context.Context, ids []string) (failed int, err error) {
	machines := make([]machineID, len(ids))
	for i, id := range ids {
		machines[i] = machineID{m.kind, id}
	}
	partial := m.db.opt.RecoverPartial
	r := allRecoverer{db: m.db, opt: RecoverAllOptions{Workers: 1, Partial: partial, DryRun: !partial}}
	var rep report.RecoverAll
	err = r.rebuild(ctx, machines, &rep)
	return len(rep.Failed), err
}

func (m maintained) MayBeStale(h *heads.Stored) bool {
	return canBeStale(m.kind, &h.Head) || m.kind.catalog.DerivedIn(&h.Head) != nil || m.kind.catalog.TrustsOlder(&h.Head)
}

// CheckHead ignores errors, which the calls that need the machine will report.
func (m maintained) CheckHead(ctx context.Context, id string) {
	_ = parallel.Contain(func() error {
		r, err := m.db.reach(ctx, m.kind, id, Latest())
		if err == nil && m.kind.patched != nil { // For other kinds, the rebuild has already called checkHead.
			m.db.checkHead(m.kind, id, r.seq, &r.latest, &r.st)
		}
		return err
	})
}

// RolledBack recognizes a machine by its head, which says that it was handed back, or lacks the
// digest of the state because the newer build could not compute it. Correct adds the digest.
func (m maintained) RolledBack(h *heads.Stored) bool {
	k := m.kind
	if h.Err != nil || h.Head.Deleted {
		return false
	}
	return h.Head.HandedBack && k.phases && h.Head.Version == k.packed || k.rolledBack && headNeedsSum(k, h.Raw.Seq, &h.Head)
}

func (m maintained) Correct(ctx context.Context, id string) error {
	var phase string
	var handedBack uint64                     // the machine's seq, if so
	_, err := waitForWrite(ctx, func() *Ack { // Loading the machine computes its phase.
		return m.db.write(ctx, request{m.kind.at(id), opFlush, defaultWriteOptions}, func(d *draft) error {
			if d.h.HandedBack {
				phase, handedBack = d.h.Phase, d.seq
				return nil
			}
			if !d.m.exists() || !d.m.sumAtClose() {
				return nil
			}
			return d.encodeState()
		})
	})
	if err != nil || handedBack == 0 {
		return err
	}
	held, ack, err := m.db.amendHead(ctx, m.kind.at(id), func(h *record.Head, seq uint64) bool {
		stale := seq == handedBack && h.Phase != phase
		h.Phase = phase
		return stale
	})
	if ack == nil {
		return err
	}
	_, err = ack.Wait(ctx)
	return errors.Join(err, m.db.dropUnused(ctx, held))
}
