package recovery

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/hooks"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

func Recoveries(ctx context.Context, db *core.DB, k *core.Kind, id string, yield func(savepoint.Recovery, error) bool) {
	_, err := db.AwaitDurable(ctx, k, id)
	if err == nil {
		err = db.PagesOf(k, id, core.EventRange{}).Each(ctx, func(e *core.LogEntry) error {
			if e.Gap != nil || e.Envelope.Reason != record.Restored {
				return nil
			}
			rep, err := history.ReportOf(&e.Envelope)
			r := savepoint.Recovery{Meta: core.MetaOf(k, id, e.Seq, e.Pos, &e.Envelope), Report: rep}
			if err != nil {
				yield(r, fmt.Errorf("decode the recovery report in record %d: %w", e.Seq, err))
				return engine.Stop
			}
			r.Meta.Report = ""
			return core.StopUnless(yield(r, nil))
		})
	}
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(savepoint.Recovery{}, savepoint.Outwardf("list the recoveries of %s %.60q: %w", k.Name, id, err))
	}
}

func Mark(ctx context.Context, db *core.DB, k *core.Kind, id string, seq uint64, problem error, opts []savepoint.WriteOption) (savepoint.Head, error) {
	return core.WaitForWrite(ctx, func() *core.Ack {
		o := savepoint.NewWriteOptions(opts)
		return db.Write(ctx, k.At(id), core.OpMark, o, func(d *core.Draft) error {
			if !d.Machine.Exists() {
				return core.NotFoundError(d.Machine)
			}
			if seq == 0 || seq > d.Machine.Seq {
				return fmt.Errorf("%w: record %d does not exist: the machine is at seq %d", savepoint.ErrNoPoint, seq, d.Machine.Seq)
			}
			text := "error"
			if problem != nil {
				text = problem.Error()
			}
			return d.Mark(seq, text)
		})
	})
}

// Recover is Recover for any kind.
func Recover(ctx context.Context, db *core.DB, k *core.Kind, id string, o Options) (*report.Recover, error) {
	var r *recoverer
	var err error
	ctx = offsite.OnRequest(ctx)
	for n := 1; n == 1 || core.ReadAgain(ctx, n-1, err); n++ {
		r = &recoverer{db: db, kind: k, id: id, opt: o, start: time.Now()}
		r.rep = &report.Recover{Kind: k.Name, ID: id, To: o.To.StoredText(), Status: report.Failed, DryRun: o.DryRun, Reason: o.Reason}
		err = r.run(ctx)
	}
	if err != nil {
		r.rep.Status = report.Failed
		switch {
		case o.DryRun:
		case declined(err):
			db.Metrics.Refuse(core.OpRecover, err)
		default:
			db.Metrics.Fail(core.OpRecover)
		}
		db.Hooks.Recovered(r.rep)
		return r.rep, savepoint.Outwardf("recover %s %.60q to %s: %w", k.Name, id, o.To, err)
	}
	db.Hooks.Recovered(r.rep)
	return r.rep, nil
}

// declined reports whether a recovery failed because of what the caller asked for, and not because
// of the stored data. Health does not count such a recovery as a failure.
func declined(err error) bool {
	if _, gap := errors.AsType[*savepoint.GapError](err); gap {
		return false
	}
	return errors.Is(err, savepoint.ErrConflict) || errors.Is(err, savepoint.ErrNoPoint) || errors.Is(err, savepoint.ErrNotFound)
}

// recoverer holds the state of one recovery of one machine.
type recoverer struct {
	db    *core.DB
	kind  *core.Kind
	id    string
	opt   Options
	rep   *report.Recover
	start time.Time

	unloadable bool // the latest state cannot be rebuilt
}

// run performs the recovery. It holds the machine's lock throughout, and also a queue slot unless
// this is a dry run.
func (r *recoverer) run(ctx context.Context) error {
	return r.db.Rewrite(ctx, r.kind.At(r.id), core.Rewriting{DryRun: r.opt.DryRun, Queue: r.recoverHeld, Durable: func(m *core.Machine) {
		m.CountRecovery()
		r.db.Unquarantine(r.kind, r.id)
		r.db.Log.Info("machine recovered", "kind", r.kind.Name, "id", r.id, "report", r.rep.String())
	}})
}

// recoverHeld recovers a locked machine. It returns the Ack for the record that it appends, or nil
// if there is nothing to write.
func (r *recoverer) recoverHeld(ctx context.Context, m *core.Machine) (ack *core.Ack, err error) {
	found, err := r.search(ctx)
	r.rep.Took = time.Since(r.start)
	if err == nil && r.rep.Status != report.Healthy && r.rep.LostTo == 0 { // With Partial, the only valid state may be the empty one before the first save.
		err = r.kind.CheckSaved(found.State)
	}
	if err != nil {
		return nil, err
	}
	if want, have := r.opt.IfSeq, found.Stored.Seq; want != 0 && want != have {
		return nil, &savepoint.ConflictError{Kind: r.kind.Name, ID: r.id, Want: want, Have: have}
	}
	if r.rep.Status == report.Partial || len(r.rep.Tried) > 0 || r.unloadable {
		history.LogUnconfirmed(ctx, r.db, r.kind, r.id, found)
	}
	if err := history.CorrectIfPossible(ctx, r.db, r.kind, r.id, found); err != nil {
		return nil, err
	}
	if err := r.noteViolations(found); err != nil {
		return nil, err
	}
	if r.rep.Status == report.Healthy {
		r.db.Unquarantine(r.kind, r.id)
		m.Forget()
		m.SetRebuilt(r.db, found)
		r.db.Metrics.Succeed(core.OpRecover, r.rep.Took)
		return nil, nil
	}
	if r.opt.DryRun {
		return nil, nil
	}
	if found.Keys, found.Latest.Life, err = r.latestKeys(ctx, m, found); err != nil {
		return nil, err
	}
	defer func() {
		if ack == nil {
			m.Forget()
			// Nothing was appended or discarded.
			r.rep.Restored = 0
			r.rep.LostFrom = 0
			r.rep.LostTo = 0
		}
	}()
	return r.restore(ctx, m, found)
}

// noteViolations calls the Violations hooks on a state, and adds their results to the report.
func (r *recoverer) noteViolations(s *core.RebuiltState) error {
	for _, h := range r.db.Options.Hooks {
		if h.Violations == nil {
			continue
		}
		state := savepoint.State[savepoint.Doc]{Head: core.PublicHead(r.kind, r.id, s.Seq, &s.Head)}
		r.db.RenamePhase(r.kind, &state.Head, &s.State)
		enc, err := r.kind.Encode(r.kind.Value(s.State))
		if err == nil {
			state.Value, err = core.Document(r.kind.WithoutOrigin(enc), kindnote.ShapeOf(r.kind.StateType))
		}
		if err != nil {
			return err
		}
		r.rep.Violations = append(r.rep.Violations, hooks.Ask(r.db.Log, "Violations", func() []string { return h.Violations(state) })...)
	}
	return nil
}

// search finds the state to restore and fills in the report. It tries To, then each point in Else,
// and then, if allowed, the longest valid prefix. If all of them fail, it returns the error for To.
func (r *recoverer) search(ctx context.Context) (*core.RebuiltState, error) {
	var first error
	var best *core.RebuiltState
	for _, p := range append([]history.Point{r.opt.To}, r.opt.Else...) {
		state, prefix, err := r.rebuildAt(ctx, p)
		if err == nil {
			return state, nil
		}
		if core.IsOutage(err) { // It does not show that the point is out of reach.
			return nil, err
		}
		if first == nil {
			first = err
		}
		best = core.Furthest(best, prefix)
	}
	if !r.opt.Partial || ctx.Err() != nil { // An interrupted attempt does not prove a loss.
		return nil, first
	}
	if r.opt.To.What != history.PointLatest {
		if _, _, _, err := r.db.Rebuild(ctx, r.kind, r.id, engine.All, r.opt.MaxReplay); err == nil { // Nothing needs to be discarded.
			return nil, first
		} else if core.IsOutage(err) {
			return nil, err
		}
	}
	var err error
	if best == nil && core.DamagedHead(first) {
		best, err = r.rebuildWithoutHead(ctx)
	} else {
		best, err = r.db.LongestValid(ctx, r.kind, r.id, r.opt.MaxReplay, best)
	}
	if core.IsOutage(err) {
		return nil, err
	}
	if err != nil {
		return nil, errors.Join(first, err)
	}
	if best == nil || best.State == nil || best.Head.Deleted {
		return nil, first
	}
	r.report(report.Partial, best)
	return best, r.partial(ctx, best, first)
}

// rebuildAt rebuilds the state at a point, and records the outcome in the report. On failure, it
// returns an error and, as best, the latest state that the replay reached.
func (r *recoverer) rebuildAt(ctx context.Context, p history.Point) (state, best *core.RebuiltState, err error) {
	p.Recovering = true
	state, best, tried, err := history.RebuildAt(ctx, r.db, r.kind, r.id, p, r.opt.MaxReplay)
	r.rep.Tried = append(r.rep.Tried, tried...)
	if err == nil && state.Head.Deleted {
		err = fmt.Errorf("%w: the machine is deleted at the target point (%s)", savepoint.ErrDeleted, p)
	}
	if err != nil {
		return nil, best, history.ExplainRejected(ctx, r.db, r.kind, r.id, p, err)
	}
	if err := r.checkChosen(ctx, state); err != nil {
		return nil, nil, err
	}
	status := report.Restored
	fromSnapshotOrStart := state.Source != record.SourceReplaced && state.ExternalSource() == ""
	if p.What == history.PointLatest && (len(tried) == 0 || fromSnapshotOrStart) {
		status = report.Healthy // An older snapshot gives the same state, so it also counts.
	}
	r.report(status, state)
	return state, best, nil
}

// checkChosen refuses a past state that is not what was played, unless the machine cannot be loaded.
// Any state is then better than none.
func (r *recoverer) checkChosen(ctx context.Context, s *core.RebuiltState) error {
	if (s.FirstApplied == 0 && s.TailEnd == 0) || s.Seq == s.Stored.Seq {
		return nil
	}
	_, err := r.db.RebuildUnchecked(ctx, r.kind, r.id, s.Stored.Seq)
	r.unloadable = core.IsUnreadable(err)
	if r.unloadable {
		return nil
	}
	if err != nil {
		return err
	}
	return history.CheckPast(ctx, r.db, r.kind, r.id, s)
}

// report adds the state that the recovery has found to the report.
func (r *recoverer) report(status report.Status, s *core.RebuiltState) {
	rep := r.rep
	rep.Status = status
	rep.Source = s.Source
	rep.From = s.From
	rep.Seq = s.Seq
	rep.Replayed = s.Replayed
	rep.Head = s.Stored.Seq
	rep.Time = core.TimeOf(s.Head.Updated)
}

// rebuildWithoutHead rebuilds a machine whose head is corrupt. It returns the latest state that can
// be rebuilt from the snapshots and records, with a new head derived from them, or nil if there is
// none. Records missing at the end of the log cannot be detected, because only the head held their
// count and digest. If the replay stops for a reason other than corruption, such as MaxReplay,
// rebuildWithoutHead returns an error, because the remaining records are intact.
func (r *recoverer) rebuildWithoutHead(ctx context.Context) (*core.RebuiltState, error) {
	log := r.db.LogOf(r.kind, r.id)
	top, err := log.End(ctx)
	if err != nil || top == 0 {
		return nil, err
	}
	best, tried, err := r.db.RebuildWithoutHead(ctx, r.kind, r.id, top, r.opt.MaxReplay)
	r.rep.Tried = append(r.rep.Tried, tried...)
	if best != nil && err == nil {
		best.Latest = best.Head
		best.Latest.Base, best.Latest.Gaps, err = r.logFacts(ctx, log, top)
		return best, err
	}
	return nil, err
}

// logFacts reconstructs two fields of the head from the machine's snapshots and records: the base,
// and the gaps that earlier recoveries left.
func (r *recoverer) logFacts(ctx context.Context, log core.StoredLog, top uint64) (base uint64, gaps []record.Gap, err error) {
	if !savepoint.KeepsEvents(r.kind.Strategy) {
		return top, nil, nil
	}
	_, err = log.Walk(ctx, log.All().DespiteHead(), func(e *machinelog.Entry) error {
		if e.Snapshot != nil && e.Snapshot.Pinned {
			base = max(base, e.Seq)
		} else if rep, ok := history.RestoredBy(e); ok && rep.LostTo > 0 {
			gaps = append(gaps, record.Gap{From: rep.LostFrom, To: rep.LostTo})
		}
		return nil
	})
	return base, gaps, err
}

// partial records in the report that the machine is rolled back to s, the end of its longest valid
// prefix, if the options allow that. why is the reason that the latest state cannot be rebuilt.
func (r *recoverer) partial(ctx context.Context, s *core.RebuiltState, why error) error {
	top := s.Stored.Seq
	later, err := r.laterRecords(ctx, s.Seq, top)
	if err != nil {
		return err
	}
	if later.intact > 0 && later.damaged != s.Seq+1 && !r.opt.TakeBack {
		return &savepoint.LossError{Kind: r.kind.Name, ID: r.id, From: s.Seq + 1, To: top, Records: later.intact, Why: why}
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
	_, err = r.db.LogOf(r.kind, r.id).Walk(ctx, machinelog.Records(seq, top).Complete().DespiteHead(), func(e *machinelog.Entry) error {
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
func (r *recoverer) latestKeys(ctx context.Context, m *core.Machine, found *core.RebuiltState) ([]core.KnownKey, uint64, error) {
	if m.Known {
		return m.Keys, m.Head.Life, nil
	}
	latest, _, _, err := r.db.Rebuild(ctx, r.kind, r.id, engine.All, r.opt.MaxReplay)
	switch {
	case err == nil:
		return latest.Keys, latest.Head.Life, nil
	case core.IsOutage(err):
		return nil, 0, err
	}
	return found.Keys, found.Head.Life, nil
}

// restore queues the record that restores the state s, and updates the locked machine to match.
func (r *recoverer) restore(ctx context.Context, m *core.Machine, s *core.RebuiltState) (*core.Ack, error) {
	m.SetRecovering(s)
	d := core.NewDraft(r.db, m, savepoint.NewWriteOptions([]savepoint.WriteOption{savepoint.By(r.opt.Actor), savepoint.OriginRecovery, savepoint.Because(r.opt.Reason)}), time.Time{})
	if err := r.upgrade(ctx, d); err != nil {
		return nil, err
	}
	r.rep.Restored = d.Seq + 1
	d.NarrowGaps(s.From, s.Seq)
	if r.rep.LostTo > 0 {
		d.AddGap(r.rep.LostFrom, r.rep.LostTo)
	}
	if r.rep.Status == report.Partial && s.Seq < s.Stored.Seq {
		d.SetErrorMark(s.Seq + 1)
	}
	if err := history.AddRestored(ctx, d, s, r.rep); err != nil {
		return nil, err
	}
	if err := d.Snapshot(record.Restored, nil); err != nil {
		return nil, err
	}
	return r.db.PushDraft(ctx, d, core.NewAck(core.OpRecover, r.start))
}

// upgrade prepares a machine of an older version for the recovery's record, which has the current
// one. If its latest state can be rebuilt, it gets a migration record as with any write, because
// Restore counts the first record as the upgrade.
func (r *recoverer) upgrade(ctx context.Context, d *core.Draft) error {
	m := d.Machine
	if !m.Kind.Upcasts(d.Head.Version) {
		return nil
	}
	latest, _, _, err := r.db.Rebuild(ctx, r.kind, r.id, engine.All, r.opt.MaxReplay)
	switch {
	case core.IsOutage(err):
		return err
	case err != nil || latest.Head.Deleted || latest.Seq != d.Seq:
		d.KeepOlder()
		return nil
	}
	d.SetLatestState(latest)
	return d.MigrateHere()
}

// MachineID names one machine.
type MachineID struct {
	Kind *core.Kind
	ID   string
}

// AllRecoverer holds the state of one RecoverAll call.
type AllRecoverer struct {
	DB      *core.DB
	Options AllOptions
}

// machines returns the machines of the given kinds whose latest record lies between Since and
// Until, and also every machine of those kinds whose head is corrupt.
func (r *AllRecoverer) machines(ctx context.Context, kinds []*core.Kind) (out []MachineID, err error) {
	since, until := r.Options.Since, r.Options.Until
	for _, k := range kinds {
		for h, err := range heads.Scan(ctx, r.DB.Engine, k.KeyOf(""), "", 0) {
			if err != nil {
				return nil, err
			}
			at := core.TimeOf(h.Head.Updated)
			tooEarly := !since.IsZero() && at.Before(since)
			tooLate := !until.IsZero() && at.After(until)
			inRange := !tooEarly && !tooLate
			if h.Err != nil || inRange {
				out = append(out, MachineID{k, h.ID})
			}
		}
	}
	return out, nil
}

// Rebuild checks the given machines and adds the results to rep.
func (r *AllRecoverer) Rebuild(ctx context.Context, machines []MachineID, rep *report.RecoverAll) error {
	db, o := r.DB, &r.Options
	workers := o.Workers
	if workers <= 0 {
		workers = runtime.GOMAXPROCS(0)
	}
	return parallel.Do(ctx, workers, len(machines), func(i int) (*report.Recover, error) {
		var one *report.Recover
		err := db.Callbacks.Run(func() (err error) { // Close may wait for it
			one, err = r.check(ctx, machines[i].Kind, machines[i].ID)
			return err
		})
		return one, err
	}, func(_ int, one *report.Recover, err error) error {
		if err != nil {
			return err
		}
		rep.Machines++
		db.Metrics.Check(one != nil && one.Status == report.Failed)
		switch {
		case one == nil || one.Status == report.Healthy:
			rep.Healthy++
		case one.Status == report.Failed:
			rep.Failed = append(rep.Failed, one)
		default:
			rep.Recovered++
		}
		return migration.ReportProgress(o.Progress, rep.Machines, len(machines))
	})
}

// check rebuilds one machine. If that fails, the machine is recovered if Partial allows it, and
// quarantined otherwise. A nil report means that the machine is healthy; an error means that
// RecoverAll cannot continue.
func (r *AllRecoverer) check(ctx context.Context, k *core.Kind, id string) (*report.Recover, error) {
	db := r.DB
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	if _, err := db.AwaitDurable(ctx, k, id); err != nil && ctx.Err() != nil {
		return nil, err
	}
	if r.Options.Warm {
		if m, err := db.Acquire(ctx, k.At(id), callback.Library); err == nil {
			db.Release(m)
			return nil, nil
		}
	}
	s, _, tried, err := db.Rebuild(ctx, k, id, engine.All, 0)
	if err == nil {
		if len(tried) > 0 {
			db.Log.Warn("the first attempt to rebuild a machine failed, so it was rebuilt from other data, such as an older snapshot: the machine is usable, but check it with Store.Verify", "kind", k.Name, "id", id, "attempt", tried[0].String())
		}
		if !s.Head.Deleted {
			db.Unquarantine(k, id)
		}
		return nil, nil
	}
	if errors.Is(err, savepoint.ErrNotFound) { // it was purged concurrently
		return nil, nil
	}
	if !core.IsUnreadable(err) {
		return nil, err
	}
	if r.Options.Partial && core.IsDamaged(err) {
		rep, err := Recover(ctx, db, k, id, Options{Partial: true, DryRun: r.Options.DryRun, Reason: record.BecauseRecoverAll})
		if err == nil {
			return rep, nil
		}
	}
	_ = db.CannotRebuild(k, id, err)
	rep := &report.Recover{Kind: k.Name, ID: id, To: record.PointLatest, Status: report.Failed, Tried: tried, DryRun: r.Options.DryRun}
	db.Hooks.Recovered(rep)
	return rep, nil
}

// Options is converted from the type of the root package, which documents it.
type Options struct {
	To            history.Point
	Else          []history.Point
	Partial       bool
	TakeBack      bool
	IfSeq         uint64
	DryRun        bool
	Reason, Actor string
	MaxReplay     int
}

// AllOptions is converted from the type of the root package, which documents it.
type AllOptions struct {
	Kinds        []string
	Since, Until time.Time
	Workers      int
	Partial      bool
	DryRun       bool
	Warm         bool
	Progress     func(done, total int)
}

// RecoverAll implements DB.RecoverAll of the root package.
func RecoverAll(ctx context.Context, db *core.DB, o AllOptions) (*report.RecoverAll, error) {
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	if err := db.Callbacks.Check(); err != nil { // The workers could not detect a nested call.
		return nil, savepoint.Outwardf("recover all: %w", err)
	}
	start := time.Now()
	kinds, err := db.Kinds.Named(o.Kinds)
	if err != nil {
		return nil, err
	}
	r := &AllRecoverer{DB: db, Options: o}
	machines, err := r.machines(ctx, kinds)
	if err != nil {
		return nil, savepoint.Outwardf("recover all: %w", err)
	}
	rep := &report.RecoverAll{}
	err = r.Rebuild(ctx, machines, rep)
	rep.Took = time.Since(start)
	if err != nil {
		return rep, savepoint.Outwardf("recover all: %w", err)
	}
	return rep, nil
}
