package savepoint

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
	if covered || a.replay.name == deletedName {
		return
	}
	if a.db.validRebuilt(a.kind, a.id, &a.replay.st) == nil {
		p.found = true
		p.seq = seq
	}
	a.out.st = a.replay.st
}

// longestValid returns the state at the end of the longest valid prefix of the log, or nil if there
// is none. best is the latest state that the failed attempts to rebuild t reached, and the result
// is at or before it. The result is rebuilt afresh, because a failed Apply may have modified the
// state in best.
func (db *DB) longestValid(ctx context.Context, t rebuildTarget, best *rebuiltState) (*rebuiltState, error) {
	if best == nil || best.st == nil {
		return nil, nil
	}
	var p validPrefix
	t.to = best.seq
	t.prefix = &p
	s, err := db.rebuildUnverified(ctx, t)
	if isOutage(err) {
		return nil, err
	}
	if err == nil || ctx.Err() != nil || !p.found {
		return s, ctx.Err()
	}
	t.to = p.seq
	t.prefix = nil
	return db.rebuildUnverified(ctx, t)
}

// rebuildUnverified rebuilds the state at record t.to. Unlike tryInOrder, it accepts a state that
// cannot be verified because the machine's head or the digest of its records is missing.
func (db *DB) rebuildUnverified(ctx context.Context, t rebuildTarget) (*rebuiltState, error) {
	res, err := db.tryInOrder(ctx, t)
	best := res.best
	reachedTarget := best != nil && best.seq == t.to
	if err == nil || isOutage(err) || !reachedTarget {
		return res.state, err
	}
	if best.head.Deleted || db.validRebuilt(t.kind, t.id, &best.st) == nil {
		return best, nil
	}
	return res.state, err
}
