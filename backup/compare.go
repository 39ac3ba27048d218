package backup

import (
	"context"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/remote/lineage"
)

func init() { lineage.Compare, lineage.PointOf = compare, pointOf }

// pointOf implements [lineage.PointOf].
func pointOf(name string) lineage.Point {
	rest, ok := strings.CutPrefix(name, continuous.GenerationsIn)
	dir, object, _ := strings.Cut(rest, "/")
	if g := continuous.ParseGeneration(dir); ok && g != nil {
		if g.Add(object); g.Last() > 0 {
			return lineage.Point{Generation: g.Number, Change: g.Last(), Pos: g.Pos()}
		}
	}
	return lineage.Point{}
}

// compare implements [lineage.Compare].
func compare(ctx context.Context, target lineage.Target, id string, file engine.History, otherWriter bool) (*lineage.Tip, error) {
	f, err := newFinder(ctx, continuous.NewClient(target))
	if err != nil {
		return nil, err
	}
	if !f.BelongsTo(id) {
		return nil, ErrOther
	}
	tip, err := f.Compare(ctx, id, file, otherWriter)
	if tip == nil {
		return nil, err
	}
	return &lineage.Tip{Time: tip.Time, Text: Moment(*tip).String()}, nil
}
