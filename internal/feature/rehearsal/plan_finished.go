package rehearsal

import (
	"cmp"
	"context"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
)

// addFinished selects moves of the given finished machines, which replace the machines in play in p.
// Within each phase, they must be in the order in which they have finished, the last one first. It
// returns those that have moves to replay:
//
//  1. The first samplePerPhase of each phase get their last moves, even if movesPerKind is used up.
//  2. They share what is left of it. If that is more than they have, others follow one by one.
//  3. An event type that is still rare gets moves of any of the machines.
//
// After an error that concerns all machines, it returns what it has selected until then.
func (p *plan) addFinished(ctx context.Context, finished []*sampled) (selected []*sampled) {
	clear(p.machines)
	var machines []*planned
	var others []*sampled
	taken := map[string]int{} // by phase
	for _, s := range finished {
		s.hasMore = true
		p.machines[s.log.ID] = s.planned
		if taken[s.head.Phase]++; taken[s.head.Phase] > samplePerPhase {
			others = append(others, s)
			continue
		}
		err := p.addLatest(ctx, s.planned, movesPerMachine)
		if stopsPlan(err) || core.IsKeyUnreadable(err) {
			return selected
		}
		if err == nil {
			s.last = withLatest(nil, s.after)
			selected = append(selected, s)
			machines = append(machines, s.planned)
		}
	}
	err := p.shareRest(ctx, machines)
	slices.SortStableFunc(others, func(a, b *sampled) int { return cmp.Compare(b.updated, a.updated) })
	for _, s := range others {
		if err == nil {
			err = p.shareRest(ctx, []*planned{s.planned})
		}
		machines = append(machines, s.planned)
	}
	if err != nil || p.addEventTypes(ctx, machines) != nil {
		return selected
	}
	for _, s := range others {
		if s.after == s.seq && len(s.earlier) > 0 { // An extract needs the last record.
			_ = p.addLatest(ctx, s.planned, 1) // The replay meets the same error.
		}
		if s.after < s.seq {
			selected = append(selected, s)
		}
	}
	return selected
}
