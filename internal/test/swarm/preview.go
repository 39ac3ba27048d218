package swarm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// A reversal is the result of Machine.Preview.
type reversal struct {
	undone, redone []sp.Meta
	to             sp.State[game]
}

// errDiscard rejects the Update in which a preview was made.
var errDiscard = errors.New("this was only a preview")

// preview calls first and Machine.Preview in an Update that stores nothing.
func preview[S any](s *sp.Store[S], id string, first func(*sp.Machine[S]) error, p sp.Point, convert func(*S) game) (reversal, error) {
	var got sp.Reversal[S]
	_, err := s.Update(ctx, id, func(m *sp.Machine[S]) (err error) {
		if err = first(m); err == nil {
			got, err = m.Preview(p)
		}
		return cmp.Or(err, errDiscard)
	})
	if !errors.Is(err, errDiscard) {
		return reversal{}, err
	}
	r := reversal{to: sp.State[game]{Head: got.To.Head, Value: convert(&got.To.Value)}}
	for _, rec := range got.Undone {
		r.undone = append(r.undone, rec.Meta)
	}
	for _, rec := range got.Redone {
		r.redone = append(r.redone, rec.Meta)
	}
	return r, nil
}

// ancestors returns the records that produce the state after record seq, latest first. It omits the
// ones that were reverted.
func (m *machine) ancestors(seq uint64) (seqs []uint64) {
	for seq > m.First {
		seqs = append(seqs, seq)
		if r := m.record(seq); r.WentBack {
			seq = r.From
		} else {
			seq--
		}
	}
	return seqs
}

// movesSince returns the moves that count after record seq but not after record other, or the error
// of reading them.
func (d *draft) movesSince(seq, other uint64) (moves []uint64, err error) {
	common := d.ancestors(other)
	for _, s := range d.ancestors(seq) {
		switch r := d.record(s); {
		case slices.Contains(common, s):
			return moves, err
		case s <= d.Base:
			err = errors.Join(err, sp.ErrCompacted)
		case r.maintenance() || r.WentBack:
		case r.Recorded && r.Version <= d.w.Version: // It is listed even if the release lacks its event.
			moves = append(moves, s)
		case d.w.lacks(r) && r.Name != "_deleted":
			err = errors.Join(err, sp.ErrNewer)
		default:
			moves = append(moves, s)
		}
	}
	return moves, err
}

// opPreview previews an undo, a redo or a revert, sometimes after other steps of the same Update.
func (w *world) opPreview(n name) {
	steps := w.randomSteps(n)
	if w.keeps(n) || w.chance(2) {
		steps = nil
	}
	w.checkPreview(n, steps)
}

func (w *world) checkPreview(n name, steps []step) {
	back := step{what: pick(w.rng, []string{"undo", "redo", "revert"}), seq: w.randomSeq(n)}
	d := w.draft(n)
	refused := d.steps(steps)
	w.log("Preview of %v in %v after %v", back, n, steps)
	p, _ := back.point()
	got, err := w.stores[n.Kind].preview(n.ID, &callback{steps: steps}, p)
	if refused != nil {
		w.expect("the steps before a Preview", refused, err)
		return
	}
	if w.snapshotOnly(n) {
		w.expect("Preview", sp.ErrUnsupported, err)
		return
	}
	to, source, want := d.target(back)
	if want != nil {
		w.expect("Preview", want, err)
		return
	}
	undone, lostUndone := d.movesSince(d.seq(), to)
	redone, lostRedone := d.movesSince(to, d.seq())
	if lost := errors.Join(lostUndone, lostRedone); lost != nil {
		for _, reason := range []error{sp.ErrCompacted, sp.ErrNewer} {
			if errors.Is(lost, reason) && errors.Is(err, reason) {
				return
			}
		}
		w.fail("Preview without the records: got "+class(err), "want %v, got %v", lost, err)
	}
	if w.mayRefusePhase(d.record(source)) && w.refusesPhase(n, source) {
		w.expect("Preview", sp.ErrIllegal, err)
		return
	}
	w.must("Preview", err)
	w.sameMoves("Preview: Undone", d, undone, got.undone)
	w.sameMoves("Preview: Redone", d, redone, got.redone)
	if w.keeps(n) { // The state is a document of package keep.
		got.to.Value = d.record(source).State
		got.to.Value.Core.Die = w.Dice[got.to.Value.Core.Roll]
	}
	w.sameState("Preview: To", n, source, got.to)
	if len(undone)+len(redone) > 0 {
		w.use("preview")
	}
}

// sameMoves compares a list of a reversal with records of a draft.
func (w *world) sameMoves(what string, d *draft, want []uint64, got []sp.Meta) {
	var seqs []uint64
	for _, meta := range got {
		seqs = append(seqs, meta.Seq)
	}
	w.same(what, d.name, want, seqs)
	for _, meta := range got {
		if meta.Seq <= d.stored {
			w.sameMeta(what, d.name, &meta)
		} else {
			drew := d.record(meta.Seq).Move.Name == "roll"
			w.same(what+": Drew", fmt.Sprint(d.name, " at ", meta.Seq), drew, meta.Drew)
		}
	}
}
