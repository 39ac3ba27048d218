package swarm

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/report"
)

// With the feature "newrule", both releases make the move "double", which scores once in the
// previous release and twice in the update. The model keeps the score that was played. All the
// differences that a release finds in a replay have the same sign, so they never cancel out.
// A run checks that:
//
//  1. No deploy, rollback, retention, export or redaction changes the score of a game.
//  2. A past state has the score that was played, or is refused with ErrNoPoint.
//  3. If a minor version or a rollback has declared the change, nothing reports a fault, except that
//     the rehearsal refuses an update that loses replays. The run deploys it nevertheless.
//  4. Otherwise the rehearsal refuses the update, even if it replays only a few moves, and retention
//     still archives finished games.

// These are parts of the warnings that a changed rule causes.
const (
	warnCannotTell  = "cannot tell whether this release changes" // if Close stores no snapshot
	warnUnconfirmed = "replays that no digest confirms"          // after a kill or a restore, or see dropsDigests
	warnNotRetained = "retention failed for a machine"           // only if the change is not declared
)

// followsNewRule reports whether the releases have different rules for a move.
func (mv move) followsNewRule() bool { return mv.Name == "double" || mv.Name == "dare" }

// rescores reports whether the release gives the move in a record another score than it had.
func (s *setup) rescores(r *record) bool {
	return r.Move.Name == "double" && r.ByUpdate != s.Updated
}

// contradicts reports whether the release's rule for a recorded move gives another score, or fails.
func (s *setup) contradicts(r *record) bool {
	return r.Recorded && (s.rescores(r) || (r.Move.Name == "dare" && s.rejects(r.Move)))
}

// hasForeign reports whether a release has met moves of a game that follow the rules of the other.
func (m *machine) hasForeign() bool {
	return m != nil && slices.ContainsFunc(m.Records, func(r record) bool { return r.Foreign })
}

// hidesChange reports whether the release has a changed rule that its version does not declare.
func (s *setup) hidesChange() bool { return s.has("newrule") && !s.on("minor") }

// meetsUndeclared reports whether a verification may meet moves of a rule that nothing declares.
func (s *setup) meetsUndeclared() bool { return s.hidesChange() || s.Undeclared }

// mayDiverge reports whether the library may report that a replay of a game differs.
func (s *setup) mayDiverge(m *machine) bool {
	return m != nil && slices.ContainsFunc(m.Records, func(r record) bool {
		return (s.hidesChange() && s.rescores(&r)) || (s.Undeclared && s.contradicts(&r))
	})
}

// mayStayInLog is like mayDiverge, for retention and Compact, which accept a game that has ended.
func (s *setup) mayStayInLog(m *machine) bool {
	return s.hidesChange() && s.mayDiverge(m) && !m.last().Deleted && !s.finished(m.last().State)
}

// isDivergence reports whether err says that a replay differs from what is stored.
func isDivergence(err error) bool {
	return err != nil && strings.Contains(err.Error(), "a replay differs from")
}

// reportsChange reports whether an undeclared change explains a reason of DB.Health.
func (w *world) reportsChange(r report.HealthReason) bool {
	return (w.hidesChange() && isRetention(r)) || (w.meetsUndeclared() && r.What == "divergence")
}

// retentionError joins the errors of a pass of retention, except those that an undeclared change
// explains.
func (w *world) retentionError(failed []error, err error) error {
	for _, n := range w.Model.names() {
		prefix := fmt.Sprintf("%s %q:", w.kindName(n.Kind), n.ID)
		failed = slices.DeleteFunc(slices.Clone(failed), func(err error) bool {
			return w.mayStayInLog(w.Model[n]) && strings.HasPrefix(err.Error(), prefix) && isDivergence(err)
		})
	}
	return errors.Join(append(failed, err)...)
}

// forgetUnconfirmed makes those scores of a game unknown that the release replays differently
// without anything stored to contradict it. docs/UNRECORDED.md lists these cases.
func (s *setup) forgetUnconfirmed(m *machine) {
	var rescored []*record // since the last stored state
	for i := range m.Records {
		r := &m.Records[i]
		if r.Unlogged && m.Leftover > 0 { // No replay leads from the earlier records to its snapshot.
			forgetScores(rescored)
		}
		if r.Name == "_replaced" {
			if !s.confirms(m, m.First+uint64(i)) {
				forgetScores(rescored)
			}
			rescored = nil
			if m.copiesUnconfirmed(m.First+uint64(i)) && r != m.last() { // See snapshotTails.
				rescored = append(rescored, r)
				forgetScores(rescored)
			}
			continue
		}
		if r.Recorded {
			rescored = nil
			continue
		}
		if rescored != nil || s.rescores(r) {
			rescored = append(rescored, r)
		}
		// Without a new minor version, the migrations answer for the moves of an older version.
		if r.Deleted || (r.Version < s.Version && s.hidesChange() && r != m.last()) {
			forgetScores(rescored)
		}
	}
}

// confirms reports whether the full state in record seq shows the score of the record before it.
func (s *setup) confirms(m *machine, seq uint64) bool {
	r := m.record(seq)
	copies := r.Reason == "migrated" && !r.WentBack && !r.Lossy && r.Version == s.Version
	// The snapshot from before a migration may consist of events, and outlasts their records.
	return copies && (seq > m.MaxBase+1 || m.record(seq-1).Version == r.Version)
}

// copiesUnconfirmed reports whether record seq is a rollback with Restore to a state with an unknown
// score. Only the older version can encode that state, so the record may hold the moves that lead to
// it. A read replays them, and has no more to compare the result with than a read of the original.
func (m *machine) copiesUnconfirmed(seq uint64) bool {
	r := m.record(seq)
	return !r.Reinstated && m.restoresMoves(seq) && m.record(r.From).State.Extra.Score == unknown
}

func forgetScores(records []*record) {
	for _, r := range records {
		r.State.Extra.Score, r.Written.Score = unknown, unknown
	}
}

// learnScores loads the games that have gone back to a state with an unknown score. Whatever that
// score is, it must stay from then on.
func (w *world) learnScores() {
	for _, n := range w.Model.names() {
		m := w.Model[n]
		if m.missing() != nil || m.last().State.Extra.Score != unknown || !m.hasForeign() {
			continue
		}
		st, err := w.stores[n.Kind].load(n.ID)
		w.must("Load", err)
		if st.Seq != m.seq() { // A timer has fired.
			continue
		}
		w.log("  the score of %v is %d", n, st.Value.Extra.Score)
		m = m.clone()
		m.last().State.Extra.Score, m.last().Written.Score = st.Value.Extra.Score, st.Value.Extra.Score
		w.Model[n] = m
	}
}

// mayRefusePast reports whether the release may replay some records of a game differently.
func (s *setup) mayRefusePast(m *machine) bool { return s.mayRefuseAt(m, 0) }

// mayRefuseAt is like mayRefusePast, for the state after record seq.
func (s *setup) mayRefuseAt(m *machine, seq uint64) bool {
	if m == nil || m.allRecorded() {
		return false
	}
	later := m.Records[min(max(seq, m.First), m.seq())-m.First+1:]
	// A stored state confirms the moves before it, whatever follows.
	stored := slices.IndexFunc(later, func(r record) bool { return r.hasState() && !r.WentBack })
	if seq > 0 && stored >= 0 {
		later = later[:stored+1]
	}
	// The release lacks a newer version's Down, so it cannot tell what that has dropped from the
	// result of a changed rule.
	dropped := slices.ContainsFunc(later, func(r record) bool { return r.Lossy && r.NamedBy > s.Version })
	// An export does not say which types a redacting release lacked; see docs/CAVEATS.md.
	stripped := slices.ContainsFunc(later, func(r record) bool { return r.Stripped })
	from := m.replayStart(seq)
	copied := from
	for at := seq; at > m.First && at <= m.seq() && m.restoresMoves(at); { // Restore copies earlier moves.
		at = m.record(m.lastState(at)).From
		copied = min(copied, m.replayStart(at))
	}
	foreign := slices.ContainsFunc(m.Records[copied-m.First:], func(r record) bool { return r.Foreign })
	return foreign || s.cannotReplay(m, from) || dropped || stripped
}

// replayStart returns the first record that a read of the state after record seq may replay. That is
// the last one up to seq with a full state.
func (m *machine) replayStart(seq uint64) uint64 {
	for at := min(seq, m.seq()); at > m.First; at-- {
		// A rollback and its cancellation may store events instead.
		if r := m.record(at); r.Name == "_replaced" && !r.WentBack && !r.Reinstated && !r.Unlogged {
			return at
		}
	}
	return m.First
}

// refusesPast reports whether the state after record seq is refused, because the release replays the
// records around it differently. That depends on the snapshots, so it is tried. The latest state
// and one that is stored in full or recorded are never refused.
func (w *world) refusesPast(n name, seq uint64) bool {
	m := w.Model[n]
	if !w.mayRefuseAt(m, seq) || seq == m.seq() || m.tagged(seq) || m.recorded(seq) {
		return false
	}
	if r := m.record(seq); r.Name == "_replaced" && !r.WentBack { // A rollback may store events instead.
		return false
	}
	_, err := w.stores[n.Kind].at(n.ID, sp.AtSeq(seq))
	return errors.Is(err, sp.ErrNoPoint)
}

// closeStores reports whether Close promises a snapshot of the latest state of a game.
func (w *world) closeStores(n name) bool {
	r := w.Model[n].last()
	byPolicy := w.Strategies[n.Kind] != sp.EventSourced && w.Snapshots.OnClose != sp.Off
	if w.snapshotOnly(n) && !r.Unlogged { // An earlier strategy has left the move.
		return false
	}
	// Close does not store a result that no digest confirms.
	unconfirmed := w.finished(r.State) && r.Tick <= max(w.KilledAt, w.Replaced)
	return byPolicy && r.Version == w.Version && !unconfirmed && !w.hasYetToRecord(n.Kind)
}

// hasYetToRecord reports whether a kind has begun to record, but may have made no move since. Its
// note then waits for the first write, and so do the snapshots that earlier runs have left out.
func (w *world) hasYetToRecord(kind int) bool {
	return w.on("switched") && w.Recorded && !slices.ContainsFunc(w.Model.names(), func(n name) bool {
		return n.Kind == kind && slices.ContainsFunc(w.Model[n].Records, func(r record) bool { return r.Recorded })
	})
}

// mayLackSnapshot reports whether a game ends with unrecorded moves of another release, which may
// have run its kind with a strategy that stores no snapshot at Close. The warning about that also
// depends on the digests; TestRules_ANewReleaseReportsWhatACrashHasLeft requires it.
func (s *setup) mayLackSnapshot(m *machine) bool {
	if m == nil || s.Previous == 0 || !s.on("restrategy") {
		return false
	}
	byOther := m.last().ByUpdate != s.Updated || m.last().Version != s.Version
	return byOther && m.replays(m.seq(), func(move) bool { return true })
}

// snapshotTails stores a snapshot of the games whose last moves the other release might replay
// wrongly, unless Close does that. Otherwise the new rule would apply to them, as docs/UNRECORDED.md
// states. TestRules_KindsWithoutSnapshotsAtCloseNeedTheBranch checks that a rehearsal says so.
func (w *world) snapshotTails() {
	for _, n := range w.Model.names() {
		m := w.Model[n]
		if m.missing() != nil || (w.Updated && m.last().Version > w.Previous) {
			continue
		}
		// The update's rehearsal cannot tell which moves its rule affects.
		anyMove := !w.Updated && w.on("newrule") && !w.keeps(n)
		hasTail := m.replays(m.seq(), func(mv move) bool { return anyMove || mv.followsNewRule() || mv.isNew() })
		if (hasTail && !w.closeStores(n)) || (anyMove && m.restoresMoves(m.seq())) {
			w.snapshot(n, false)
		}
	}
}

// needsSnapshot reports whether a game may depend on a snapshot, because the moves before it were
// played under other rules or by a release with other types.
func (w *world) needsSnapshot(n name) bool {
	if w.Model[n].allRecorded() {
		return false
	}
	return w.Model[n].hasForeign() || (w.Previous > 0 && w.on("closed"))
}

// showsChange reports whether the rehearsal of an undeclared change has to find it in a game.
func (w *world) showsChange(n name) bool {
	if w.telltaleMoves(n) == 0 || isLowered("rehearsal.searchedRecords") {
		return false
	}
	// If it replays only a sample, that has some move of the changed event, so each must tell.
	sampled := isLowered("rehearsal.movesPerKind") || isLowered("rehearsal.movesPerMachine")
	allTell := true
	records := 0
	for other, m := range w.Model {
		if other.Kind == n.Kind && m != nil {
			records += len(m.Records)
			allTell = allTell && w.telltaleMoves(other) == m.countMoveEvents()
		}
	}
	return allTell || (!sampled && records <= rehearsedMoves)
}

// rehearsedMoves is up to how many moves of a kind a rehearsal replays them all.
const rehearsedMoves = 5000

// countMoveEvents returns how many records of a game in play have the event type "move", which
// "double" shares with most other moves.
func (m *machine) countMoveEvents() (n int) {
	for seq := m.seq(); m.missing() == nil && seq > m.Base; seq-- {
		if !slices.Contains([]string{"", "add", "idle", "gift"}, m.record(seq).Move.Name) {
			n++
		}
	}
	return n
}

// telltaleMoves returns how many of a game's latest moves of the other rule show an undeclared
// change: the game is in play, and its latest state is stored and follows from those moves.
func (w *world) telltaleMoves(n name) (count int) {
	m := w.Model[n]
	if !w.mayStayInLog(m) || w.snapshotOnly(n) || m.BaseUnknown {
		return 0
	}
	// A rollback or an import declares the records up to its time.
	declared := max(w.RolledBackAt, w.Imported)
	if declared > 0 && w.on("clockback") {
		return 0
	}
	for seq := m.seq(); seq > m.Base && m.record(seq).Name != "_replaced"; seq-- {
		r := m.record(seq)
		if r.Recorded && r.Redacted { // The application may have given it any state.
			break
		}
		if w.rescores(r) && r.Version == w.Version && r.Tick > declared {
			// One declared record excuses all that are replayed together with it.
			if declared > 0 && m.record(w.replayStart(n, seq)+1).Tick <= declared {
				break
			}
			count++
		}
	}
	return count
}

// replayStart returns the seq of the latest stored state before record seq.
func (w *world) replayStart(n name, seq uint64) uint64 {
	m := w.Model[n]
	start := seq - 1
	for start > m.Base && m.record(start).Name != "_replaced" {
		start--
	}
	for _, info := range w.snapshots(n) {
		if info.Seq < seq {
			start = max(start, info.Seq)
		}
	}
	return start
}

// rehearse checks that the release passes its rehearsal, unless it has an undeclared change.
func (w *world) rehearse() {
	err := w.db.Rehearse(ctx)
	explained := slices.ContainsFunc(w.Model.names(), func(n name) bool { return w.mayDiverge(w.Model[n]) })
	if isLoss(err) && w.has("minor") && slices.ContainsFunc(w.Model.names(), w.mayLoseReplays) {
		return
	}
	problems, _ := errors.AsType[findings.Problems](err)
	if isLoss(err) && !slices.ContainsFunc(problems, func(p findings.Problem) bool { return !w.isOfTwoRules(p) }) {
		return
	}
	if !explained || !isDivergence(err) {
		w.must("Rehearse", err)
	}
}

// isOfTwoRules reports whether p is the refusal of a kind that has a game with two rules.
func (w *world) isOfTwoRules(p findings.Problem) bool {
	return strings.Contains(p.Err.Error(), "which was rolled back") &&
		slices.ContainsFunc(w.Model.names(), func(n name) bool { return w.kindName(n.Kind) == p.Kind && w.hasTwoRules(n) })
}

// hasTwoRules reports whether a game has an unrecorded move that the other release has played by its
// own rule, and that move or an earlier one has the version of this release. The difference also
// speaks against the states before it that nothing has confirmed.
func (w *world) hasTwoRules(n name) bool {
	records := w.Model[n].Records
	own := slices.IndexFunc(records, func(r record) bool { return r.Name == "move" && !r.Recorded && r.Version == w.Version })
	return w.hidesChange() && own >= 0 && slices.ContainsFunc(records[own:], func(r record) bool { return w.rescores(&r) && !r.Recorded })
}

// isLoss reports whether a rehearsal has found only that replays are lost.
func isLoss(err error) bool {
	problems, _ := errors.AsType[findings.Problems](err)
	return len(problems) > 0 && !slices.ContainsFunc(problems, func(p findings.Problem) bool {
		return !strings.Contains(p.Err.Error(), "cannot replay the moves of ")
	})
}

// mayLoseReplays reports whether a game has unrecorded moves that the release scores differently.
func (w *world) mayLoseReplays(n name) bool {
	m := w.Model[n]
	return m != nil && slices.ContainsFunc(m.Records, func(r record) bool { return w.rescores(&r) && !r.Recorded })
}

// rehearseUpdate is like rehearse, for an update that has just started. It also checks that an
// undeclared change is refused.
func (w *world) rehearseUpdate() {
	if !slices.ContainsFunc(w.Model.names(), w.showsChange) {
		w.rehearse()
	} else if err := w.db.Rehearse(ctx); !isDivergence(err) {
		w.fail("Rehearse accepts an undeclared change", "%v", err)
	}
}
