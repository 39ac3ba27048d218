// Package project keeps a projection up to date: something that is built from the records of many
// machines, such as a leaderboard, prize payouts or the messages of a chat bot. [Run] passes each
// record of the database to a handler, and resumes where it left off after a restart.
//
//	err := project.Run(ctx, db, "prizes", handle, &project.Options{Kinds: []string{"game"}})
//
// docs/PROJECTIONS.md shows how to get exactly-once results and how to handle an undo. To count
// wins, use package [github.com/liap-tui/savepoint/project/leaderboard].
//
// # What a projection sees
//
// The handler receives each event as the Go type that its kind has registered. If a record's kind
// is not registered yet, Run waits up to 30 seconds for it. If Options.Kinds is empty and no kind
// at all is registered after 5 seconds, events arrive as generic values, such as maps and slices.
//
// In addition to your events, the handler receives [*savepoint.Replaced] records, which contain a
// full state. Their Meta.Reason identifies the operation:
//
//   - "restored" is an undo, a redo, a RevertTo or a Store.Recover. The records that it undoes are
//     still delivered. Meta.Report is a report.Recover in JSON, whose Seq is the record that the
//     machine returned to.
//   - "forked" is a Store.Fork. It has the new ID, and the earlier events do not come again.
//   - "migrated" is a migration, or a rollback to an older version.
//   - "rebuilt" is a Store.Rebuild. Results that came from the faulty code are not corrected.
//   - "saved" is a Store.Save.
//   - "created" precedes the first event under the ID of a deleted machine.
//
// Store.Delete produces a [*savepoint.Unchanged] with the name "_deleted". Store.Redact produces no
// record: unread records arrive redacted, and the others do not come again. Store.Unarchive returns
// records to their old positions.
//
// # Removed records
//
// A retention policy postpones the removal of records that a projection has not read, even if the
// projection is stopped or runs in another process. It waits for at most
// savepoint.Options.RetainUnread, and does not wait for a name that has never run. RetainUnread
// counts from the first pass that has to wait, and only while the database is open. Once that time
// is up, retention ignores the projection until the projection makes progress again.
//
// Store.Purge waits up to 10 seconds for the projections that run in its process, and Store.Compact
// never waits. [Options.Aside] describes how Run reports a loss.
//
// Retention does not keep records that a projection has already read, so one that goes back to an
// earlier position, or starts under a new name, may find them gone.
//
// If unread records were archived from a file, Run stops before the first of them, so you can call
// Store.Unarchive and then Run again. In these cases, Run may already have passed some of the
// archived records:
//
//   - The projection is over 30 days behind, or has gone back to an earlier position.
//   - The records are the first ones of a fork or an import.
//   - The database is on PostgreSQL or etcd.
//
// Unarchive then reports the missed records in the log and in DB.Health. Only a projection under a
// new name receives them.
//
// If you restore a backup from before a purge, rebuild the projections that lost records to that
// purge, because they may already be past them.
//
// Purges from before a projection's first run are not reported. Once 1,000 reports of purges are
// waiting, the older ones are merged. A restore or an import is reported once per name. If Run
// restarts before it has passed all the records of a reported compaction, it reports the remaining
// ones again.
//
// # Several processes
//
// With savepoint.Options.Shared, only one process at a time runs the projection with a given name.
// Another takes over as soon as that Run returns, or 10 seconds after its process crashes; their
// clocks need not agree. A process that loses the projection cancels the handler's context, and
// cannot overwrite its successor's position. A handler that ignores its context may overlap with
// the successor, which is harmless with exactly-once results. A process that meets the data of a
// newer release leaves the projection to a process of that release.
//
// # Rollbacks
//
// After [savepoint.Store.Migrate] has rolled a kind back, Run does not return as soon as ctx is
// done, because the older release cannot decode the last moves. If the database begins to close
// within half a second, Run continues until the database has closed. Otherwise Run continues until
// it has caught up. So a shutdown that waits for Run, or closes what the handler needs, must stop
// accepting moves first.
//
// The older release passes any records that remain unread to [Options.Aside] as generic values,
// with an error that matches ErrNewer. The "migrated" record after them contains the machine's full
// state.
package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/service/projection"
)

// Options configure [Run]. The zero value of a field selects its default.
type Options struct {
	// Kinds lists the kinds that the projection reads. Records of other kinds are ignored, and
	// their removal by a compaction or a purge is not reported. Run waits for the listed kinds to
	// be registered, and returns an error if that takes more than 30 seconds. Set Kinds if the
	// database contains records of a kind that you no longer register. Default: all kinds.
	Kinds []string
	// Batch is the maximum number of records in one call of the handler. It also limits how many
	// records may come again after a crash, so 1 saves the position after each. Default 256, at most
	// 100,000.
	Batch int
	// Tries is how many times the handler may fail on the same record before Run gives up and
	// passes the record to Aside. Transient errors, such as timeouts, do not count; see [Run].
	// Default 10, which takes about a minute with the pauses between tries.
	Tries int
	// Aside is the dead-letter handler: Run calls it with each record that cannot be processed, and
	// the reason. If Aside returns nil, Run skips the record. After a transient error (see [Run]),
	// Aside is called again. Any other error ends Run. Aside is called in these cases:
	//
	//   - The handler failed on a record Tries times. The error is the handler's last error.
	//   - A record is corrupt, lacks its encryption key, cannot be decoded or migrated, or belongs
	//     to a kind that is not registered. If the stored event is readable, Event holds it as
	//     generic values, such as maps and slices.
	//   - Unread records were compacted or archived. Aside receives one of them, without its
	//     content, and an error that matches [savepoint.ErrCompacted].
	//   - A machine with unread records was purged. Aside receives its last record, with only Kind,
	//     Seq and Pos set, and an error that matches both ErrCompacted and [savepoint.ErrNotFound].
	//   - A kind stores no events ([savepoint.SnapshotOnly]). Once per Run, Aside receives a record
	//     with only Kind set, and an error that matches [savepoint.ErrUnsupported]. The kinds of a
	//     leaderboard count only if Kinds lists them.
	//   - The file was restored from a backup, or records were imported into it, and Resume is not
	//     set. Aside receives an empty record and a [*savepoint.HistoryError], whose Common field
	//     is the position after which Run continues.
	//
	// Aside may see a record again after a crash. One call can stand for several lost records, so
	// do not ignore a call because of its position.
	//
	// If Aside is nil, Run stops and returns the error. In these cases, however, Run continues, and
	// only reports the problem in the log and in DB.Health:
	//
	//   - A machine was purged, a backup was restored, or records were imported.
	//   - A record belongs to a newer version that has been rolled back.
	//   - A kind stores no events, and Options.Kinds is empty.
	Aside func(savepoint.AnyRecord, error) error
	// Resume is for a handler that stores its own position together with its results. Resume must
	// return the last position stored, as a string from [savepoint.DB.PositionText], or "" to start
	// with the oldest record. Run calls Resume when it starts or takes over from another process,
	// and continues after that position.
	//
	// The position may no longer be valid, because a backup was restored or the records were
	// exported and imported. Run then returns a [*savepoint.HistoryError], whose Common field is
	// the last position known to be valid. Undo the results that came from later records, store
	// Common as your position, and call Run again.
	//
	// If Resume is nil, Run uses the position that it saved in the database. Run then still detects
	// an import, or a restore from one of savepoint's own backups, and reports it as described for
	// Aside. It cannot detect that another program has replaced the file with an older copy, or
	// that PostgreSQL or etcd was restored.
	Resume func(context.Context) (position string, err error)
	// Logger receives warnings about failures, waits and skipped records. Default slog.Default().
	Logger *slog.Logger
}

const maxBatch = 100_000

// Run calls the handler fn with batches of records in the order in which they were stored, and then
// with new records as they arrive. It blocks, so start it in a goroutine and check the result.
//
// Run saves its position in the database under name. A new name starts with the oldest record.
// Delivery is at least once: after a crash, up to [Options.Batch] records may come again. For
// exactly-once results, store [savepoint.DB.PositionText] of the last record in the same
// transaction as the results, skip records up to that position, and set [Options.Resume]. Do not
// store a bare Pos: after a restore or an import, the same numbers belong to other records.
//
// fn may modify the records, and may call the database. It must use the context that it is given.
// If it returns an error or panics, the records are read again and retried one at a time, with
// pauses that grow from 100 ms to a minute, up to [Options.Tries] times. Transient errors are
// retried indefinitely: a full disk, a timeout, a network error, an outage of the key store, a
// deadlock or serialization failure from a PostgreSQL driver, and any error that matches
// ErrUnavailable, ErrInDoubt, ErrBusy or ErrAborted. Wrap [savepoint.ErrUnavailable] to mark any
// other error as transient. ErrClosed, ErrStopped and a HistoryError end Run without skipping the
// record.
//
// Run always returns an error: context.Cause(ctx), ErrClosed, or the reason why it cannot continue.
// The error matches [savepoint.ErrBusy] if a projection with this name is already running on db.
// Run logs any other reason. DB.Stats and DB.Health report a projection that lags, is stuck or has
// stopped.
//
// The package comment describes the records, and what happens with several processes and after a
// rollback.
func Run(ctx context.Context, db *savepoint.DB, name string, fn func(context.Context, []savepoint.AnyRecord) error, o *Options) error {
	return fmt.Errorf("project %.60q: %w", name, start(ctx, db, name, fn, o))
}

// running identifies a Run in progress.
type running struct {
	db   *savepoint.DB
	name string
}

var runs sync.Map // of running keys

func start(ctx context.Context, db *savepoint.DB, name string, fn func(context.Context, []savepoint.AnyRecord) error, o *Options) error {
	r := run{db: db, name: name, fn: fn, compacted: map[machine]removal{}, eventless: map[string]bool{}, absent: map[string]bool{}}
	r.pauses = pace.Backoff{First: firstPause, Max: maxPause}
	if o != nil {
		r.Options = *o
	}
	r.Logger = cmp.Or(r.Logger, slog.Default()).With("name", name)
	key := running{db, name}
	if _, busy := runs.LoadOrStore(key, true); busy {
		return fmt.Errorf("%w: a projection with this name is already running", savepoint.ErrBusy)
	}
	defer runs.Delete(key)
	if err := r.open(); err != nil {
		r.Logger.Error("a projection cannot start, so its results are not updated", "error", err)
		return err
	}
	return r.untilStopped(ctx)
}

// open checks the arguments of Run, applies the defaults, and sets r.source.
func (r *run) open() error {
	if r.Batch < 0 || r.Batch > maxBatch || r.Tries < 0 {
		return fmt.Errorf("Options.Batch is %d and Tries is %d: neither may be negative, and Batch may be at most %d", r.Batch, r.Tries, maxBatch)
	}
	if r.fn == nil {
		return errors.New("the handler is nil")
	}
	r.Kinds, r.Batch, r.Tries = slices.Clone(r.Kinds), cmp.Or(r.Batch, 256), cmp.Or(r.Tries, 10)
	source, err := bridge.Of(r.db).OpenProjection(r.name)
	if err != nil {
		return err
	}
	r.source = source.(projection.Source[savepoint.AnyRecord])
	return nil
}
