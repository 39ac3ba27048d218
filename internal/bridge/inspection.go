package bridge

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/assembly"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/feature/timers"
	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file reads machines in their stored form, for the command-line tool and the inspector. The
// kind does not have to be registered.

// Head returns a machine's head and the seq after which its log begins. The head is zero if the
// machine does not exist.
func (b DB) Head(ctx context.Context, kind, id string) (head savepoint.Head, base uint64, err error) {
	return b.core.HeadOf(ctx, kind, id)
}

// MarkOutdated adds outdated.Err to the error of decoding a machine's state, if a newer release
// that shares the database can decode it.
func (b DB) MarkOutdated(kind, id string, err error) error {
	return b.core.MarkOutdated(b.core.Background, b.core.Kinds.FindOrStub(kind), id, false, err)
}

// DurableHead is like Head, but suits frequent callers: it neither takes the machine's lock nor
// waits for its writes.
func (b DB) DurableHead(ctx context.Context, kind, id string) (head savepoint.Head, base uint64, err error) {
	return b.core.DurableHead(ctx, b.core.Kinds.FindOrStub(kind), id)
}

// ReadConsistently calls read, and calls it again if the machine was compacted, unarchived,
// redacted or purged in the meantime. It returns the result of the last call.
func (b DB) ReadConsistently(ctx context.Context, kind, id string, read func() error) error {
	return b.core.LogOf(b.core.Kinds.FindOrStub(kind), id).ReadConsistently(ctx, read)
}

// Records calls fn for each record of a machine in [from, to], until fn returns false.
// Unreadable records are skipped. The payload is valid only during the call.
func (b DB) Records(ctx context.Context, kind, id string, from, to uint64, fn func(uint64, *record.Envelope) bool) error {
	log := b.core.LogOf(b.core.Kinds.FindOrStub(kind), id)
	_, err := log.Walk(ctx, machinelog.Records(from-1, to), func(e *machinelog.Entry) error {
		return core.StopUnless(e.Err != nil || fn(e.Seq, new(*e.Record)))
	})
	return err
}

// ShortLogs reads the logs of several machines together, where that saves round trips. The result
// returns the records of one of them, or false if DB.Events must read it.
func (b DB) ShortLogs(ctx context.Context, kind string, ids []string) func(string) ([]savepoint.AnyRecord, bool) {
	logs := feed.ReadShortLogs(ctx, b.core, b.core.Kinds.FindOrStub(kind), ids)
	return func(id string) ([]savepoint.AnyRecord, bool) { return logs.Records(ctx, id) }
}

// CheckComplete returns an error that matches ErrCompacted if a compaction may have removed records
// of a machine that were written between since and until. A zero time is no bound.
func (b DB) CheckComplete(ctx context.Context, kind, id string, since, until time.Time) error {
	return values.Outward(feed.CheckComplete(ctx, b.core.LogOf(b.core.Kinds.FindOrStub(kind), id), since, until))
}

// QueryWithArchived returns all records of one machine that match q, including archived ones,
// oldest first. The query must have Kind and ID. The records lack Meta.Took.
func (b DB) QueryWithArchived(ctx context.Context, q savepoint.Query) (savepoint.Page[savepoint.AnyRecord], error) {
	return feed.SearchWithArchived(ctx, b.core, feed.Query(q))
}

// Outages returns the known outages of the database, oldest first.
func (b DB) Outages(ctx context.Context) scheduler.Outages {
	exact, _ := b.core.Uptime.Outages(ctx).Exact()
	return exact
}

// Deadline returns the deadline that had passed when record seq of a machine was written, at
// the time fired in Unix microseconds. The error explains why that deadline is unknown.
func (b DB) Deadline(ctx context.Context, kind, id string, seq uint64, fired int64) (scheduler.Deadline, error) {
	return timers.PastDeadline(ctx, b.core, b.core.Kinds.FindOrStub(kind).At(id), seq, fired)
}

// Engine returns a decrypted view of the database's engine.
func (b DB) Engine() engine.Engine { return b.core.Engine }

// ReadArchive makes a read-only database that was opened on an engine use o.Archive and
// o.Encryption. Call it before Register.
func (b DB) ReadArchive(o *savepoint.Options) error {
	return assembly.UseArchive(b.core, assembly.Root.Options(o))
}

// Store returns the *savepoint.Store[S] of a kind, or nil if the kind is not registered.
func (b DB) Store(kind string) any { return b.core.Kinds.StoreOf(kind) }
