package swarm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	sp "github.com/liap-tui/savepoint"
)

func (w *world) opPurge(n name) {
	var want error
	old := w.Model[n]
	if old == nil {
		want = sp.ErrNotFound
	}
	w.Purged = append(w.Purged, n)
	if w.change("Purge", n, nil, want, func() error { return w.stores[n.Kind].Purge(ctx, n.ID) }) {
		w.expectPurgeReport(n, old)
		w.use("purge")
	}
}

// mayPurge reports whether any feature that purges games is on.
func (w *world) mayPurge() bool {
	return slices.ContainsFunc([]string{"purge", "live", "expiry", "corrupt"}, w.on)
}

func (w *world) opVacuum(name) {
	w.log("Vacuum")
	if w.on("live") && w.env.engine == nil { // The command makes the server call it.
		_, err := w.runCLI(nil, []string{"vacuum", w.path(), "-yes"})
		w.must("vacuum", err)
	} else {
		w.must("Vacuum", vacuum(w.db))
	}
	w.use("vacuum")
}

func vacuum(db *sp.DB) error {
	_, err := db.Vacuum(ctx)
	return err
}

// A redaction removes a player from the log of a game.
type redaction struct {
	who         string
	seqs        []uint64 // the records that change
	result      *machine // the game as it was planned, after the change
	base        uint64   // for a game of keep, the base of the log that Redact found
	last        uint64   // for a game of keep, the latest seq that Redact found
	editsStates bool     // RedactOptions.State replaces the player too
	everywhere  bool     // as in RedactOptions
	asPlayed    bool     // likewise

	snapshots []uint64 // for a game of keep that was rolled back, the seqs of its snapshots
}

// planRedaction returns nil if the log does not mention the player.
func (w *world) planRedaction(n name, who string) *redaction {
	old := w.Model[n]
	if old == nil || !w.predictsRedaction(n) {
		return nil
	}
	// The states that other rules have left are not computed again. Redact replaces the text in them,
	// also where a compacted move has put it, and cannot carry any other change into them.
	textOnly := old.hasForeign() || w.mayLeaveDoubt(old)
	if textOnly && old.Base > 0 && old.mentions(who, old.Base+1) {
		return nil // The result depends on the snapshots, which the model does not track.
	}
	if w.keeps(n) {
		red := &redaction{who: who, seqs: []uint64{old.Base + 1}} // and all later ones
		if old.hasNewer(w.Version, old.First) {
			for _, info := range w.snapshots(n) {
				red.snapshots = append(red.snapshots, info.Seq)
			}
		}
		return red
	}
	m := old.clone()
	red := &redaction{who: who, result: m}
	for seq := m.Base + 1; seq <= m.seq(); seq++ {
		r, was := m.record(seq), old.record(seq)
		if r.Move.Who == who {
			r.Move.Who = anonymous
		}
		if r.Actor == who {
			r.Actor, r.Key = "", ""
		}
		switch {
		case r.Reason == "migrated" && r.Name == "_replaced":
			if from := r.source(seq); from >= m.Base && was.State.sameCore(old.record(from).State) {
				r.State.Core, r.State.Gold = m.record(from).State.Core, m.record(from).State.Gold
			}
		case r.Reason == "saved" && !r.Repair && slices.Contains(r.State.Core.Players, who):
			r.State.Core.Players = []string{anonymous}
		default:
			m.replay(seq)
		}
		stateChanged := r.Reason == "saved" && !r.Repair && !r.State.equal(was.State) // Redact finds the other copies.
		if r.Actor == was.Actor && r.Move == was.Move && !stateChanged {
			continue
		}
		red.seqs = append(red.seqs, seq)
		if r.Content != "" && r.Name == "move" {
			r.Content = moveContent(r.Version, r.Move)
		} else if r.Content != "" && r.Reason == "saved" {
			r.Content = stateContent(r.Version, r.State)
		}
	}
	if red.seqs == nil {
		return nil
	}
	return red
}

// mentions reports whether a player is in one of the states before record seq.
func (m *machine) mentions(who string, seq uint64) bool {
	return slices.ContainsFunc(m.Records[:seq-m.First], func(r record) bool {
		return slices.Contains(r.State.Core.Players, who)
	})
}

// predictsRedaction reports whether the model knows the result of redacting a game that exists.
func (w *world) predictsRedaction(n name) bool {
	m := w.Model[n]
	// After a rollback of the closed file, a redaction may store the loss of a field by itself.
	if !w.keeps(n) && w.on("closed") && w.wentBack() && w.on("newfield") {
		return false
	}
	// Records before the base may prevent it, and the model does not know which remain.
	return m.Leftover == 0 || m.Base == m.First || w.snapshotOnly(n)
}

// source returns the seq of the state that r, the record of a migration at seq, was made from.
func (r *record) source(seq uint64) uint64 {
	if r.WentBack {
		return r.From
	}
	return seq - 1
}

// dropKeys forgets the keys of the records before base that a cleared actor has written.
func (m *machine) dropKeys(old *machine, base uint64) {
	for seq := base + 1; seq <= m.seq(); seq++ {
		who := old.record(seq).Actor
		for earlier := m.First; who != m.record(seq).Actor && earlier <= base; earlier++ {
			if r := m.record(earlier); r.Actor == who && r.Key != "" {
				r.Key, r.Forgotten = "", r.Key
			}
		}
	}
}

// replay computes the state after record seq again, unless the record holds a state of its own.
func (m *machine) replay(seq uint64) {
	r, before := m.record(seq), m.record(seq-1)
	extra := r.State.Extra // No redaction changes it.
	switch {
	case r.Name == "move":
		r.State, _ = before.State.after(r.Move, seq, r.Time, r.ByUpdate) // it succeeded the first time
	case r.Repair:
		assigned := r.State.Core
		r.State = before.State
		r.State.Core.Padding, r.State.Core.Stage = assigned.Padding, assigned.Stage
	case r.Reason == "restored" && r.From >= m.Base:
		r.State = m.record(r.From).State.resumed(r.Paused)
	case r.Name != "_replaced", r.Reason == "migrated" && !r.WentBack:
		r.State = before.State
	}
	r.State.Extra = extra
}

// afterRedaction returns the game after a redaction. The game may have grown since the redaction
// was planned, or may have been purged and created again.
func (w *world) afterRedaction(n name, red *redaction) (*machine, error) {
	old := w.Model[n]
	switch {
	case w.keeps(n):
		return w.afterKeptRedaction(n, red)
	case w.snapshotOnly(n):
		return nil, sp.ErrUnsupported
	case old == nil:
		return nil, sp.ErrNotFound
	case red.seqs[len(red.seqs)-1] > old.seq():
		return nil, sp.ErrNoPoint
	case old.record(old.Base).Version > w.Version:
		return nil, sp.ErrNewer
	case red.hasSideEffect(old):
		return nil, errSideEffect
	case w.hasObstacle(n, red):
		return nil, errObstacle
	}
	return red.applyTo(old), nil
}

// applyTo returns a game of an event kind after the redaction.
func (red *redaction) applyTo(old *machine) *machine {
	m := old.clone()
	if m.Records[0].Time == red.result.Records[0].Time {
		copy(m.Records, red.result.Records)
		for seq := red.result.seq() + 1; seq <= m.seq(); seq++ {
			m.replay(seq)
		}
	}
	for _, seq := range red.seqs {
		m.record(seq).Redacted = true
	}
	m.allRewritten()
	m.dropKeys(old, m.Base)
	m.untag(func(seq uint64) bool { return seq >= red.seqs[0] })
	return m
}

// change rewrites a record of an event kind.
func (red *redaction) change(e *entry) {
	r := red.result.record(e.Seq)
	if r.Time != e.Time.UnixMicro() {
		return // the record belongs to a new game with the same ID
	}
	e.Actor = r.Actor
	if e.move != nil {
		*e.move = r.Move
	} else if e.state != nil {
		die, extra := e.state.Core.Die, e.state.Extra
		*e.state = r.State
		e.state.Core.Die, e.state.Extra = die, extra
	}
}

func (red *redaction) String() string { return fmt.Sprintf("Redact %s in %v of", red.who, red.seqs) }

// unarchiveByRedact checks that a redaction of a game of keep fetches its archived records. The
// callback rejects the redaction, so that a crash leaves only the base unknown.
func (w *world) unarchiveByRedact(n name) {
	m := w.Model[n]
	if m == nil || m.Base == 0 || !w.keeps(n) || !w.archives() || w.snapshotOnly(n) {
		return
	}
	w.log("Redact nobody in %v", n)
	w.intendNewBase(n)
	err := w.stores[n.Kind].redact(n.ID, &redaction{})
	hasNewer := m.hasNewer(w.Version, m.First) || (w.wentBack() && w.on("minor"))
	if !hasNewer || !isAny(err, sp.ErrUnsupported, sp.ErrNewer) { // It may stop before it calls the callback.
		w.expect("Redact that its callback rejects", context.Canceled, err)
	}
	w.retention.spared[n] = true
	if m.FloorUnknown {
		w.readBase(n, m.First, m.Base)
	} else {
		w.readBase(n, m.Floor, m.Floor)
	}
}

func (w *world) opRedact(n name) {
	w.unarchiveByRedact(n)
	who := pick(w.rng, players)
	w.seatAndDeal(n, who)
	red := w.planRedaction(n, who)
	if red == nil {
		return
	}
	w.chooseEverywhere(n, red)
	old := w.Model[n]
	m, want := w.afterRedaction(n, red)
	w.redacted = append(w.redacted, n)
	w.tell(note{Redacted: &n})
	w.forgetWarnings()
	switch {
	case want == errSideEffect:
		w.redactWithSideEffect(n, red)
	case want == errObstacle:
		w.redactPastObstacle(n, red)
	case w.keeps(n):
		w.redactKept(n, red, m, want)
	case w.change(red.String(), n, m, want, func() error { return w.redactDespiteDoubt(n, red) }):
		w.checkArchiveWarning(n, old)
		w.use("redact")
		if red.everywhere {
			w.use("everywhere")
		}
	}
}

// redactKept redacts a game of keep, which must fail with want or turn it into m. Where the model
// cannot tell whether it is refused, a refusal must give that reason and change nothing.
func (w *world) redactKept(n name, red *redaction, m *machine, want error) {
	old := w.Model[n]
	w.log("%v %v: error %v", red, n, want)
	if want == nil {
		w.intend(n, m)
	}
	err := w.stores[n.Kind].redact(n.ID, red)
	says := func(reason string) bool {
		return errors.Is(err, sp.ErrUnsupported) && strings.Contains(err.Error(), reason)
	}
	if (w.mayLackNewerMinor(n) && says("newer version")) || (w.mayListMail(n, red.who) && says("in the field mail")) {
		w.log("  it is refused: %v", err)
		w.flush()
		w.commit(n, old)
		w.checkGame(n)
		return
	}
	if w.expect("Redact", want, err); err == nil {
		w.commit(n, m)
		w.checkRedacted(n, red.who)
		w.checkMailRedacted(n, red.who)
		w.use("redact")
	}
}

// checkArchiveWarning checks that a redaction of old has warned if it has cleared an actor who may
// also be in archived records.
func (w *world) checkArchiveWarning(n name, old *machine) {
	cleared := !slices.EqualFunc(old.Records, w.Model[n].Records, func(a, b record) bool { return a.Actor == b.Actor })
	if cleared && w.hasArchived(n) {
		w.expectWarning(warnArchived, true)
	} else if !cleared || old.Base == old.First {
		w.expectWarning(warnArchived, false)
	}
}
