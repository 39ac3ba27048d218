package backup

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/lineage"
)

func init() { lineage.Compare, lineage.PointOf = compare, pointOf }

// pointOf implements [lineage.PointOf].
func pointOf(name string) lineage.Point {
	rest, ok := strings.CutPrefix(name, generationsIn)
	dir, object, _ := strings.Cut(rest, "/")
	if g := parseGeneration(dir); ok && g != nil {
		if g.add(object); g.last() > 0 {
			return lineage.Point{Generation: g.number, Change: g.last(), Pos: g.pos()}
		}
	}
	return lineage.Point{}
}

// compare implements [lineage.Compare].
func compare(ctx context.Context, target lineage.Target, id string, file engine.History, otherWriter bool) (*lineage.Tip, error) {
	f, err := newFinder(ctx, newClient(target))
	if err != nil {
		return nil, err
	}
	if !f.belongsTo(id) {
		return nil, ErrOther
	}
	g, start := f.next(&engine.Origin{History: &file, Pos: file.Last})
	start.Store, f.starts[g] = id, start
	for _, end := range f.histories() { // most recently started first
		if !f.sameStore(end, g) {
			continue
		}
		if end.pos() <= f.common(end, g) {
			if !otherWriter {
				break
			}
			if edited, err := f.editedElsewhere(ctx, end, file.Eras); !edited {
				return nil, err
			}
		}
		tip := end.latestMoment(math.MaxUint64)
		return &lineage.Tip{Time: tip.Time, Text: tip.String()}, nil
	}
	return nil, nil
}

// editedElsewhere reports whether another copy of a database file has made an edit, such as a
// purge, that the file itself lacks. eras are the file's eras. end is the last generation of the
// history to examine, and the file must contain all records of that history. The search goes back
// from end, and stops at the first generation that the file itself wrote.
func (f *finder) editedElsewhere(ctx context.Context, end *generation, eras []engine.Era) (bool, error) {
	for _, g := range f.ancestors(end) {
		if f.starts[g] == nil || slices.ContainsFunc(eras, func(e engine.Era) bool { return e.ID == g.opening }) {
			break
		}
		edited, err := g.hasEdits(ctx, f.client, f.starts[g].Pos, g.readUnedited(ctx, f.client))
		if err = unlessMissing(err); edited || err != nil {
			return edited, err
		}
	}
	return false, nil
}
