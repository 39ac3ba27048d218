package core

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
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
	if a.db.validRebuilt(a.kind, a.id, &a.replay.State) == nil {
		p.found = true
		p.seq = seq
	}
	a.out.State = a.replay.State
}

// RebuildFromFile tries to rebuild a machine's latest state without the mirrors. It returns the
// furthest good state, which may be nil, and an error unless that is the latest one.
func (db *DB) RebuildFromFile(ctx context.Context, k *Kind, id string) (best *RebuiltState, err error) {
	res, err := db.tryInOrder(ctx, rebuildTarget{kind: k, id: id, to: engine.All})
	return res.best, err
}

// RebuildWithoutHead is like LongestValid for a machine whose head is corrupt, and whose log ends
// at the seq top. It fails if the replay stops for another reason than corruption, because the
// remaining records are intact. tried lists the attempts that corruption has ended.
func (db *DB) RebuildWithoutHead(
	ctx context.Context, k *Kind, id string, top uint64, limit int,
) (best *RebuiltState, tried []report.Attempt, err error) {
	t := rebuildTarget{kind: k, id: id, to: top, limit: limit, assumedSeq: top}
	res, err := db.tryInOrder(ctx, t)
	if err != nil && !IsDamaged(err) {
		return nil, nil, err
	}
	if res.replacedErr != nil && !IsDamaged(res.replacedErr) {
		return nil, nil, res.replacedErr
	}
	best, err = db.longestValid(ctx, t, res.best)
	return best, res.tried, err
}

// LongestValid returns the state at the end of the longest valid prefix of the log, or nil if there
// is none. best is the latest state that the failed attempts to rebuild have reached, and the
// result is at or before it. The result is rebuilt afresh, because a failed Apply may have modified
// the state in best.
func (db *DB) LongestValid(
	ctx context.Context, k *Kind, id string, limit int, best *RebuiltState,
) (*RebuiltState, error) {
	return db.longestValid(ctx, rebuildTarget{kind: k, id: id, limit: limit}, best)
}

func (db *DB) longestValid(ctx context.Context, t rebuildTarget, best *RebuiltState) (*RebuiltState, error) {
	if best == nil || best.State == nil {
		return nil, nil
	}
	var p validPrefix
	t.to = best.Seq
	t.prefix = &p
	s, err := db.rebuildUnverified(ctx, t)
	if IsOutage(err) {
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
func (db *DB) rebuildUnverified(ctx context.Context, t rebuildTarget) (*RebuiltState, error) {
	res, err := db.tryInOrder(ctx, t)
	best := res.best
	reachedTarget := best != nil && best.Seq == t.to
	if err == nil || IsOutage(err) || !reachedTarget {
		return res.state, err
	}
	if best.Head.Deleted || db.validRebuilt(t.kind, t.id, &best.State) == nil {
		return best, nil
	}
	return res.state, err
}
