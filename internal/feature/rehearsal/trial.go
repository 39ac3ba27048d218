package rehearsal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/delta"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// A trial holds the result of rehearsing one machine.
type trial struct {
	verification.TrialFindings
	id       string
	finished bool
	err      error
	exposed  bool                           // its last moves may get other rules; see compareTail
	sealed   bool                           // the machine has its own key
	stale    bool                           // err is about the stored phase or labels, and includes its remedy
	cause    verification.SuspectDivergence // what verdict has found
	version  uint64                         // of the kind, as stored in the head

	moves        int  // that were replayed
	unreplayable bool // see report.Verify
}

// run rehearses a machine, with the spans that the plan has selected. It returns ErrNotFound if the
// machine is not in play, and a *CorruptError only if stored bytes are corrupt.
func (t *trial) run(ctx context.Context, r *rehearser, k *core.Kind, id string, spans []verification.Span) error {
	db := r.db
	err := t.replay(ctx, r, k, id, spans)
	c, ok := errors.AsType[*savepoint.CorruptError](err)
	mayBeDecoder := ok && c.Part != "head" && c.Part != "chain" && !errors.Is(c.Why, delta.ErrMisfit)
	if mayBeDecoder && intact(ctx, db.LogOf(k, id)) {
		err = &savepoint.ProgramError{Kind: k.Name, ID: id, Part: c.Part, Seq: c.Seq, Why: c.Why}
	}
	if p, ok := errors.AsType[*savepoint.ProgramError](err); ok && p.Part == "event" && k.ReplaysApply() {
		if cause := db.OtherProcessor(ctx, k, id, p.Seq-1, p.Seq); cause != "" {
			err = fmt.Errorf("%w%s", err, cause)
		}
	}
	if db.Shredding == nil {
		return err
	}
	// The phase of an erasable machine is readable without its key.
	stored, _ := machinelog.Log{Source: db.SealedEngine(), Key: k.KeyOf(id)}.Head(ctx) // replay has reported any error.
	t.sealed = record.Encrypted(stored.Bytes)
	if phase, deleted, _ := record.PeekPhase(stored.Bytes); core.IsKeyMissing(err) && (deleted || k.Final[string(phase)]) {
		return savepoint.ErrNotFound
	}
	return err
}

// replay does the work of run. It may report an error from the application's decoders as
// corruption, which run then corrects.
func (t *trial) replay(ctx context.Context, r *rehearser, k *core.Kind, id string, spans []verification.Span) error {
	db := r.db
	stored, h, err := db.LogOf(k, id).ReadHead(ctx)
	if err != nil {
		return err
	}
	if h.Deleted {
		return savepoint.ErrNotFound
	}
	// A rebuild of engine.All would also update what List knows about the machine.
	s, err := db.ReadState(ctx, core.StateQuery{Address: k.At(id), To: stored.Seq, Mode: core.Unchecked})
	if err != nil {
		if k.Final[h.Phase] && core.IsProgramError(err) { // As in List, the stored phase counts.
			return savepoint.ErrNotFound
		}
		return err
	}
	head := core.PublicHead(k, id, s.Seq, &s.Head)
	db.RecomputePhase(k, &head, &s.State)
	if head.Deleted || k.Final[head.Phase] {
		return savepoint.ErrNotFound
	}
	if err := migration.TryFunctions(db, k, head, s.LoadedState); err != nil {
		return fmt.Errorf("after record %d: %w", s.Seq, functionError{err})
	}
	t.version = h.Version
	if hasMoves(k, &h, s.Seq) {
		if dependsOnTail(ctx, db.LogOf(k, id), &h, s.LoadedState) {
			spans = withLatest(spans, min(h.Snapshot, s.From, s.Seq-1))
		}
		if spans[0].After < s.Seq {
			err = t.verify(ctx, r, k, id, &h, spans, s.LoadedState)
		}
	}
	if err != nil || len(t.Differences) > 0 || !feed.CanBeStale(k, &s.Head) || s.Seq != s.Stored.Seq {
		return err
	}
	if want, err := feed.ListedAs(db, k, s.Seq, &s.Head, &s.State); err == nil {
		if problem := want.Problem(k.Catalog, &s.Head); problem != "" {
			t.stale = true
			return functionError{fmt.Errorf("after record %d: %s", s.Seq, problem)}
		}
	}
	return nil
}

// hasMoves reports whether a machine with the head h at seq may have moves to check. Under
// SnapshotOnly, those are the moves that an earlier strategy has left without a snapshot.
func hasMoves(k *core.Kind, h *record.Head, seq uint64) bool {
	return savepoint.KeepsEvents(k.Strategy) || tails.Has(h, seq)
}

// dependsOnTail reports whether a load computes s, the latest state of a machine with the head h,
// from unrecorded moves. The load of an extract does not show that, because it has a snapshot of s.
func dependsOnTail(ctx context.Context, log core.StoredLog, h *record.Head, s *core.LoadedState) bool {
	if s.FirstApplied > 0 || s.TailEnd > 0 {
		return true
	}
	if !tails.Has(h, s.Seq) {
		return false
	}
	if !log.Kind.Recorded {
		return true
	}
	last, _, _ := log.Record(ctx, s.Seq) // If that fails, the replay reports it.
	return last.Name != record.Replaced
}

// verify replays spans of the log of a machine with the head h. latest is its latest state, or nil
// if the machine is finished.
func (t *trial) verify(ctx context.Context, r *rehearser, k *core.Kind, id string, h *record.Head, spans []verification.Span, latest *core.LoadedState) error {
	return core.RetryRewritten(ctx, func() error {
		*t = trial{
			id:            id,
			finished:      latest == nil,
			version:       h.Version,
			TrialFindings: verification.TrialFindings{Closing: r.storesAtClose(k, id, h)},
		}
		v := verification.Verifier{
			DB:     r.db,
			Kind:   k,
			Report: &report.Verify{Kind: k.Name, ID: id},
			Trial:  &t.TrialFindings,
		}
		err := v.VerifySpans(ctx, spans)
		t.moves = v.Report.Events
		t.Uncompared = t.Uncompared || v.Agreed < v.Report.Head
		t.unreplayable = v.Report.Unreplayable
		openTail := v.Agreed < v.Report.Head && len(t.Differences) == 0
		if err == nil && openTail && (latest != nil || k.GivesUp(h.Version)) {
			r.compareTail(k, id, cmp.Or(latest, &core.LoadedState{Latest: *h, Seq: v.Report.Head}), t)
		}
		return err
	})
}

// intact reports whether the base, all snapshots and all records of a machine can be read, without
// using the kind's types. If they can, a failure to decode them is a fault in the application, not
// corruption.
func intact(ctx context.Context, l core.StoredLog) bool {
	head, h, err := l.ReadHead(ctx)
	if err != nil {
		return false
	}
	first := h.Base
	if !savepoint.KeepsEvents(l.Kind.Strategy) {
		first = head.Seq
	}
	based := false
	_, err = l.Walk(ctx, machinelog.Snapshots(head.Seq), func(e *machinelog.Entry) error {
		based = based || e.Seq == first
		return e.Err
	})
	if err != nil || !based {
		return false
	}
	_, err = l.Walk(ctx, machinelog.Records(first, head.Seq).Complete().Gaps(h.Gaps), func(e *machinelog.Entry) error {
		if e.GivenUp {
			return nil
		}
		return e.Err
	})
	return err == nil
}

// functionError makes an error match ErrProgram without changing its text.
type functionError struct{ error }

func (e functionError) Unwrap() []error {
	return []error{savepoint.ErrProgram, savepoint.WithoutRefusal(e.error)}
}

// verdict returns the machine's first problem, or nil. It ignores a divergence that a
// nondeterministic event can explain. unsteady holds the names of those events.
func (t *trial) verdict(unsteady map[string]bool) error {
	if t.err != nil {
		return t.err
	}
	for _, d := range t.Differences {
		if !slices.ContainsFunc(d.Events, func(name string) bool { return unsteady[name] }) {
			t.cause = d
			if d.Err != nil {
				return d.Err
			}
			if d.Recorded && len(d.Events) <= 1 {
				return errors.New(d.String())
			}
			return fmt.Errorf("%s (events since the last stored state: %s)",
				d.String(), strings.Join(d.Events, ", "))
		}
	}
	return nil
}
