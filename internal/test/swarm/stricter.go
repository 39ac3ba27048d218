package swarm

import (
	"errors"
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// opStricter runs a release whose Validate rejects one past state of a game, and checks that:
//
//  1. Everything can still be read as it was played, and Health reports nothing.
//  2. That state cannot become the current one again, in the game or in a fork.
//
// No game is in that state now, and the release makes no moves, so the model stays as it is.
func (w *world) opStricter(n name) {
	seq, found := w.pastToReject(n)
	if !found {
		return
	}
	w.close()
	w.Rejected = w.Model[n].record(seq).State.Core.Trail
	w.log("Validate now rejects the state of %v after record %d", n, seq)
	w.open()
	w.checkStored()
	if s := w.stores[n.Kind]; seq >= w.Model[n].Base && w.reachPlayed(n, seq) == nil {
		_, err := w.revertTo(n, seq)
		w.expectInvalid("RevertTo an invalid state", n, err)
		_, err = s.Recover(ctx, n.ID, sp.RecoverOptions{To: sp.AtSeq(seq)})
		w.expectInvalid("Recover to an invalid state", n, err)
		_, err = s.Fork(ctx, n.ID, sp.AtSeq(seq), "invalid")
		w.expectInvalid("Fork of an invalid state", n, err)
		w.checkLatest(n)
		w.use("stricter")
	}
	w.close()
	w.Rejected = 0
	w.log("Validate accepts it again")
	w.open()
}

// expectInvalid checks the error of a call that needs the rejected state of a game. The library also
// tries to compute that state from earlier ones, which ends at a record of a newer release.
func (w *world) expectInvalid(what string, n name, err error) {
	if m := w.Model[n]; !errors.Is(err, sp.ErrNewer) || !w.cannotReplay(m, m.First) {
		w.expect(what, errRule, err)
	}
}

// pastToReject returns a move of a game whose state is not the latest state of any game.
func (w *world) pastToReject(n name) (seq uint64, found bool) {
	m := w.Model[n]
	if m.missing() != nil || w.keeps(n) || w.snapshotOnly(n) || m.Base == m.seq() {
		return 0, false
	}
	seq = m.Base + 1 + w.rng.Uint64N(m.seq()-m.Base)
	r := m.record(seq)
	isLatest := func(other name) bool { return w.Model[other].last().State.Core.Trail == r.State.Core.Trail }
	// A restart cancels a rollback, which brings back the states that it has replaced.
	mayReturn := w.rolledBackTo != 0 || slices.ContainsFunc(w.Model.names(), func(g name) bool { return w.Model[g].TakenBack })
	// States that are saved, and the state of a new game, have a Trail of 0 or 1.
	return seq, r.State.Core.Trail > 1 && !mayReturn && !slices.ContainsFunc(w.Model.names(), isLatest)
}

// validate is the application's Validate.
func (s *setup) validate(g game) error {
	if g.Gold < 0 || (s.Rejected != 0 && g.Core.Trail == s.Rejected) {
		return errRule
	}
	return nil
}
