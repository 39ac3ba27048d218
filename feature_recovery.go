package savepoint

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

func (db *DB) recoveries(ctx context.Context, k *kind, id string, yield func(Recovery, error) bool) {
	_, err := db.awaitDurable(ctx, k, id)
	if err == nil {
		err = db.pagesOf(k, id, EventRange{}).each(ctx, func(e *logEntry) error {
			if e.gap != nil || e.env.Reason != reasonRestored {
				return nil
			}
			rep, err := reportOf(&e.env)
			r := Recovery{Meta: metaOf(k, id, e.seq, e.pos, &e.env), Report: rep}
			if err != nil {
				yield(r, fmt.Errorf("decode the recovery report in record %d: %w", e.seq, err))
				return engine.Stop
			}
			r.Meta.Report = ""
			return stopUnless(yield(r, nil))
		})
	}
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(Recovery{}, outwardf("list the recoveries of %s %.60q: %w", k.name, id, err))
	}
}

func (db *DB) mark(ctx context.Context, k *kind, id string, seq uint64, problem error, opts []WriteOption) (Head, error) {
	return waitForWrite(ctx, func() *Ack {
		o := newWriteOptions(opts)
		return db.write(ctx, request{k.at(id), opMark, o}, func(d *draft) error {
			if !d.m.exists() {
				return notFoundError(d.m)
			}
			if seq == 0 || seq > d.m.seq {
				return fmt.Errorf("%w: record %d does not exist: the machine is at seq %d", ErrNoPoint, seq, d.m.seq)
			}
			text := "error"
			if problem != nil {
				text = problem.Error()
			}
			return d.mark(seq, text)
		})
	})
}

// recoverMachine is Recover for any kind.
func (db *DB) recoverMachine(ctx context.Context, k *kind, id string, o RecoverOptions) (*report.Recover, error) {
	var r *recoverer
	var err error
	ctx = offsite.OnRequest(ctx)
	for n := 1; n == 1 || readAgain(ctx, n-1, err); n++ {
		r = &recoverer{db: db, kind: k, id: id, opt: o, start: time.Now()}
		r.rep = &report.Recover{Kind: k.name, ID: id, To: o.To.storedText(), Status: report.Failed, DryRun: o.DryRun, Reason: o.Reason}
		err = r.run(ctx)
	}
	if err != nil {
		r.rep.Status = report.Failed
		switch {
		case o.DryRun:
		case declined(err):
			db.metrics.refuse(opRecover, err)
		default:
			db.metrics.failed[opRecover].Add(1)
		}
		db.hooks.recovered(r.rep)
		return r.rep, outwardf("recover %s %.60q to %s: %w", k.name, id, o.To, err)
	}
	db.hooks.recovered(r.rep)
	return r.rep, nil
}

// declined reports whether a recovery failed because of what the caller asked for, and not because
// of the stored data. Health does not count such a recovery as a failure.
func declined(err error) bool {
	if _, gap := errors.AsType[*GapError](err); gap {
		return false
	}
	return errors.Is(err, ErrConflict) || errors.Is(err, ErrNoPoint) || errors.Is(err, ErrNotFound)
}

// recoverer holds the state of one recovery of one machine.
type recoverer struct {
	db    *DB
	kind  *kind
	id    string
	opt   RecoverOptions
	rep   *report.Recover
	start time.Time

	unloadable bool // the latest state cannot be rebuilt
}

// run performs the recovery. It holds the machine's lock throughout, and also a queue slot unless
// this is a dry run.
func (r *recoverer) run(ctx context.Context) error {
	return r.db.rewrite(ctx, r.kind.at(r.id), rewriting{dryRun: r.opt.DryRun, queue: r.recoverHeld, durable: func(m *machine) {
		m.countRecovery()
		r.db.quarantine.remove(r.kind, r.id)
		r.db.log.Info("machine recovered", "kind", r.kind.name, "id", r.id, "report", r.rep.String())
	}})
}

// recoverHeld recovers a locked machine. It returns the Ack for the record that it appends, or nil
// if there is nothing to write.
func (r *recoverer) recoverHeld(ctx context.Context, m *machine) (ack *Ack, err error) {
	found, err := r.search(ctx)
	r.rep.Took = time.Since(r.start)
	if err == nil && r.rep.Status != report.Healthy && r.rep.LostTo == 0 { // With Partial, the only valid state may be the empty one before the first save.
		err = r.kind.checkSaved(found.st)
	}
	if err != nil {
		return nil, err
	}
	if want, have := r.opt.IfSeq, found.stored.Seq; want != 0 && want != have {
		return nil, &ConflictError{Kind: r.kind.name, ID: r.id, Want: want, Have: have}
	}
	if r.rep.Status == report.Partial || len(r.rep.Tried) > 0 || r.unloadable {
		r.db.logUnconfirmed(ctx, r.kind, r.id, found)
	}
	if err := r.db.correctIfPossible(ctx, r.kind, r.id, found); err != nil {
		return nil, err
	}
	if err := r.noteViolations(found); err != nil {
		return nil, err
	}
	if r.rep.Status == report.Healthy {
		r.db.quarantine.remove(r.kind, r.id)
		m.forget()
		m.setRebuilt(r.db, found)
		r.db.metrics.latency[opRecover].Add(r.rep.Took)
		return nil, nil
	}
	if r.opt.DryRun {
		return nil, nil
	}
	if found.keys, found.latest.Life, err = r.latestKeys(ctx, m, found); err != nil {
		return nil, err
	}
	defer func() {
		if ack == nil {
			m.forget()
			// Nothing was appended or discarded.
			r.rep.Restored = 0
			r.rep.LostFrom = 0
			r.rep.LostTo = 0
		}
	}()
	return r.restore(ctx, m, found)
}

// noteViolations calls the Violations hooks on a state, and adds their results to the report.
func (r *recoverer) noteViolations(s *rebuiltState) error {
	for _, h := range r.db.opt.Hooks {
		if h.Violations == nil {
			continue
		}
		state := State[Doc]{Head: publicHead(r.kind, r.id, s.seq, &s.head)}
		r.db.renamePhase(r.kind, &state.Head, &s.st)
		enc, err := r.kind.encode(r.kind.value(s.st))
		if err == nil {
			state.Value, err = document(r.kind.withoutOrigin(enc), kindnote.ShapeOf(r.kind.state))
		}
		if err != nil {
			return err
		}
		r.rep.Violations = append(r.rep.Violations, askHook(r.db.log, "Violations", func() []string { return h.Violations(state) })...)
	}
	return nil
}

// search finds the state to restore and fills in the report. It tries To, then each point in Else,
// and then, if allowed, the longest valid prefix. If all of them fail, it returns the error for To.
func (r *recoverer) search(ctx context.Context) (*rebuiltState, error) {
	var first error
	var best *rebuiltState
	for _, p := range append([]Point{r.opt.To}, r.opt.Else...) {
		state, prefix, err := r.rebuildAt(ctx, p)
		if err == nil {
			return state, nil
		}
		if isOutage(err) { // It does not show that the point is out of reach.
			return nil, err
		}
		if first == nil {
			first = err
		}
		best = furthest(best, prefix)
	}
	if !r.opt.Partial || ctx.Err() != nil { // An interrupted attempt does not prove a loss.
		return nil, first
	}
	t := rebuildTarget{kind: r.kind, id: r.id, to: engine.All, limit: r.opt.MaxReplay}
	if r.opt.To.what != pointLatest {
		if _, _, _, err := r.db.rebuild(ctx, r.kind, r.id, engine.All, r.opt.MaxReplay); err == nil { // Nothing needs to be discarded.
			return nil, first
		} else if isOutage(err) {
			return nil, err
		}
	}
	var err error
	if best == nil && damagedHead(first) {
		best, err = r.rebuildWithoutHead(ctx)
	} else {
		best, err = r.db.longestValid(ctx, t, best)
	}
	if isOutage(err) {
		return nil, err
	}
	if err != nil {
		return nil, errors.Join(first, err)
	}
	if best == nil || best.st == nil || best.head.Deleted {
		return nil, first
	}
	r.report(report.Partial, best)
	return best, r.partial(ctx, best, first)
}

// rebuildAt rebuilds the state at a point, and records the outcome in the report. On failure, it
// returns an error and, as best, the latest state that the replay reached.
func (r *recoverer) rebuildAt(ctx context.Context, p Point) (state, best *rebuiltState, err error) {
	p.recovering = true
	state, best, tried, err := r.db.rebuildAt(ctx, r.kind, r.id, p, r.opt.MaxReplay)
	r.rep.Tried = append(r.rep.Tried, tried...)
	if err == nil && state.head.Deleted {
		err = fmt.Errorf("%w: the machine is deleted at the target point (%s)", ErrDeleted, p)
	}
	if err != nil {
		return nil, best, r.db.explainRejected(ctx, r.kind, r.id, p, err)
	}
	if err := r.checkChosen(ctx, state); err != nil {
		return nil, nil, err
	}
	status := report.Restored
	fromSnapshotOrStart := state.source != record.SourceReplaced && state.externalSource() == ""
	if p.what == pointLatest && (len(tried) == 0 || fromSnapshotOrStart) {
		status = report.Healthy // An older snapshot gives the same state, so it also counts.
	}
	r.report(status, state)
	return state, best, nil
}

// checkChosen refuses a past state that is not what was played, unless the machine cannot be loaded.
// Any state is then better than none.
func (r *recoverer) checkChosen(ctx context.Context, s *rebuiltState) error {
	if (s.applied == 0 && s.tailEnd == 0) || s.seq == s.stored.Seq {
		return nil
	}
	_, err := r.db.rebuildUnchecked(ctx, r.kind, r.id, s.stored.Seq)
	r.unloadable = unreadable(err)
	if r.unloadable {
		return nil
	}
	if err != nil {
		return err
	}
	return r.db.checkPast(ctx, r.kind, r.id, s)
}

// report adds the state that the recovery has found to the report.
func (r *recoverer) report(status report.Status, s *rebuiltState) {
	rep := r.rep
	rep.Status = status
	rep.Source = s.source
	rep.From = s.from
	rep.Seq = s.seq
	rep.Replayed = s.replayed
	rep.Head = s.stored.Seq
	rep.Time = stored(s.head.Updated)
}

// rebuildWithoutHead rebuilds a machine whose head is corrupt. It returns the latest state that can
// be rebuilt from the snapshots and records, with a new head derived from them, or nil if there is
// none. Records missing at the end of the log cannot be detected, because only the head held their
// count and digest. If the replay stops for a reason other than corruption, such as MaxReplay,
// rebuildWithoutHead returns an error, because the remaining records are intact.
func (r *recoverer) rebuildWithoutHead(ctx context.Context) (*rebuiltState, error) {
	log := r.db.logOf(r.kind, r.id)
	top, err := log.End(ctx)
	if err != nil || top == 0 {
		return nil, err
	}
	res, err := r.db.tryInOrder(ctx, rebuildTarget{kind: r.kind, id: r.id, to: top, limit: r.opt.MaxReplay, assumedSeq: top})
	if err != nil && !damaged(err) {
		return nil, err
	}
	if res.replacedErr != nil && !damaged(res.replacedErr) {
		return nil, res.replacedErr
	}
	r.rep.Tried = append(r.rep.Tried, res.tried...)
	best, err := r.db.longestValid(ctx, rebuildTarget{kind: r.kind, id: r.id, to: top, limit: r.opt.MaxReplay, assumedSeq: top}, res.best)
	if best != nil && err == nil {
		best.latest = best.head
		best.latest.Base, best.latest.Gaps, err = r.logFacts(ctx, log, top)
		return best, err
	}
	return nil, err
}

// logFacts reconstructs two fields of the head from the machine's snapshots and records: the base,
// and the gaps that earlier recoveries left.
func (r *recoverer) logFacts(ctx context.Context, log storedLog, top uint64) (base uint64, gaps []record.Gap, err error) {
	if !r.kind.strategy.keepsEvents() {
		return top, nil, nil
	}
	_, err = log.Walk(ctx, log.all().DespiteHead(), func(e *machinelog.Entry) error {
		if e.Snapshot != nil && e.Snapshot.Pinned {
			base = max(base, e.Seq)
		} else if rep, ok := restoredBy(e); ok && rep.LostTo > 0 {
			gaps = append(gaps, record.Gap{From: rep.LostFrom, To: rep.LostTo})
		}
		return nil
	})
	return base, gaps, err
}

// partial records in the report that the machine is rolled back to s, the end of its longest valid
// prefix, if the options allow that. why is the reason that the latest state cannot be rebuilt.
func (r *recoverer) partial(ctx context.Context, s *rebuiltState, why error) error {
	top := s.stored.Seq
	later, err := r.laterRecords(ctx, s.seq, top)
	if err != nil {
		return err
	}
	if later.intact > 0 && later.damaged != s.seq+1 && !r.opt.TakeBack {
		return &LossError{Kind: r.kind.name, ID: r.id, From: s.seq + 1, To: top, Records: later.intact, Why: why}
	}
	r.rep.TakenBack = later.intact
	if later.damaged > 0 {
		r.rep.LostFrom, r.rep.LostTo = later.damaged, top
	}
	return nil
}

// laterRecords summarizes the records after the state that a partial recovery restores.
type laterRecords struct {
	intact  int    // records that can be read
	damaged uint64 // the first one that cannot; 0 = none
}

// laterRecords counts the intact records in the range (seq, top], and finds the first corrupt one.
func (r *recoverer) laterRecords(ctx context.Context, seq, top uint64) (l laterRecords, err error) {
	_, err = r.db.logOf(r.kind, r.id).Walk(ctx, machinelog.Records(seq, top).Complete().DespiteHead(), func(e *machinelog.Entry) error {
		if e.Err == nil {
			l.intact++
		} else if l.damaged == 0 {
			l.damaged = e.Seq
		}
		return nil
	})
	return l, err
}

// latestKeys returns the machine's idempotency keys and its number of deletions (Head.Life) as of
// its latest record. The recovery keeps them because a write that it reverts still happened, and
// must not be repeated by a retry. If the latest state cannot be rebuilt, latestKeys returns the
// values at the restored point. It fails only because of an outage.
func (r *recoverer) latestKeys(ctx context.Context, m *machine, found *rebuiltState) ([]knownKey, uint64, error) {
	if m.known {
		return m.keys, m.h.Life, nil
	}
	latest, _, _, err := r.db.rebuild(ctx, r.kind, r.id, engine.All, r.opt.MaxReplay)
	switch {
	case err == nil:
		return latest.keys, latest.head.Life, nil
	case isOutage(err):
		return nil, 0, err
	}
	return found.keys, found.head.Life, nil
}

// restore queues the record that restores the state s, and updates the locked machine to match.
func (r *recoverer) restore(ctx context.Context, m *machine, s *rebuiltState) (*Ack, error) {
	m.setRecovering(s)
	d := newDraft(r.db, m, newWriteOptions([]WriteOption{By(r.opt.Actor), OriginRecovery, Because(r.opt.Reason)}), time.Time{})
	if err := r.upgrade(ctx, d); err != nil {
		return nil, err
	}
	r.rep.Restored = d.seq + 1
	d.narrowGaps(s.from, s.seq)
	if r.rep.LostTo > 0 {
		d.addGap(r.rep.LostFrom, r.rep.LostTo)
	}
	if r.rep.Status == report.Partial && s.seq < s.stored.Seq {
		d.setErrorMark(s.seq + 1)
	}
	if err := d.addRestored(ctx, s, r.rep); err != nil {
		return nil, err
	}
	if err := d.snapshot(reasonRestored, nil); err != nil {
		return nil, err
	}
	return r.db.pushDraft(ctx, d, newAck(opRecover, r.start))
}

// upgrade prepares a machine of an older version for the recovery's record, which has the current
// one. If its latest state can be rebuilt, it gets a migration record as with any write, because
// Restore counts the first record as the upgrade.
func (r *recoverer) upgrade(ctx context.Context, d *draft) error {
	m := d.m
	if !m.kind.upcasts(d.h.Version) {
		return nil
	}
	latest, _, _, err := r.db.rebuild(ctx, r.kind, r.id, engine.All, r.opt.MaxReplay)
	switch {
	case isOutage(err):
		return err
	case err != nil || latest.head.Deleted || latest.seq != d.seq:
		d.keepOlder()
		return nil
	}
	d.setLatestState(latest)
	return d.migrateHere()
}

// machineID names one machine.
type machineID struct {
	kind *kind
	id   string
}

// allRecoverer holds the state of one RecoverAll call.
type allRecoverer struct {
	db  *DB
	opt RecoverAllOptions
}

// machines returns the machines of the given kinds whose latest record lies between Since and
// Until, and also every machine of those kinds whose head is corrupt.
func (r *allRecoverer) machines(ctx context.Context, kinds []*kind) (out []machineID, err error) {
	since, until := r.opt.Since, r.opt.Until
	for _, k := range kinds {
		for h, err := range heads.Scan(ctx, r.db.eng, k.keyOf(""), "", 0) {
			if err != nil {
				return nil, err
			}
			at := stored(h.Head.Updated)
			tooEarly := !since.IsZero() && at.Before(since)
			tooLate := !until.IsZero() && at.After(until)
			inRange := !tooEarly && !tooLate
			if h.Err != nil || inRange {
				out = append(out, machineID{k, h.ID})
			}
		}
	}
	return out, nil
}

// rebuild checks the given machines and adds the results to rep.
func (r *allRecoverer) rebuild(ctx context.Context, machines []machineID, rep *report.RecoverAll) error {
	db, o := r.db, &r.opt
	workers := o.Workers
	if workers <= 0 {
		workers = runtime.GOMAXPROCS(0)
	}
	return parallel.Do(ctx, workers, len(machines), func(i int) (*report.Recover, error) {
		var one *report.Recover
		err := db.callbacks.Run(func() (err error) { // Close may wait for it
			one, err = r.check(ctx, machines[i].kind, machines[i].id)
			return err
		})
		return one, err
	}, func(_ int, one *report.Recover, err error) error {
		if err != nil {
			return err
		}
		rep.Machines++
		db.metrics.checked.Add(1)
		switch {
		case one == nil || one.Status == report.Healthy:
			rep.Healthy++
		case one.Status == report.Failed:
			db.metrics.lost.Add(1)
			rep.Failed = append(rep.Failed, one)
		default:
			rep.Recovered++
		}
		return reportProgress(o.Progress, rep.Machines, len(machines))
	})
}

// check rebuilds one machine. If that fails, the machine is recovered if Partial allows it, and
// quarantined otherwise. A nil report means that the machine is healthy; an error means that
// RecoverAll cannot continue.
func (r *allRecoverer) check(ctx context.Context, k *kind, id string) (*report.Recover, error) {
	db := r.db
	if db.closed.Load() {
		return nil, ErrClosed
	}
	if _, err := db.awaitDurable(ctx, k, id); err != nil && ctx.Err() != nil {
		return nil, err
	}
	if r.opt.Warm {
		if m, err := db.acquire(ctx, k.at(id), callback.Library); err == nil {
			db.release(m)
			return nil, nil
		}
	}
	s, _, tried, err := db.rebuild(ctx, k, id, engine.All, 0)
	if err == nil {
		if len(tried) > 0 {
			db.log.Warn("the first attempt to rebuild a machine failed, so it was rebuilt from other data, such as an older snapshot: the machine is usable, but check it with Store.Verify", "kind", k.name, "id", id, "attempt", tried[0].String())
		}
		if !s.head.Deleted {
			db.quarantine.remove(k, id)
		}
		return nil, nil
	}
	if errors.Is(err, ErrNotFound) { // it was purged concurrently
		return nil, nil
	}
	if !unreadable(err) {
		return nil, err
	}
	if r.opt.Partial && damaged(err) {
		rep, err := db.recoverMachine(ctx, k, id, RecoverOptions{Partial: true, DryRun: r.opt.DryRun, Reason: record.BecauseRecoverAll})
		if err == nil {
			return rep, nil
		}
	}
	_ = db.cannotRebuild(k, id, err)
	rep := &report.Recover{Kind: k.name, ID: id, To: record.PointLatest, Status: report.Failed, Tried: tried, DryRun: r.opt.DryRun}
	db.hooks.recovered(rep)
	return rep, nil
}
