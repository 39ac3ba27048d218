package savepoint

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/report"
)

func (db *DB) rebuildMachine(ctx context.Context, k *kind, id string, o RebuildOptions) (*report.Rebuild, error) {
	var r *rebuilder
	var err error
	for n := 1; n == 1 || readAgain(ctx, n-1, err); n++ {
		r = &rebuilder{db: db, correction: correction{kind: k, id: id}, opt: o, start: time.Now(), rep: &report.Rebuild{Kind: k.name, ID: id, DryRun: o.DryRun}}
		err = r.run(ctx)
	}
	if err != nil {
		return r.rep, outwardf("rebuild %s %.60q: %w", k.name, id, err)
	}
	return r.rep, nil
}

// rebuilder holds the state of one Rebuild call.
type rebuilder struct {
	db    *DB
	opt   RebuildOptions
	rep   *report.Rebuild
	start time.Time

	correction
}

// run performs the rebuild. It holds the machine's lock throughout, and also a queue slot unless
// this is a dry run.
func (r *rebuilder) run(ctx context.Context) error {
	if !r.kind.strategy.keepsEvents() {
		return fmt.Errorf("%w: the SnapshotOnly strategy keeps no events", ErrUnsupported)
	}
	return r.db.rewrite(ctx, r.kind.at(r.id), rewriting{dryRun: r.opt.DryRun, queue: r.rebuildHeld})
}

// rebuildHeld rebuilds a locked machine. The Ack is nil if nothing is written.
func (r *rebuilder) rebuildHeld(ctx context.Context, m *machine) (*Ack, error) {
	latest, err := r.db.rebuildUnchecked(ctx, r.kind, r.id, engine.All)
	if err == nil && (latest.stored.Number == 0 || latest.head.Deleted) {
		err = notFoundError(&machine{kind: r.kind, id: r.id, seq: latest.seq, h: latest.head})
	}
	if err != nil {
		return nil, err
	}
	log := r.db.logOf(r.kind, r.id)
	if err := r.readLog(ctx, log); err != nil {
		return nil, err
	}
	r.rep.From, r.rep.Head = r.head.Base, r.top
	err = r.replayTo(ctx, log, r.top)
	r.rep.Replayed = r.replayed
	if err != nil {
		return nil, log.explainHeld(ctx, latest.version(), wrapEngineError(r.kind, r.id, err))
	}
	served := latest.st
	if m.live != nil { // what callers see now
		served = m.live
	} else if m.known {
		if cached, err := m.replayed(); err == nil { // Only a load may put it in the cache, after its check.
			served = cached.st
		}
	}
	old, err := r.kind.encode(r.kind.value(served))
	if err != nil {
		return nil, err
	}
	enc, err := r.kind.encode(r.kind.value(r.replay.st))
	if err == nil {
		err = r.kind.valid(r.kind.value(r.replay.st))
	}
	if err != nil {
		return nil, err
	}
	r.rep.Differences = r.kind.stateDifferences(old, enc)
	r.reportUncorrected()
	r.rep.Took = time.Since(r.start)
	if r.opt.DryRun {
		return nil, nil
	}
	ack, err := r.store(ctx, m, latest, enc)
	if err != nil {
		m.forget()
		r.rep.Rebuilt, r.rep.Snapshots = 0, 0
		return nil, err
	}
	return ack, nil
}

// store queues the write of the new state, enc, and updates the locked machine to match.
func (r *rebuilder) store(ctx context.Context, m *machine, latest *rebuiltState, enc []byte) (*Ack, error) {
	m.forget()
	m.setRebuilt(r.db, latest)
	d := newDraft(r.db, m, newWriteOptions([]WriteOption{By(r.opt.Actor), OriginRecovery, Because(r.opt.Reason)}), time.Time{})
	changed := len(r.rep.Differences) > 0 || r.stale
	if h := &latest.head; !changed && latest.applied > 0 && h.StateSeq == latest.seq { // The players may have seen another state.
		changed = r.db.logOf(r.kind, r.id).matchSum(ctx, latest.seq, r.replay.st, h.Version, h.State) == sumDiffers
	}
	if !changed && m.kind.dropsFieldsOf(&d.h) { // A new snapshot would lose the fields.
		return nil, nil
	}
	if changed && m.kind.upcasts(d.h.Version) { // Restore counts the first record as the upgrade.
		if err := d.migrateHere(); err != nil {
			return nil, err
		}
	}
	for _, s := range r.tagged {
		if !changed && m.kind.lacksFields() && s.Shape != m.kind.shape { // It would lose the fields.
			continue
		}
		s.State = r.states[s.Seq]
		if s.State != nil && (changed || s.Seq != d.seq) {
			s.Shape = m.kind.shape
			d.addSnapshot(&s)
		}
	}
	d.dropSnapshots(r.drop...)
	r.rep.Snapshots = len(r.drop)
	if changed {
		if err := r.addRebuilt(d, latest, enc); err != nil {
			return nil, err
		}
		r.rep.Rebuilt = d.seq
	}
	switch {
	case d.canSnapshot():
		if err := d.replaceSnapshot(ctx, reasonRebuilt, nil); err != nil {
			return nil, err
		}
	case d.empty():
		return nil, nil
	default:
		d.setLatestSnapshot(r.latestKept)
	}
	ack, err := r.db.pushDraft(ctx, d, newAck(opRecover, r.start))
	m.forgetSnapshots() // The index still lists the removed snapshots.
	return ack, err
}

// addRebuilt adds the "rebuilt" record, which holds the corrected state enc. The correction may
// make a timer overdue, for example by reopening a finished game. In that case the timer is
// postponed, so that the players get the time that they would have had.
func (r *rebuilder) addRebuilt(d *draft, faulty *rebuiltState, enc []byte) (err error) {
	var resumed resumption
	if resumed.enc, err = r.kind.adopt(enc); err != nil {
		return err
	}
	if corrected := (&rebuiltState{seq: faulty.seq, head: faulty.head, st: r.replay.st}); r.kind.timer != nil {
		if corrected.head.Phase, err = r.db.phaseOfRebuilt(r.kind, r.id, &corrected.st); err != nil {
			return err
		}
		if d.dueOf(corrected) <= d.now && d.dueOf(faulty) > d.now {
			resumed.postponed = d.restartPostponement(corrected)
		}
	}
	env := d.envelope(replacedName)
	env.Reason = reasonRebuilt
	return d.addResumed(&env, resumed)
}

// reportUncorrected names the repairs that may have kept the replay from correcting the latest state.
func (r *rebuilder) reportUncorrected() {
	var seqs []uint64
	for _, u := range r.uncorrected {
		seqs = append(seqs, u.seq)
		r.rep.Uncorrected = append(r.rep.Uncorrected, fmt.Sprintf("record %d: %v", u.seq, u.why))
	}
	if seqs != nil { // The reasons are not logged, because a path may contain a name.
		r.db.log.Warn("Rebuild could not correct a machine, because a repair by the command set cannot be repeated in the corrected state, or may undo another repair: mistakes from before it may remain, so check the machine and correct it with set",
			"kind", r.kind.name, "id", r.id, "records", slices.Compact(seqs))
	}
}
