package postgres

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/engine"
)

// Changes finds most changed machines through indexes that exist anyway: a new machine by its
// number, and an append by the position of its event. An append therefore updates no indexed column
// of the table machines, and PostgreSQL can update the row within its page.
//
// Any other write sets machines.changed to the number of its transaction, state.writes. A shard may
// get that column while it is in use (see upgrade.go), and a writer does not set it until it has
// noticed that. To detect such writes, each transaction of a writer that sets the column also
// increments state.tracked. If the difference between state.writes and state.tracked has grown, a
// write was not tracked, and the changes are unknown.

// leavesEvent reports whether c is certain to leave a new row in the table events. Changes can then
// find the machine through that row, so machines.changed need not be updated.
func (c *change) leavesEvent() bool { return len(c.added) > 0 && c.trimTo == 0 && c.restore == nil }

// startTracking makes the writer maintain machines.changed and state.tracked.
func (w *writer) startTracking(ctx context.Context) error {
	if err := w.acquire(ctx); err != nil {
		return err
	}
	defer w.release()
	if !w.tracking && w.connected() {
		closeConn(w.conn) // The next connection prepares its statement again.
	}
	w.tracking = true
	return nil
}

// A bookmark is the decoded form of engine.Changes.Mark. It holds the shard's counters at one call
// to Changes, so that the next call can find what was written since.
type bookmark struct {
	// origin identifies the server's start time, the state table and the latest era. If it has
	// changed, the counters may have been rolled back, for example by a restore or a failover.
	origin                         string
	writes, untracked, pos, number int64
}

const markFormat = "%q %d %d %d %d"

// Changes finds the changed machines by reading the new events. If there are more new events than
// eventsPerHead for each machine, plus eventsAnyway, it reports the changes as unknown instead,
// because reading all heads is then cheaper for the caller.
const (
	eventsPerHead = 10
	eventsAnyway  = 10_000
)

// changes implements Changes of engine.ChangeTracker in one round trip.
func (r *reader) changes(ctx context.Context, prefix, since string) (out engine.Changes, err error) {
	var old, now bookmark
	_, err = fmt.Sscanf(since, markFormat, &old.origin, &old.writes, &old.untracked, &old.pos, &old.number)
	first := err != nil
	err = r.read(searching(ctx), func(ctx context.Context, c *pgx.Conn) error {
		indexed, err := r.shard.has(ctx, c, changedIndex)
		if err != nil {
			return err
		}
		untracked := "-writes" // Never equal to the difference below, unless nothing was written.
		if indexed {
			untracked = "writes - tracked"
		}
		var b pgx.Batch
		b.Queue(r.shard.sql(`SELECT concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()), tableoid, (SELECT id FROM @.eras ORDER BY n DESC LIMIT 1)),
			writes, ` + untracked + `, pos, number FROM @.state`)).QueryRow(func(row pgx.Row) error {
			return row.Scan(&now.origin, &now.writes, &now.untracked, &now.pos, &now.number)
		})
		out.Machines = nil
		if indexed && !first {
			// Adding 0 keeps the planner from reading all events in the order of their primary key.
			b.Queue(r.shard.sql(`SELECT key FROM (
					SELECT key FROM @.machines WHERE number = ANY (ARRAY(SELECT DISTINCT number + 0 FROM @.events WHERE pos > $1))
					UNION ALL SELECT key FROM @.machines WHERE number > $2
					UNION ALL SELECT key FROM @.machines WHERE changed > $3
				) m WHERE position($4::bytea IN key) = 1 AND (SELECT pos <= $5 FROM @.state)`),
				old.pos, old.number, old.writes, []byte(prefix), old.horizon()).Query(func(rows pgx.Rows) error {
				var key []byte
				_, err := pgx.ForEachRow(rows, []any{&key}, func() error {
					out.Machines = append(out.Machines, string(key))
					return nil
				})
				return err
			})
		}
		return r.sendChecked(ctx, c, &b)
	})
	if err != nil {
		return engine.Changes{}, err
	}
	out.Mark = fmt.Sprintf(markFormat, now.origin, now.writes, now.untracked, now.pos, now.number)
	if first || now.origin != old.origin || now.untracked != old.untracked || now.writes < old.writes || now.pos > old.horizon() {
		return engine.Changes{Unknown: true, Mark: out.Mark}, nil
	}
	slices.Sort(out.Machines)
	out.Machines = slices.Compact(out.Machines)
	return out, nil
}

// horizon returns a limit on the shard's last position. Once the shard has passed that limit, too
// many events have been written since m, and Changes reports the changes as unknown; see
// eventsPerHead.
func (m *bookmark) horizon() int64 { return m.pos + eventsPerHead*m.number + eventsAnyway }
