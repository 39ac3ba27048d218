package history

import (
	"context"

	"github.com/liap-tui/savepoint/internal/core"
)

// Rules says what a read does with a past state that depends on unrecorded moves.
type Rules uint8

// The values of Rules.
const (
	AsReplayed  Rules = iota // return whatever today's Apply computes
	AsPlayed                 // see CheckPast
	AsCorrected              // see CheckAndCorrect
)

// Query returns the query for the state of a machine at a point.
func Query(db *core.DB, a core.Address, p Point, rules Rules) core.StateQuery {
	q := a.Latest()
	if p.What != PointLatest { // The latest state is never refused.
		q.Point = &queryPoint{pointReader{db: db, StoredLog: db.LogOf(a.Kind, a.ID), point: p}, rules}
		q.Compares = true
	}
	return q
}

// queryPoint implements [core.Point], which documents the methods.
type queryPoint struct {
	pointReader
	rules Rules
}

func (p *queryPoint) Resolve(ctx context.Context) (uint64, core.LogVersion, error) {
	p.version = core.LogVersion{}
	seq, err := p.resolve(ctx)
	if err != nil {
		return 0, p.version, p.explain(ctx, err)
	}
	return seq, p.version, nil
}

func (p *queryPoint) Explain(ctx context.Context, seq uint64, err error) error {
	if notKept := p.notKept(ctx, seq, err); notKept != nil {
		err = notKept
	}
	return p.explain(ctx, err)
}

// explain blames a concurrent rewrite or a changed rule for err, if either is the cause.
func (p *queryPoint) explain(ctx context.Context, err error) error {
	err = p.StoredLog.Explain(ctx, p.version, err)
	if p.rules == AsReplayed {
		return err
	}
	return ExplainRejected(ctx, p.db, p.Kind, p.ID, p.point, err)
}

func (p *queryPoint) CheckPlayed(ctx context.Context, s *core.LoadedState) error {
	switch p.rules {
	case AsPlayed:
		return CheckPast(ctx, p.db, p.Kind, p.ID, s)
	case AsCorrected:
		return CheckAndCorrect(ctx, p.db, p.Kind, p.ID, s)
	}
	return nil
}
