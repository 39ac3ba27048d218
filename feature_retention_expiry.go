package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/retention"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/report"
)

func (db *DB) previewExpiry(ctx context.Context, purgeAfter time.Duration, rep *report.Expiry) error {
	if err := db.callbacks.Check(); err != nil { // The workers could not detect a nested call.
		return err
	}
	kinds, err := db.Kinds(ctx)
	if err != nil {
		return err
	}
	limited := purgeAfter > 0 || db.opt.Retention.PurgeAfter > 0
	for i := range kinds {
		k := db.kinds.findOrStub(kinds[i].Name)
		final, err := k.catalog.StoredFinal(ctx)
		if err != nil {
			return err
		}
		limit := cmp.Or(purgeAfter, k.retention.PurgeAfter)
		lacksTypes := db.kinds.storeOf(k.name) == nil || k.untyped()
		lacksFinalPhases := db.opt.ReadOnly && len(k.final) == 0 && len(final) > 0
		switch {
		case lacksTypes, lacksFinalPhases:
			rep.Skipped = append(rep.Skipped, k.name)
		case limit > 0 && k.retention.PurgeAfter >= 0:
			limited = true
			if err := db.retainer.Preview(ctx, k.catalog, limit, retained{db, k}, rep); err != nil {
				return err
			}
		}
	}
	if !limited && len(rep.Skipped) < len(kinds) {
		return errors.New("Retention.PurgeAfter (PURGE_AFTER_DAYS) is not set: specify the age to try")
	}
	return nil
}

func (r retained) MayExpire() bool { return !r.kind.untyped() && r.kind.rollback.Load() == nil }

// BeginPurge empties the archive before the file, unlike Purge, whose caller can retry. After a
// crash or an outage, the machine thus still exists, and leads the next pass to what is left.
func (r retained) BeginPurge(ctx context.Context, c *retention.Candidate, dryRun bool) (*retention.Purge, error) {
	db := r.db
	k := r.kind
	p := &expiredPurge{retained: r, machine: c, dryRun: dryRun}
	if c.Interrupted {
		return &retention.Purge{Finish: p.finish}, nil
	}
	// The list comes first, so that it cannot contain records from after the confirmation.
	proof := db.ownershipProofOf(ctx, k, c.ID)
	segments, err := r.segmentsOf(ctx, c.ID, proof)
	if err != nil {
		return nil, err
	}
	err = db.rewrite(ctx, k.at(c.ID), rewriting{dryRun: true, queue: func(ctx context.Context, m *machine) (*Ack, error) {
		if _, err := p.confirm(ctx, m); err != nil || dryRun {
			return nil, err
		}
		var err error
		p.emptied, err = r.deleteUnlisted(ctx, c.ID)
		return nil, err
	}})
	if errors.Is(err, errInPlay) {
		return nil, nil
	}
	if err == nil {
		err = r.checkArchivedDeletable(ctx, c, segments)
	}
	if err == nil && !dryRun {
		err = errors.Join(db.forgetMirroredBefore(ctx, k.keyOf(c.ID), proof), db.forgetDamagesOf(ctx, k, c.ID))
	}
	if err == nil && !dryRun && len(segments) > 0 {
		p.emptied = true
		err = r.deleteListed(ctx, segments)
	}
	if err != nil {
		return nil, fmt.Errorf("the machine has expired, but was not purged: %w", err)
	}
	return &retention.Purge{Segments: len(segments), Finish: p.finish}, nil
}

// An expiredPurge removes a machine for RetentionPolicy.PurgeAfter.
type expiredPurge struct {
	retained
	machine   *retention.Candidate
	dryRun    bool
	emptied   bool     // it has deleted archived records
	confirmed [16]byte // the token of the head with which the machine was found to be finished
}

// errInPlay means that the current code does not consider a machine finished.
var errInPlay = fmt.Errorf("%w: the machine is in play", engine.ErrChanged)

// errNewlyFinal means that a machine is finished, but a later pass has to purge it.
var errNewlyFinal = fmt.Errorf("%w: the machine's phase has only just become final", engine.ErrChanged)

// confirm returns the head of the locked machine, or an error unless the machine is still as old as
// the pass has found it, and is finished according to the current code.
func (p *expiredPurge) confirm(ctx context.Context, m *machine) (engine.Head, error) {
	db := p.db
	k := p.kind
	c := p.machine
	head, err := db.logAt(m.key).Head(ctx)
	keyless := c.Interrupted && errors.Is(err, keystore.ErrNoKey)
	confirmedBefore := head.Token == p.confirmed && head.Token != [16]byte{}
	switch {
	case err != nil && !keyless:
		return head, err
	case head.Number != c.Number, head.Seq != c.Seq:
		return head, errRewritten
	case !p.dryRun && p.isExempt(m):
		return head, errRewritten
	case keyless, confirmedBefore:
		return head, nil
	}
	var h record.Head
	if err := h.Parse(head.Bytes, m.key); err != nil {
		return head, corrupt(k, m.id, "head", head.Seq, err)
	}
	if h.Base != c.Base {
		return head, errRewritten
	}
	if !h.Deleted {
		r, _, _, err := db.rebuild(ctx, k, m.id, engine.All, 0)
		if err == nil && r.stored.Number != c.Number {
			err = errRewritten
		}
		if err == nil {
			h.Phase, err = p.currentPhase(&r.st)
		}
		if err != nil {
			return head, fmt.Errorf("cannot confirm that it is finished, so repair it or call Purge: %w", err)
		}
	}
	if !k.ended(&h) {
		return head, errInPlay
	}
	if !h.Deleted && c.NewlyFinal[h.Phase] {
		return head, errNewlyFinal
	}
	p.confirmed = head.Token
	return head, nil
}

// isExempt reports whether m, or all of its kind, may not expire at the moment.
func (p *expiredPurge) isExempt(m *machine) bool {
	return p.db.retainer.IsSpared(m.key) || !p.MayExpire()
}

// currentPhase returns what the application's Phase function says of a replayed state. A document
// of package keep contains the phase that it was saved with, so its game has to be decoded.
func (p *expiredPurge) currentPhase(st *any) (_ string, err error) {
	k := p.kind
	if k.patched == nil || !k.phases {
		return p.db.phaseOfRebuilt(k, p.machine.ID, st)
	}
	defer guard("Phase", &err)
	game, err := k.patched.Game(k.value(*st))
	if err != nil {
		return "", err
	}
	return k.patched.Phase(game), nil
}

// finish implements retention.Purge.Finish. It does not call kind.tellKeepRemoving: a new struct of
// package keep that is about to take over the ID must still be saved.
func (p *expiredPurge) finish(ctx context.Context) error {
	db := p.db
	k := p.kind
	id := p.machine.ID
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	ctx = db.committing // A purge that is queued has to be completed in memory too.
	var putBack func() error
	err := db.rewrite(ctx, k.at(id), rewriting{durable: db.forgetPurged, queue: func(ctx context.Context, m *machine) (*Ack, error) {
		head, err := p.confirm(ctx, m)
		if err != nil {
			return nil, err
		}
		return db.queuePurge(ctx, m, &head, time.Now(), func() (err error) {
			putBack, err = db.erasure.WithdrawKey(ctx, m.key, &head)
			return err
		})
	}})
	if err == nil {
		return k.catalog.ForgetPurged(ctx, id)
	}
	if putBack != nil {
		if err := putBack(); err != nil {
			return err
		}
	}
	if errors.Is(err, ErrConflict) {
		err = errRewritten
	}
	if p.emptied { // It stays, without its expired records.
		unmarked := p.markDiscarded(ctx, id, p.machine.Number, p.machine.Base)
		if errors.Is(err, engine.ErrChanged) {
			return cmp.Or(unmarked, err)
		}
	}
	return err
}

func (r retained) DropSnapshots(ctx context.Context, c *retention.Candidate, seqs []uint64) (n int, err error) {
	if most := r.db.eng.Limits().MaxItems; most > 0 {
		seqs = seqs[:min(len(seqs), most-restoreItems)]
	}
	err = r.rewriteSnapshots(ctx, c.ID, c.Number, func(log storedLog, h *record.Head, w *engine.Write) error {
		_, err := log.Walk(ctx, machinelog.Snapshots(h.Base).Raw(), func(e *machinelog.Entry) error {
			if e.Seq < h.Base && slices.Contains(seqs, e.Seq) {
				w.Drop = append(w.Drop, e.Seq)
			}
			return nil
		})
		n = len(w.Drop)
		return err
	})
	if err != nil {
		return 0, err
	}
	return n, nil
}

// rewriteSnapshots locks a machine, and stores or drops the snapshots that change adds to w.
func (r retained) rewriteSnapshots(ctx context.Context, id string, number uint64, change func(log storedLog, h *record.Head, w *engine.Write) error) error {
	err := r.db.rewrite(ctx, r.kind.at(id), rewriting{queue: func(ctx context.Context, m *machine) (*Ack, error) {
		log := r.db.logOf(r.kind, id)
		head, h, err := log.readHead(ctx)
		if err != nil {
			return nil, err
		}
		if head.Number != number || !r.MayExpire() {
			return nil, errRewritten
		}
		w := writeRewritten(&head, h.Digest, h.Digest)
		if err := change(log, &h, &w); err != nil || len(w.Drop)+len(w.Snapshots) == 0 {
			return nil, err
		}
		return r.db.pushHead(m, &h, w, newAck(opCompact, time.Now())), nil
	}})
	if errors.Is(err, ErrConflict) {
		return errRewritten
	}
	return err
}
