package savepoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// A trial holds the result of rehearsing one machine.
type trial struct {
	trialFindings
	err     error
	sealed  bool              // the machine has its own key
	stale   bool              // err is about the stored phase or labels, and includes its remedy
	cause   suspectDivergence // what verdict has found
	version uint64            // of the kind, as stored in the head
}

// trialFindings holds what a verifier finds during a rehearsal.
type trialFindings struct {
	uncompared  bool // some moves have no stored state to compare with
	differences []suspectDivergence
	outcomes    []string // events after which the state was stored because they are nondeterministic
	replayed    []string // events since the last stored state
}

// A suspectDivergence is a difference between a replay and a stored state, with the names of the
// events that may have caused it.
type suspectDivergence struct {
	report.Divergence
	events []string
	added  []string // the new fields of the state, if only they differ
	moved  bool     // another processor architecture wrote the records, as the text explains
	err    error    // set instead of Divergence if the replay failed
}

// run rehearses a machine. It returns ErrNotFound if the machine is not in play, and a
// *CorruptError only if stored bytes are corrupt.
func (t *trial) run(ctx context.Context, db *DB, k *kind, id string) error {
	err := t.replay(ctx, db, k, id)
	if c, ok := errors.AsType[*CorruptError](err); ok && c.Part != "head" && c.Part != "chain" && db.logOf(k, id).intact(ctx) {
		err = &ProgramError{Kind: k.name, ID: id, Part: c.Part, Seq: c.Seq, Why: c.Why}
	}
	if p, ok := errors.AsType[*ProgramError](err); ok && p.Part == "event" && k.replaysApply() {
		if cause := db.otherProcessor(ctx, k, id, p.Seq-1, p.Seq); cause != "" {
			err = fmt.Errorf("%w%s", err, cause)
		}
	}
	if db.erasure == nil {
		return err
	}
	// The phase of an erasable machine is readable without its key.
	stored, _ := machinelog.Log{Source: db.sealedEngine(), Key: k.keyOf(id)}.Head(ctx) // replay has reported any error.
	t.sealed = record.Encrypted(stored.Bytes)
	if phase, deleted, _ := record.PeekPhase(stored.Bytes); keyMissing(err) && (deleted || k.final[string(phase)]) {
		return ErrNotFound
	}
	return err
}

// intact reports whether the base, all snapshots and all records of a machine can be read, without
// using the kind's types. If they can, a failure to decode them is a fault in the application, not
// corruption.
func (l storedLog) intact(ctx context.Context) bool {
	head, h, err := l.readHead(ctx)
	if err != nil {
		return false
	}
	first := h.Base
	if !l.kind.strategy.keepsEvents() {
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

// replay does the work of run. It may report an error from the application's decoders as
// corruption, which run then corrects.
func (t *trial) replay(ctx context.Context, db *DB, k *kind, id string) error {
	stored, h, err := db.logOf(k, id).readHead(ctx)
	if err != nil {
		return err
	}
	if h.Deleted {
		return ErrNotFound
	}
	// A rebuild of engine.All would also update what List knows about the machine.
	s, err := db.rebuildUnchecked(ctx, k, id, stored.Seq)
	if err != nil {
		if k.final[h.Phase] && isProgramError(err) { // As in List, the stored phase counts.
			return ErrNotFound
		}
		return err
	}
	head := publicHead(k, id, s.seq, &s.head)
	db.renamePhase(k, &head, &s.st)
	if head.Deleted || k.final[head.Phase] {
		return ErrNotFound
	}
	if err := db.tryFunctions(k, head, s); err != nil {
		return fmt.Errorf("after record %d: %w", s.seq, functionError{err})
	}
	if k.strategy.keepsEvents() {
		err = retryRewritten(ctx, func() error {
			*t = trial{version: h.Version}
			v := verifier{db: db, kind: k, rep: &report.Verify{Kind: k.name, ID: id}, trial: &t.trialFindings}
			err := v.verify(ctx)
			t.uncompared = t.uncompared || v.agreed < v.rep.Head
			return err
		})
	}
	if err != nil || len(t.differences) > 0 || !canBeStale(k, &s.head) || s.seq != s.stored.Seq {
		return err
	}
	if want, err := db.listedAs(k, id, s.seq, &s.head, &s.st); err == nil {
		if problem := want.Problem(k.catalog, &s.head); problem != "" {
			t.stale = true
			return functionError{fmt.Errorf("after record %d: %s", s.seq, problem)}
		}
	}
	return nil
}

// rehearseOutcome checks the records up to s, a snapshot with an Outcome, and continues from s. Some
// of them may be nondeterministic events from before their type was found out. So even a failing
// Apply is only recorded as a difference, for verdict to judge.
func (v *verifier) rehearseOutcome(ctx context.Context, s *record.Snapshot) error {
	t := v.trial
	for _, name := range s.Outcome.Events {
		t.outcomes = appendNew(t.outcomes, name)
	}
	compare := v.compareBefore
	if s.Outcome.Before == (record.StateSum{}) {
		compare = v.replayTo
	}
	err := compare(ctx, s)
	if failed := v.replay.typ; failed != nil && errors.Is(err, ErrProgram) {
		t.differences = append(t.differences, suspectDivergence{err: err, events: appendNew(t.replayed, failed.name)})
		return v.startAt(ctx, s)
	}
	return err
}

// compareBefore replays up to the nondeterministic event whose outcome is s, compares the state with
// the one that the event was applied to, and continues from s.
func (v *verifier) compareBefore(ctx context.Context, s *record.Snapshot) error {
	seq := s.Seq - 1
	if err := v.advance(ctx, &v.replay, seq, v.compareRecord); err != nil {
		return err
	}
	if v.agreed < seq && !v.upcast {
		if err := v.compareSum(ctx, seq, s.Version, s.Outcome.Before); err != nil {
			return err
		}
	}
	return v.skipTo(ctx, s)
}

// tryFunctions calls the kind's functions that a server would call on a loaded machine, such as
// Phase, Timer and Labels, and encodes the state. It returns the first error.
func (db *DB) tryFunctions(k *kind, h Head, s *rebuiltState) error {
	if _, err := db.phaseOfRebuilt(k, h.ID, &s.st); err != nil {
		return err
	}
	if k.timer != nil {
		if _, _, err := db.timerOf(k, &s.st, h, s.head.Timing); err != nil {
			return err
		}
	}
	if k.labels != nil {
		if _, err := db.labelsOfState(k, h.ID, &s.st); err != nil {
			return err
		}
	}
	enc, err := k.encode(k.value(s.st))
	if err == nil && k.patched != nil && !k.untyped() { // The state is a document: decode the game.
		doc, _ := patch.SplitOrigin(enc)
		_, err = k.patched.Normalize(doc)
	}
	return err
}

// functionError makes an error match ErrProgram without changing its text.
type functionError struct{ error }

func (e functionError) Unwrap() []error { return []error{ErrProgram, withoutRefusal(e.error)} }

// verdict returns the machine's first problem, or nil. It ignores a divergence that a
// nondeterministic event can explain. unsteady holds the names of those events.
func (t *trial) verdict(unsteady map[string]bool) error {
	if t.err != nil {
		return t.err
	}
	for _, d := range t.differences {
		if !slices.ContainsFunc(d.events, func(name string) bool { return unsteady[name] }) {
			if t.cause = d; d.err != nil {
				return d.err
			}
			return fmt.Errorf("%s (events since the last stored state: %s)", d.String(), strings.Join(d.events, ", "))
		}
	}
	return nil
}

// remedy says what to do about err, the result of verdict. It returns "" if err already says so.
func (t *trial) remedy(k *kind, err error) string {
	switch {
	case t.stale || t.cause.moved || unknownVersion(err):
		return ""
	case len(t.cause.added) > 0:
		return fmt.Sprintf(errs.NewFields, strings.Join(t.cause.added, ", "))
	case errors.As(err, new(*MigrationError)):
		return errs.FailedMigration
	case errors.Is(err, ErrShape):
		return errs.Misfit
	case k.fields.Lossy || t.version > k.packed:
		return errs.ChangedByLoss
	case t.err != nil || errors.Is(err, ErrProgram):
		return errs.FailedFunction
	case k.upcasts(t.version):
		return errs.ChangedByMigration
	}
	return errs.ChangedApply
}
