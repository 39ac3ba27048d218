package verification

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// rulesMet describes the records that a Verifier has replayed since the last stored state.
type rulesMet struct {
	declared bool   // one of them may follow other rules
	other    uint64 // the latest version among them that declares other rules or was withdrawn, or 0
	givenUp  bool   // the kind gives up the replay of one of them
	excused  bool   // they replay differently, which is no fault
}

func (m *rulesMet) meet(k *core.Kind, e *record.Envelope) {
	if k.Reuses(e.Version) && !e.Recorded() {
		m.other = max(m.other, e.Version)
	}
	if !k.OtherRules(e) {
		return
	}
	m.declared = true
	m.givenUp = m.givenUp || (k.GivesUp(e.Version) && !e.Recorded())
	if !k.SameRules(e.Version) {
		m.other = max(m.other, e.Version)
	}
}

// excuseDifference counts a difference at record seq as skipped, and returns true, if it is no
// fault: a version or a rollback has declared other rules, and a stored state keeps loads from
// replaying the record.
func (v *Verifier) excuseDifference(ctx context.Context, seq uint64) bool {
	if v.checksAllRules() && !v.givenUp {
		return false
	}
	declared := v.declared || v.compactsEnded()
	storedAtClose := v.Trial != nil && v.Trial.Closing
	stored := seq <= v.Head.Snapshot || v.Head.Deleted || storedAtClose
	if !declared || !stored {
		// If that fails, the difference stands.
		_, _ = history.HasRecordAfter(ctx, v.DB.LogOf(v.Kind, v.Machine.ID), seq, func(e *record.Envelope) bool {
			declared = declared || e.HandsBack()
			stored = stored || e.Name == record.Replaced || e.Recorded()
			return declared && stored
		})
	}
	if !declared || !stored {
		return false
	}
	v.excused = true
	v.Report.Skipped++
	return true
}

// excusesAllBefore reports whether excuseDifference would accept any difference up to the snapshot
// s, so that a replay has nothing to find. Reading a StateTail is a replay too, which may fail.
func (v *Verifier) excusesAllBefore(s *record.Snapshot) bool {
	stored := s.Seq <= v.Head.Snapshot && !record.IsStateTail(s.State)
	return v.compactsEnded() && stored && !v.checksAllRules()
}

func (v *Verifier) compactsEnded() bool { return v.Compacts && v.Kind.Ended(&v.Head) }

// A RuleChange is a difference that a version has declared.
type RuleChange struct {
	Version uint64 // that has played the moves
	seq     uint64
	What    string // the first field that differs, if that is known
}

func (c *RuleChange) String() string {
	if c.What == "" {
		return fmt.Sprintf("record %d", c.seq)
	}
	return fmt.Sprintf("record %d: %s", c.seq, c.What)
}

// noteChange tells a rehearsal of a difference at record seq, if it is excused. how describes it,
// and may be empty. The trial keeps the first one in the moves of the latest version, and prefers
// one with a description.
func (v *Verifier) noteChange(seq uint64, how ...string) {
	if v.Trial == nil || !v.excused || v.other == 0 {
		return
	}
	what := cmp.Or(how...)
	c := v.Trial.Change
	firstOfVersion := c == nil || c.Version < v.other
	lacksDescription := c != nil && c.Version == v.other && c.What == ""
	if firstOfVersion || lacksDescription {
		v.Trial.Change = &RuleChange{Version: v.other, seq: seq, What: what}
	}
}

// compareCopies also compares the states that undos and rollbacks have stored, if a test demands
// the same rules for all versions. They may be the only trace of what was played. base is the seq
// at which the log starts.
func (v *Verifier) compareCopies(ctx context.Context, base uint64) error {
	if !v.checksAllRules() || !v.Kind.ReplaysApply() || len(v.Report.Divergences) > 0 {
		return nil
	}
	for seq := base + 1; seq <= v.Report.Head; {
		span, err := history.CheckPlayed(ctx, v.DB, v.Kind, v.Machine.ID, seq, v.Start)
		if errors.Is(err, errs.ErrOtherRules) && span.DiffersAt > 0 {
			v.report(ctx, report.Divergence{
				Seq:  span.DiffersAt,
				At:   span.DiffersAt,
				What: "a replay differs from the state that an undo or a rollback has stored",
			})
			return nil
		}
		if err != nil && !errors.Is(err, errs.ErrOtherRules) {
			return err
		}
		seq = max(seq, span.Until) + 1
	}
	return nil
}

// kindChecks is attached to a kind, and holds what its verifications share.
type kindChecks struct {
	allRules atomic.Bool // see CheckAllRules
	doubted  sync.Once   // warns that the games of package keep may not fit their schemas
}

// CheckAllRules makes verification demand the same rules of all versions of a kind, for a test.
func CheckAllRules(k *core.Kind) { core.Attached[kindChecks](k).allRules.Store(true) }

func (v *Verifier) checksAllRules() bool { return core.Attached[kindChecks](v.Kind).allRules.Load() }
