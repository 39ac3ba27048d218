package history

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// unidentifiedReach is how many positions findUnidentified reads in each direction.
const unidentifiedReach = 16

// findUnidentified is findSides for the joint record at pos, which has no [record.Transaction].
//
// A run of such records between two moves that are not joint consists of entire transactions. If it
// has only two machines, each of those transactions has written to both. Nothing else is certain,
// and after an import, which does not keep the order, not even that.
func findUnidentified(ctx context.Context, db *core.DB, pos uint64) sides {
	history, err := db.Engine.History(ctx)
	if err != nil {
		return sides{}
	}
	joint := map[uint64]side{}
	ends := map[uint64]bool{0: true, history.Last + 1: true}
	readAround(ctx, db, pos, unidentifiedReach, func(r *engine.Record, env *record.Envelope) {
		if env.Joint && env.Transaction.ID == 0 {
			joint[r.Pos] = side{r.Machine, r.Seq}
		} else if !env.Joint && env.IsActivity() && env.Reason != record.Migrated {
			ends[r.Pos] = true // During a rollback, a migration may lie inside a transaction.
		}
	})
	first := pos
	for joint[first-1].key != "" {
		first--
	}
	var run []side
	machines := map[string]bool{}
	next := first
	for ; joint[next].key != ""; next++ {
		run = append(run, joint[next])
		machines[joint[next].key] = true
	}
	if !ends[first-1] || !ends[next] || len(machines) != 2 {
		return sides{}
	}
	if _, imported, err := db.Projections.LastImport(ctx); imported || err != nil {
		return sides{}
	}
	return sides{found: run, complete: true}
}

// settlesUnidentified is settles for a transaction without an ID. If its sides are unknown, it
// reports whether the Update reverts or deletes another machine too.
func (s *settlement) settlesUnidentified(sides sides) bool { return sides.complete || s.takenBack > 1 }
