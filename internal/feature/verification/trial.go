package verification

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/distinct"
	"github.com/liap-tui/savepoint/report"
)

// TrialFindings holds what a Verifier finds during a rehearsal.
type TrialFindings struct {
	Closing     bool        // the running release will store the latest state before this one starts
	Change      *RuleChange // nil if the moves of all other versions replay as they were played
	Uncompared  bool        // some moves have no stored state to compare with
	Differences []SuspectDivergence
	Outcomes    []string // events that are nondeterministic
	Varying     []string // the same, in a kind whose loads depend on their results
	Replayed    []string // events since the last stored state

	Lost           uint64      // the version with other rules whose past states cannot be read, or 0
	RecordedChange uint64      // the latest version with other rules whose recorded moves differ, or 0
	Panic          *RuleChange // the latest recorded move of other rules for which Apply panics, or nil
}

// A SuspectDivergence is a difference between a replay and a stored state, with the names of the
// events that may have caused it.
type SuspectDivergence struct {
	report.Divergence
	Events   []string
	Added    []string // the new fields of the state, if only they differ
	Declared bool     // the events may follow other rules
	Recorded bool     // the stored state is a recorded one
	Moved    bool     // another processor architecture wrote the records, as the text explains
	Err      error    // set instead of Divergence if the replay failed
}

// forgetReplayed tells a rehearsal that the replay continues from a stored state.
func (v *Verifier) forgetReplayed() {
	if v.Trial != nil {
		v.Trial.Replayed = nil
	}
}

// rehearseOutcome checks the records up to s, a snapshot with an Outcome, and continues from s.
// Some of them may be nondeterministic events from before their type was found out. So even a
// failing Apply is only recorded as a difference, for the rehearsal to judge.
func (v *Verifier) rehearseOutcome(ctx context.Context, s *record.Snapshot) error {
	t := v.Trial
	for _, name := range s.Outcome.Events {
		t.Outcomes = distinct.Append(t.Outcomes, name)
	}
	compare := v.compareBefore
	if s.Outcome.Before == (record.StateSum{}) {
		compare = v.replayTo
	}
	err := compare(ctx, s)
	if failed := v.replay.EventType; failed != nil && errors.Is(err, savepoint.ErrProgram) {
		t.Differences = append(t.Differences, SuspectDivergence{
			Err:    err,
			Events: distinct.Append(t.Replayed, failed.Name),
		})
		return v.startAt(ctx, s)
	}
	return err
}

// compareBefore replays up to the nondeterministic event whose outcome is s, compares the state
// with the one that the event was applied to, and continues from s.
func (v *Verifier) compareBefore(ctx context.Context, s *record.Snapshot) error {
	seq := s.Seq - 1
	if err := v.advance(ctx, &v.replay, seq, v.compareRecord); err != nil {
		return err
	}
	if v.Agreed < seq && !v.upcast {
		if err := v.compareSum(ctx, seq, s.Version, s.Outcome.Before); err != nil {
			return err
		}
	}
	return v.skipTo(ctx, s)
}

// triesMigrations reports whether to check that migrating a snapshot gives the same state as
// replaying the migrated events, as the root package's Migration requires. Only a rehearsal checks
// this, and only for a machine that is still stored in an older version. Kinds of package keep are
// not checked, because their patches are never migrated.
func (v *Verifier) triesMigrations() bool {
	return v.Trial != nil && !v.unreadable && v.Kind.Patched == nil && v.Kind.Upcasts(v.Head.Version)
}
