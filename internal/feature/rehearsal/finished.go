package rehearsal

import (
	"context"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
)

// replayFinished replays a sample of a kind's finished machines, because no machine in play has
// reached the final scoring, and there may be none in play. It leaves out the machines of inPlay.
func (r *rehearser) replayFinished(ctx context.Context, p *plan, inPlay []trial) (trials []trial, err error) {
	tried := map[string]bool{}
	for i := range inPlay {
		tried[inPlay[i].id] = true
	}
	err = eachSampled(ctx, p, r.sample, func(m *sampled) error {
		if tried[m.log.ID] {
			return nil
		}
		var t trial
		spans := m.spans()
		if tails.Has(&m.head, m.stored.Seq) {
			spans = withLatest(spans, m.head.Snapshot)
		}
		err := r.db.Callbacks.Run(func() error { return t.verify(ctx, r, p.kind, m.log.ID, &m.head, spans, nil) })
		if err != nil && !core.IsProgramError(err) {
			return err
		}
		t.err = err
		p.addUnsteady(t.Outcomes)
		trials = append(trials, t)
		return nil
	})
	return trials, err
}
