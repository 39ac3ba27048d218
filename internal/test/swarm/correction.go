package swarm

import (
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// checkCorrections calls Rebuild for the games that the release scores differently, and checks
// that:
//
//  1. The present has the corrected score, and the recorded past stays as it was played.
//  2. A RevertTo, a Recover or a Fork across the Rebuild gives the corrected score.
//  3. The other release, which does not reproduce the Rebuild, refuses that RevertTo if the game
//     is recorded.
//
// The model does not describe corrected games, so this is the last thing that a run does.
func (w *world) checkCorrections() {
	games := slices.DeleteFunc(w.Model.names(), func(n name) bool { return !w.predictsCorrection(n) })
	if len(games) == 0 {
		return
	}
	w.connectForCorrections()
	games = slices.DeleteFunc(games, func(n name) bool { return !w.checkCorrection(n) })
	w.disconnect()
	if games = slices.DeleteFunc(games, func(n name) bool { return !w.Model[n].allRecorded() }); len(games) == 0 {
		return
	}
	w.use("corrected")

	switch {
	case !w.Updated:
		w.switchTo(release{Version: w.Version, Updated: true, Previous: w.Version})
	case w.Version == w.Previous && !w.on("switched"): // No game needs a snapshot first.
		w.log("the previous release starts")
		w.setup = w.previous()
		w.command(nil, true, "rollback", w.path(), "-yes")
		w.reread()
	default: // The rollback would need more than the closed file; see opRelease.
		return
	}
	w.connectForCorrections()
	for _, n := range games {
		w.checkRecordedPast(n)
		_, err := w.revertTo(n, w.Model[n].seq())
		// After a compaction, the library cannot tell why it does not reproduce the Rebuild.
		if w.Model[n].Base == 0 || !isAny(err, sp.ErrCompacted) {
			w.expect("RevertTo across a Rebuild with other rules", sp.ErrNoPoint, err)
		}
	}
	w.disconnect()
}

func (w *world) connectForCorrections() {
	var warnings []string
	// The leaderboards are no longer registered, and a kind is new until its first game is stored.
	if w.on("leaderboard") && w.has("newkind") && w.Arenas == 0 {
		warnings = append(warnings, warnNewKind)
	}
	o := w.options(warnings...)
	o.RetainEvery = -1
	w.moveClock(1)
	w.connect(ctx, w.path(), o)
}

// predictsCorrection reports whether Rebuild changes the score of a game to one that the model knows.
func (w *world) predictsCorrection(n name) bool {
	m := w.Model[n]
	wanted := w.on("corrected") || (w.on("rebuild") && w.on("newrule") && !m.allRecorded())
	if !wanted || w.keeps(n) || m.missing() != nil || w.snapshotOnly(n) || w.cannotReplay(m, m.Base) {
		return false
	}
	mayBeArchived := m.Base > m.Floor || m.FloorUnknown || m.BaseUnknown
	if w.archives() && mayBeArchived { // Rebuild refuses it.
		return false
	}
	for _, r := range m.Records[m.Base-m.First:] {
		convertedBack := r.NamedBy > r.Version || (r.WentBack && r.Reason == "migrated")
		olderRepair := r.Repair && r.Version < w.Version
		if convertedBack || olderRepair || r.State.Extra.Score == unknown {
			return false
		}
	}
	return w.correctedScore(m, m.seq()) != m.last().State.Extra.Score
}

// correctedScore returns the score after record seq by the rules of the release.
func (s *setup) correctedScore(m *machine, seq uint64) int64 {
	r := m.record(seq)
	switch {
	case seq == m.Base:
	case r.Name == "move":
		before := game{Extra: extras{Score: s.correctedScore(m, seq-1)}}
		after, _ := before.after(r.Move, seq, r.Time, s.Updated) // It succeeded the first time.
		return after.Extra.Score
	case r.WentBack && r.From >= m.Base:
		return s.correctedScore(m, r.From)
	case r.maintenance() || r.Deleted || r.Repair:
		return s.correctedScore(m, seq-1)
	}
	return r.State.Extra.Score
}

// checkCorrection rebuilds a game, and then goes back to a random state in each of the three ways.
// It reports whether the game was corrected.
func (w *world) checkCorrection(n name) bool {
	m, s := w.Model[n], w.stores[n.Kind]
	check := func(what, id string, seq uint64, err error) {
		w.must(what, err)
		st, err := s.load(id)
		w.must("Load", err)
		w.same(what+": trail", m.place(n, seq), m.record(seq).State.Core.Trail, st.Value.Core.Trail)
		w.same(what+": score", m.place(n, seq), w.correctedScore(m, seq), st.Value.Extra.Score)
	}
	w.log("Rebuild corrects %v", n)
	rep, err := s.Rebuild(ctx, n.ID, sp.RebuildOptions{})
	if err == nil && slices.ContainsFunc(rep.Uncorrected, func(text string) bool { return w.namesMigratedLoss(m, text) }) {
		st, err := s.load(n.ID)
		w.must("Load", err)
		w.same("Rebuild: trail", n, m.last().State.Core.Trail, st.Value.Core.Trail)
		w.checkRecordedPast(n)
		return false
	}
	check("Rebuild", n.ID, m.seq(), err)
	w.checkRecordedPast(n)

	seq := m.Base + w.rng.Uint64N(m.seq()-m.Base+1)
	if m.record(seq).Deleted {
		seq = m.seq()
	}
	fork := n.ID + "-corrected"
	_, err = s.Fork(ctx, n.ID, sp.AtSeq(seq), fork)
	check("Fork across a Rebuild", fork, seq, err)
	_, err = w.revertTo(n, seq)
	check("RevertTo across a Rebuild", n.ID, seq, err)
	_, err = s.Recover(ctx, n.ID, sp.RecoverOptions{To: sp.AtSeq(seq)})
	check("Recover across a Rebuild", n.ID, seq, err)
	return true
}

// namesMigratedLoss reports whether an entry of report.Rebuild.Uncorrected names a record in which
// an older version has stored a game without the fields of a release that was rolled back. Rebuild
// cannot find those fields in a migrated state, as docs/CAVEATS.md says.
func (w *world) namesMigratedLoss(m *machine, text string) bool {
	seq, ok := m.rollbackNamedBy(text)
	if !ok {
		return false
	}
	r := m.record(seq)
	return r.Upgrades && r.Version < w.Version && r.Version == m.record(seq-1).Version
}

func (w *world) revertTo(n name, seq uint64) (sp.Head, error) {
	return w.stores[n.Kind].update(n.ID, &callback{steps: []step{{what: "revert", seq: seq}}})
}

// checkRecordedPast compares the recorded states in the log of a game with the model.
func (w *world) checkRecordedPast(n name) {
	m := w.Model[n]
	for seq := m.Base; seq <= m.seq(); seq++ {
		if m.recorded(seq) {
			w.checkPoint("AtSeq after a Rebuild", n, sp.AtSeq(seq), seq)
		}
	}
}
