package core

import "context"

// validPrefix tracks the last record of a replay after which Validate accepted the state. That
// record ends the longest valid prefix of the log.
type validPrefix struct {
	found bool
	seq   uint64
}

// extend calls Validate on the attempt's state after record seq, and remembers seq if the state is
// valid. It does nothing if p is nil, which means that no valid prefix is being searched for.
func (p *validPrefix) extend(a *attempt, seq uint64) {
	if p == nil {
		return
	}
	covered := p.found && p.seq >= seq
	if covered || a.replay.Name == DeletedName {
		return
	}
	if a.db.validRebuilt(a.Kind, a.ID, &a.replay.St) == nil {
		p.found = true
		p.seq = seq
	}
	a.out.St = a.replay.St
}

// LongestValid returns the state at the end of the longest valid prefix of the log, or nil if there
// is none. best is the latest state that the failed attempts to rebuild t reached, and the result
// is at or before it. The result is rebuilt afresh, because a failed Apply may have modified the
// state in best.
func (db *DB) LongestValid(ctx context.Context, t RebuildTarget, best *RebuiltState) (*RebuiltState, error) {
	if best == nil || best.St == nil {
		return nil, nil
	}
	var p validPrefix
	t.To = best.Seq
	t.prefix = &p
	s, err := db.rebuildUnverified(ctx, t)
	if IsOutage(err) {
		return nil, err
	}
	if err == nil || ctx.Err() != nil || !p.found {
		return s, ctx.Err()
	}
	t.To = p.seq
	t.prefix = nil
	return db.rebuildUnverified(ctx, t)
}

// rebuildUnverified rebuilds the state at record t.to. Unlike tryInOrder, it accepts a state that
// cannot be verified because the machine's head or the digest of its records is missing.
func (db *DB) rebuildUnverified(ctx context.Context, t RebuildTarget) (*RebuiltState, error) {
	res, err := db.TryInOrder(ctx, t)
	best := res.Best
	reachedTarget := best != nil && best.Seq == t.To
	if err == nil || IsOutage(err) || !reachedTarget {
		return res.State, err
	}
	if best.Head.Deleted || db.validRebuilt(t.Kind, t.ID, &best.St) == nil {
		return best, nil
	}
	return res.State, err
}
