package swarm

import (
	"errors"
	"iter"

	sp "github.com/liap-tui/savepoint"
)

// A logReader is a loop over the log of a game.
type logReader struct {
	what   string
	seqs   iter.Seq2[uint64, error] // 0 comes with an error that ends the loop
	newest bool
}

// seqsOf converts the values of an iterator to their seqs.
func seqsOf[T any](values iter.Seq2[T, error], seqOf func(*T, error) uint64) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		for v, err := range values {
			if !yield(seqOf(&v, err), err) {
				return
			}
		}
	}
}

// randomReader returns a reader of all that follows the base of a game's log.
func (w *world) randomReader(n name) logReader {
	if w.chance(3) {
		states := w.db.States(ctx, w.kindName(n.Kind), n.ID, sp.AtSeq(w.Model[n].Base+1))
		return logReader{what: "States", seqs: seqsOf(states, func(st *sp.State[sp.Doc], err error) uint64 {
			if err != nil {
				return 0
			}
			return st.Seq
		})}
	}
	newest := w.chance(3)
	events := w.stores[n.Kind].events(n.ID, sp.EventRange{Newest: newest, InFile: true})
	return logReader{"Events", seqsOf(events, func(e *entry, _ error) uint64 { return e.Seq }), newest}
}

// disturb removes or rewrites records of a game whose reader has reached seq.
func (w *world) disturb(n name, seq uint64) {
	choices := []func(name){w.opCompact, w.opCompact, func(n name) { w.compact(n, seq) }}
	if w.on("purge") {
		choices = append(choices, w.opPurge)
	}
	if w.on("redact") {
		choices = append(choices, w.opRedact)
	}
	if w.on("archive") {
		choices = append(choices, w.opUnarchive)
	}
	if w.on("retention") {
		choices = append(choices, w.opRetain)
	}
	pick(w.rng, choices)(n)
	w.awaitBackground()
}

// opOvertake disturbs a game in the middle of a loop over its log. The loop must get every seq in
// order, or end with an error that is true.
func (w *world) opOvertake(n name) {
	m := w.Model[n]
	if m == nil || !w.hasLog(n) || m.seq() < m.Base+2 {
		return
	}
	r := w.randomReader(n)
	next, left := m.Base+1, int(m.seq()-m.Base)
	if r.newest {
		next = m.seq()
	}
	disturbAt := 1 + w.rng.IntN(left-1)
	w.log("%s of %v from %d, newest first: %v, disturbed with %d left", r.what, n, next, r.newest, disturbAt)
	for seq, err := range r.seqs {
		if seq == 0 {
			w.checkOvertaken(n, m, r, next, err)
			return
		}
		w.same(r.what+", disturbed: seq", n, next, seq)
		if r.newest {
			next--
		} else {
			next++
		}
		left--
		if left == disturbAt {
			w.disturb(n, seq)
			w.use("overtake")
		}
	}
	now := w.Model[n]
	gotRest := r.newest && now != nil && next <= now.Base
	if left > 0 && !gotRest {
		w.fail(r.what+", disturbed: it ends early without an error", "%v: before record %d", n, next)
	}
}

// endsStates reports whether record seq explains an error of DB.States, as it would without a
// disturbance.
func (w *world) endsStates(m *machine, seq uint64, err error) bool {
	r := m.record(seq)
	return (errors.Is(err, sp.ErrDeleted) && (r.Deleted || r.Version > w.Version)) ||
		(isAny(err, sp.ErrNewer, sp.ErrProgram) && w.cannotReplay(m, m.First)) || w.failsReplay(m, seq, err)
}

// checkOvertaken checks the error that has ended a loop before record next. old is the game as the
// loop has found it.
func (w *world) checkOvertaken(n name, old *machine, r logReader, next uint64, err error) {
	switch m := w.Model[n]; {
	case m == nil && errors.Is(err, sp.ErrNotFound):
	case m != nil && !r.newest && next <= m.Base && errors.Is(err, sp.ErrCompacted):
	case m != nil && !w.hasLog(n) && errors.Is(err, sp.ErrUnsupported): // A write has dropped an earlier strategy's records.
	case r.what == "States" && next <= old.seq() && w.endsStates(old, next, err):
	default:
		w.must(r.what+", disturbed", err)
	}
}
