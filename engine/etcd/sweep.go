package etcd

import (
	"context"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// sweepAfter is the minimum number of runs (see the type run) that the spans must contain before a
// sweep starts.
const sweepAfter = 10_000

// spansSwept is the number of spans that are swept per batch. Writes wait during a batch.
const spansSwept = 16

// sweepIfDue starts a sweep in the background if both of these have happened since the last sweep:
//   - events have been removed;
//   - the number of runs in the spans has doubled, and has grown by a further sweepAfter.
//
// Waiting for the runs to double limits the space that obsolete runs take, and makes sweeping cost
// about as much as the writes. The caller holds mu.
func (s *shardEngine) sweepIfDue() {
	g := s.known.state.spans
	if g.removals == 0 || g.runs < 2*g.swept+sweepAfter || s.closing.Err() != nil || s.sweeping.Swap(true) {
		return
	}
	s.background.Go(func() {
		defer s.sweeping.Store(false)
		s.sweep(s.closing, g)
	})
}

// sweep removes obsolete entries from the spans: the entries for trimmed events and for the events
// of purged machines. It keeps the entry for each machine's latest trimmed event, so that Feed can
// report that events are missing. If a sweep is interrupted, a later write restarts it.
func (s *shardEngine) sweep(ctx context.Context, before garbage) {
	w := window{low: 1, high: s.position() + 1}
	lost := map[uint64]bool{} // machines whose latest trimmed event has been found
	runs := uint64(0)
	for p := (pause{}); w.high > w.low; {
		began := time.Now()
		left, stored, err := s.sweepSome(ctx, &w, lost)
		if ctx.Err() != nil || (s.lease != nil && s.lease.isLost()) {
			return
		}
		if err != nil || !stored {
			_ = p.wait(ctx)
			continue
		}
		p = pause{last: time.Since(began)} // Leave half of the time to writes.
		runs += left
		_ = p.wait(ctx)
	}
	s.mu.Lock()
	defer s.unlock()
	for ctx.Err() == nil {
		t := s.newTxn()
		t.next.spans = garbage{runs: runs + t.next.spans.runs - min(before.runs, t.next.spans.runs), swept: runs, removals: t.next.spans.removals - min(before.removals, t.next.spans.removals)}
		if stored, err := s.transact(ctx, t); stored || err != nil {
			return
		}
	}
}

// position returns the last position assigned.
func (s *shardEngine) position() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known.state.pos
}

// sweepSome sweeps the next batch of spans below w.high, and advances w. It returns the number of
// runs that remain in those spans. If stored is false, w is unchanged and the batch must be
// retried.
func (s *shardEngine) sweepSome(ctx context.Context, w *window, lost map[uint64]bool) (left uint64, stored bool, err error) {
	s.mu.Lock()
	defer s.unlock()
	if err := s.awaitTurn(ctx, nil); err != nil {
		return 0, false, err
	}
	raw, next := s.known.raw, *w
	spans, err := s.spansBelow(ctx, &next)
	if err != nil {
		return 0, false, err
	}
	if len(spans) > spansSwept {
		spans = spans[len(spans)-spansSwept:]
		next.high, next.width = spans[0].last, next.width/2
	}
	var machines []string
	for _, sp := range spans {
		for i := range sp.runs {
			machines = append(machines, sp.runs[i].machine)
		}
	}
	if err := s.look(ctx, machines); err != nil || s.known.raw != raw {
		return 0, false, err
	}
	t := s.newTxn()
	found := map[uint64]bool{}
	for _, sp := range slices.Backward(spans) {
		if sp.damage != nil {
			continue
		}
		n := len(sp.runs)
		sp.runs = s.useful(sp.runs, lost, found)
		left += uint64(len(sp.runs))
		switch {
		case len(sp.runs) == 0:
			t.ops = append(t.ops, clientv3.OpDelete(s.at(of(spanKey, sp.last))))
		case len(sp.runs) < n:
			t.spans[sp.last] = sp
		}
	}
	if len(t.ops)+len(t.spans) > 0 {
		if stored, err = s.transact(ctx, t); !stored {
			return 0, false, err
		}
	}
	for number := range found {
		lost[number] = true
	}
	*w = next
	return left, true, nil
}

// useful returns the runs that a sweep must keep: runs with stored events, and the run with each
// machine's latest trimmed event.
//
// lost and found are sets of machine numbers. lost holds the machines whose latest trimmed event
// was in an earlier batch. If that event is in this batch, useful adds the machine to found.
func (s *shardEngine) useful(runs []run, lost, found map[uint64]bool) (some []run) {
	for _, r := range slices.Backward(runs) {
		h, _ := s.known.heads.get(r.machine)
		switch {
		case h != nil && (h.Err != nil || h.repaired): // The head is unreliable, so keep all of the machine's runs.
		case h == nil || h.Number != r.number:
			continue
		case r.seq <= h.floor:
			if lost[r.number] || found[r.number] {
				continue
			}
			found[r.number] = true
		}
		some = append(some, r)
	}
	slices.Reverse(some)
	return some
}
