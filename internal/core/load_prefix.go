package core

import (
	"context"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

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
	if covered || a.replay.Name == record.Deleted {
		return
	}
	if a.db.validLoaded(a.Kind, &a.replay.State) == nil {
		p.found = true
		p.seq = seq
	}
	a.out.State = a.replay.State
}

// lastValid returns the state at the end of the longest valid prefix of the log, up to record q.To.
// That is usually the Furthest state of a read that has failed, which is computed again because a
// failed Apply may have modified it. The result has no state if no prefix is valid.
func (db *DB) lastValid(ctx context.Context, q StateQuery) (res StateResult, err error) {
	var p validPrefix
	res.LoadedState, err = db.readUnverified(ctx, q, &p)
	if IsOutage(err) {
		return res, err
	}
	if err == nil || ctx.Err() != nil || !p.found {
		return res, ctx.Err()
	}
	q.To = p.seq
	res.LoadedState, err = db.readUnverified(ctx, q, nil)
	return res, err
}

// readUnverified returns the state at record q.To, even if it cannot be verified because the
// machine's head or the digest of its records is missing.
func (db *DB) readUnverified(ctx context.Context, q StateQuery, p *validPrefix) (*LoadedState, error) {
	a := newAttempt(db, q)
	defer a.free()
	a.prefix = p
	var res StateResult
	s, err := a.fromSnapshot(ctx, q.To, attemptOptions{})
	if err != nil {
		s, err = a.fallBack(ctx, &res, err)
	}
	best := res.Furthest
	if err == nil || IsOutage(err) || best == nil || best.Seq != q.To {
		return s, err
	}
	if best.Head.Deleted || db.validLoaded(q.Kind, &best.State) == nil {
		return best, nil
	}
	return nil, err
}
