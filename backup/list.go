package backup

import (
	"context"
	"fmt"
	"math"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// A Generation is the part of a backup that was written between one Open of the database and the
// matching Close.
type Generation struct {
	Name string
	// Follows is the name of the earlier generation that this generation continues. It is "" if
	// this generation starts with its own full copy instead.
	Follows string
	Copies  []Moment // the full copies, oldest first
	Newest  *Moment  // the generation's latest point in time; nil if there is none yet
	// Gaps lists the ranges of changes that are missing from the generation's log because the
	// target failed for too long. After each gap, no point in time can be restored until the next
	// full copy. Gaps that have no earlier full copy to restore from are omitted.
	Gaps []Gap
	// Database is the ID of the database that wrote the generation. DB.OpenReport returns the same
	// ID as Identity.ID. Database is "" if the object that records the start of the generation is
	// corrupt.
	Database string
}

// A Gap is a range of changes that is missing from the log of a generation.
type Gap struct {
	After Moment // the last point in time before the gap; zero if the log starts with the gap
	// Changes is the number of missing changes.
	Changes uint64
}

// List returns the generations of a backup, oldest first. It does not verify the backed-up data:
// the result is based on the names of the objects, and on the small object that records the start
// of each generation. Use [Check] to verify the data.
func List(ctx context.Context, t Target) ([]Generation, error) {
	f, err := newFinder(ctx, continuous.NewClient(t))
	if err != nil {
		return nil, fmt.Errorf("backup: list: %w", err)
	}
	var all []Generation
	gaps := f.neededGaps()
	for _, g := range f.All {
		one := Generation{Name: g.Name, Newest: latestMoment(g, math.MaxUint64), Gaps: gaps[g]}
		if s := f.Starts[g]; s != nil {
			one.Database = s.Store
			if s.Follows != nil {
				one.Follows = s.Follows.Generation
			}
		}
		for _, c := range g.Copies {
			one.Copies = append(one.Copies, Moment{Generation: g.Name, Pos: c.Pos, Time: c.Time})
		}
		all = append(all, one)
	}
	return all, ctx.Err()
}
