package swarm

import (
	"errors"
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// An obstacle is a record that the running release cannot rewrite or replay. A redaction fails if it
// has to, and passes over the record if it cannot affect it.

// errObstacle is the prediction for the redaction of a game that has an obstacle.
var errObstacle = errors.New("a record cannot be rewritten or replayed")

// hasObstacle reports whether the log of a game has an obstacle.
func (w *world) hasObstacle(n name, red *redaction) bool {
	m := w.Model[n]
	return m.hasNewer(w.Version, m.Base+1) || w.lacksNewerMinor(n, m.Base+1) ||
		w.meetsObstacle(n, red) || w.failsApply(m, m.Base+1)
}

// meetsObstacle reports whether a redaction certainly has to rewrite or replay an obstacle.
func (w *world) meetsObstacle(n name, red *redaction) bool {
	m := w.Model[n]
	lacksNamed := slices.ContainsFunc(red.seqs, func(seq uint64) bool { return w.lacks(m.record(seq)) })
	return lacksNamed || w.failsApply(m, red.seqs[0])
}

// failsApply reports whether the release fails to replay an unrecorded move from a seq on.
func (w *world) failsApply(m *machine, from uint64) bool {
	return slices.ContainsFunc(m.Records[from-m.First:], func(r record) bool {
		return r.Name == "move" && !r.Recorded && (w.lacks(&r) || w.rejects(r.Move))
	})
}

// redactPastObstacle redacts a game that has an obstacle. That must either change nothing, or have
// the usual result without a change in the records of a newer major version.
func (w *world) redactPastObstacle(n name, red *redaction) {
	old := w.Model[n]
	m := red.applyTo(old)
	changesNewer := false
	for seq := old.Base + 1; seq <= old.seq(); seq++ {
		was := old.record(seq)
		changesNewer = changesNewer || (was.Version > w.Version && !was.State.sameCore(m.record(seq).State))
	}
	w.log("%v %v, which has an obstacle", red, n)
	mustRefuse := changesNewer || w.meetsObstacle(n, red)
	if !mustRefuse { // After a kill, this release could not read the records that tell m from old.
		w.intend(n, m)
	}
	err := w.redactDespiteDoubt(n, red)
	switch {
	case isAny(err, sp.ErrUnsupported, sp.ErrNewer), w.on("laxrule") && errors.Is(err, sp.ErrProgram):
		w.log("  it is refused: %v", err)
		w.commit(n, old)
	case err != nil:
		w.expect("Redact", nil, err)
	case mustRefuse:
		w.fail("Redact ignores a record that it cannot rewrite", "%v", n)
	default:
		w.commit(n, m)
		w.use("redact")
	}
}
