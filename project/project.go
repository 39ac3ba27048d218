// Package project keeps a projection up to date: something that is built from the records of many
// machines, such as a leaderboard, prize payouts or the messages of a chat bot. [Run] passes each
// record of the database to a handler, and resumes where it left off after a restart.
//
//	err := project.Run(ctx, db, "leaderboard", handle, &project.Options{Kinds: []string{"game"}})
//
// docs/PROJECTIONS.md shows how to get exactly-once results and how to handle an undo.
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
	"github.com/liap-tui/savepoint/internal/projection"
)

// Options configure [Run]. The zero value of a field selects its default.
type Options struct {
	// Kinds lists the kinds that the projection reads. Records and losses of other kinds are
	// ignored. Run waits for the listed kinds to be registered, and returns an error if that takes
	// more than 30 seconds. Default: all kinds.
	Kinds []string
	// Batch is the maximum number of records in one call of the handler. Default 256, at most
	// 100,000.
	Batch int
	// Tries is how many times the handler is called with a failing record before the record goes to
	// Aside. Transient failures do not count. Default 10, which takes about a minute.
	Tries int
	// Aside is the dead-letter handler. If it returns nil, Run continues after the record. If it
	// returns a transient error, it is called again; any other error ends Run. It receives:
	//
	//   - a record that failed all its tries, with the handler's last error;
	//   - a record that is corrupt, cannot be decoded or migrated, or belongs to a kind that is
	//     still not registered after 30 seconds. Event is the stored document, if that is readable;
	//   - an unread record of each machine that was compacted or archived, without its content. The
	//     error matches [savepoint.ErrCompacted];
	//   - the last record of each machine that was purged with unread records, with only Kind, Seq
	//     and Pos. The error matches both ErrCompacted and [savepoint.ErrNotFound];
	//   - once per Run, each kind that keeps no events ([savepoint.SnapshotOnly]), as a record with
	//     only Kind. The error matches [savepoint.ErrUnsupported];
	//   - unless Resume is set, an empty record after the file was restored from a backup or
	//     received an import. The error is a [*savepoint.HistoryError] whose Common is where Run
	//     continues.
	//
	// If Aside is nil, Run returns the error instead and skips nothing. There are three exceptions,
	// which it reports in the log and in DB.Health before it continues: a purge, a restore or an
	// import, and a kind that keeps no events and is not listed in Kinds.
	Aside func(savepoint.AnyRecord, error) error
	// Resume returns the position that the handler last stored with its results, as a string from
	// [savepoint.DB.PositionText], or "" to start with the oldest record. Run calls it when it
	// starts or takes over from another process, and continues after that position.
	//
	// If the position belongs to another timeline, because a backup was restored or the records
	// were exported and imported, Run returns a [*savepoint.HistoryError]. Undo the results after
	// its Common position, store that position, and call Run again. Default: Run uses the position
	// saved in the database, and reports only the restores and imports that savepoint knows of.
	Resume func(context.Context) (position string, err error)
	// Logger receives warnings about failures, waits and skipped records. Default slog.Default().
	Logger *slog.Logger
}

const maxBatch = 100_000

// Run calls the handler fn with batches of records in the order in which they were stored, and then
// with new records as they arrive. It always returns an error: the cause of ctx, ErrClosed, or the
// reason why it cannot continue. Start it in a goroutine and check the result. The error matches
// [savepoint.ErrBusy] if a projection with this name is already running on db.
//
// After each batch, Run saves its position in the database under name. A new name starts with the
// oldest record. Delivery is at least once: the last batch may come again after a crash. For
// exactly-once results, store [savepoint.DB.PositionText] of the last record in the same
// transaction as the results, skip records up to that position, and set [Options.Resume]. Do not
// store a bare Pos: after a restore or an import, the same numbers belong to other records.
//
// fn may modify the records, and may call the database. If it returns an error or panics, the
// records are read again and retried one at a time, with pauses that grow from 100 ms to a minute.
// Transient errors are retried indefinitely and never count against a record: a full disk, a
// timeout, a network error, or an error that matches ErrUnavailable, ErrInDoubt, ErrBusy or
// ErrAborted. Wrap [savepoint.ErrUnavailable] to mark any other error as transient. ErrClosed,
// ErrStopped and a HistoryError end Run without skipping the record.
//
// Events have the types of their registered kinds; Run waits for a kind that is not registered yet.
// Only if the application registers no kind at all does fn receive events as generic decoded values
// (documents), after a wait of 5 seconds. An undo arrives as a [*savepoint.Replaced] event with the
// restored state.
//
// With Options.Shared, only one process at a time runs the projection with a given name, and the
// others wait. One of them takes over as soon as Run returns, or 10 seconds after a crash. The
// context of fn is canceled if its process loses the right to run the projection.
//
// A retention policy does not remove records after the saved position until the projection has read
// them, or savepoint.Options.RetainUnread has passed. DB.Stats and DB.Health report a projection
// that lags, is stuck or has stopped.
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
	if o != nil {
		r.Options = *o
	}
	if r.Batch < 0 || r.Batch > maxBatch || r.Tries < 0 {
		return fmt.Errorf("Options.Batch is %d and Tries is %d: neither may be negative, and Batch may be at most %d", r.Batch, r.Tries, maxBatch)
	}
	if fn == nil {
		return errors.New("the handler is nil")
	}
	r.Kinds, r.Batch, r.Tries = slices.Clone(r.Kinds), cmp.Or(r.Batch, 256), cmp.Or(r.Tries, 10)
	r.Logger = cmp.Or(r.Logger, slog.Default()).With("name", name)
	key := running{db, name}
	if _, busy := runs.LoadOrStore(key, true); busy {
		return fmt.Errorf("%w: it is already running", savepoint.ErrBusy)
	}
	defer runs.Delete(key)
	source, err := bridge.Of(db).OpenProjection(name)
	if err != nil {
		return err
	}
	r.source = source.(projection.Source[savepoint.AnyRecord])
	return r.untilStopped(ctx)
}
