package history

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// findUnidentified reads nearReach positions in each direction, or farReach if the records of one
// time extend beyond those.
const nearReach, farReach = 16, 128

// findUnidentified is findSides for a record that has no [record.Transaction]. It relies on the
// order of the records, which an import does not keep.
func findUnidentified(ctx context.Context, db *core.DB, c jointChange) sides {
	history, err := db.Engine.History(ctx)
	if err != nil {
		return sides{}
	}
	importedAt, imported, err := db.Projections.LastImport(ctx)
	if err != nil || (imported && c.time <= importedAt) {
		return sides{}
	}
	n := neighborhood{joint: map[uint64]timedSide{}, ends: map[uint64]bool{0: true, history.Last + 1: true}}
	n.read(ctx, db, c.pos, nearReach)
	if r := n.runAt(c.pos, true); r.last-r.first >= nearReach {
		n.read(ctx, db, c.pos, farReach)
	}
	s := n.atOneTime(c.pos)
	if !s.complete && !imported { // With Options.Now, imported records can be later than the import.
		if pair := n.ofOnePair(c.pos); pair.complete {
			return pair
		}
	}
	return s
}

// A neighborhood holds the records around a joint record, by position.
type neighborhood struct {
	joint map[uint64]timedSide
	ends  map[uint64]bool // the positions that are known to lie outside of all transactions
}

type timedSide struct {
	side
	time int64
}

func (n neighborhood) read(ctx context.Context, db *core.DB, pos, reach uint64) {
	readAround(ctx, db, pos, reach, func(r *engine.Record, env *record.Envelope) {
		if env.Joint {
			n.joint[r.Pos] = timedSide{side{r.Machine, r.Seq}, env.Time}
		} else if env.IsActivity() && env.Reason != record.Migrated {
			n.ends[r.Pos] = true // During a rollback, a migration may lie inside a transaction.
		}
	})
}

// A jointRun is a sequence of adjacent joint records.
type jointRun struct {
	first, last uint64 // positions
	sides
	machines int // less than len(found) if a machine recurs
}

// runAt returns the longest run that includes pos. With oneTime, its records have the same time.
func (n neighborhood) runAt(pos uint64, oneTime bool) jointRun {
	belongs := func(other uint64) bool {
		s, ok := n.joint[other]
		return ok && (!oneTime || s.time == n.joint[pos].time)
	}
	r := jointRun{first: pos, last: pos}
	if !belongs(pos) {
		return r
	}
	for belongs(r.first - 1) {
		r.first--
	}
	keys := map[string]bool{}
	for next := r.first; belongs(next); next++ {
		r.last = next
		r.add(n.joint[next].side)
		keys[n.joint[next].key] = true
	}
	r.machines = len(keys)
	return r
}

// atOneTime returns the adjacent sides with the same time as the record at pos. Since savepoint
// 0.9.0 those are its transaction, unless the clock has stood still. A recurring machine shows that.
func (n neighborhood) atOneTime(pos uint64) sides {
	r := n.runAt(pos, true)
	if r.machines < 2 || r.machines < len(r.found) {
		return sides{}
	}
	outside := func(next uint64) bool { return n.ends[next] || n.runAt(next, true).machines > 1 }
	r.complete = outside(r.first-1) && outside(r.last+1)
	return r.sides
}

// ofOnePair finds the sides regardless of their times. A run between two moves that are not joint
// consists of entire transactions. If it has only two machines, each of those transactions has
// written to both.
func (n neighborhood) ofOnePair(pos uint64) sides {
	r := n.runAt(pos, false)
	r.complete = n.ends[r.first-1] && n.ends[r.last+1] && r.machines == 2
	return r.sides
}
