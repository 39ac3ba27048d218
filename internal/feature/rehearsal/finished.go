package rehearsal

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// replayFinished replays a sample of a kind's finished machines, because no machine in play has
// reached the final scoring, and there may be none in play. What it finds is only a warning. inPlay
// holds the versions of the machines that were rehearsed already, by ID.
func (r *rehearser) replayFinished(ctx context.Context, p *plan, inPlay map[string]uint64) error {
	k := p.kind
	var ids []string
	var trials []trial
	err := eachSampled(ctx, p, r.sample, func(m *sampled) error {
		if _, ok := inPlay[m.log.ID]; ok {
			return nil
		}
		var t trial
		spans := m.spans()
		if tails.Has(&m.head, m.stored.Seq) {
			spans = withLatest(spans, m.head.Snapshot)
		}
		err := r.db.Callbacks.Run(func() error { return t.verify(ctx, r, k, m.log.ID, &m.head, spans, nil) })
		if err != nil && !core.IsProgramError(err) {
			return err
		}
		t.err = err
		p.addUnsteady(t.Outcomes)
		ids = append(ids, m.log.ID)
		trials = append(trials, t)
		return nil
	})
	if err != nil {
		return err
	}
	var running uint64 // the latest version that has played a machine
	for _, version := range inPlay {
		running = max(running, version)
	}
	var faulty, declared []int
	for i := range trials {
		t := &trials[i]
		running = max(running, t.version)
		r.rep.Finished++
		r.rep.Moves += t.moves
		if t.unreplayable {
			r.rep.Unreplayable++
		}
		if t.verdict(p.unsteady) != nil {
			faulty = append(faulty, i)
		} else if t.Change != nil {
			declared = append(declared, i)
		}
	}
	tried := plural.Count(len(trials), "recently finished machine")
	if len(faulty) > 0 {
		t := &trials[faulty[0]]
		cause := t.verdict(p.unsteady)
		if remedy := r.remedy(k, t, cause); remedy != "" {
			cause = fmt.Errorf("%w; what to do: %s", cause, remedy)
		}
		r.warnOfFinished(k, fmt.Errorf("this release replays %d of %s differently, such as %.60q: %w",
			len(faulty), tried, ids[faulty[0]], cause))
	}
	if len(declared) > 0 && !k.SameRules(running) {
		r.warnOfFinished(k, fmt.Errorf("version %s replays %d of %s differently, such as %s: %s",
			k.Version, len(declared), tried, examplesOf(declared, ids, trials), declaredEffect))
	}
	return nil
}

func (r *rehearser) warnOfFinished(k *core.Kind, err error) {
	r.rep.Warnings = append(r.rep.Warnings, findings.Problem{Kind: k.Name, Err: err})
	r.db.Log.Warn("the rehearsal found that this release replays finished machines differently", "kind", k.Name, "problem", err)
}
