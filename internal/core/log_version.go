package core

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A LogVersion identifies the stored history of a machine. Appending records and storing snapshots
// leave it unchanged. Compact, Unarchive, Redact and Purge, which remove or replace records,
// change it.
//
// An operation that reads a log in several steps without holding the machine's lock notes the
// version first. It compares the version again before it writes anything based on what it read,
// and before it reports an error, because a concurrent rewrite looks like corruption.
type LogVersion struct {
	Number   uint64 // the engine's number for the machine; 0 if no head has been read
	Rewrites uint32 // see record.HeadToken
}

// LogVersionOf returns the version of a log, given its head as stored and as parsed.
func LogVersionOf(head *engine.Head, h *record.Head) LogVersion {
	var t record.HeadToken
	t.Set(head.Token, h.Digest)
	return LogVersion{head.Number, t.Rewrites()}
}

// Check returns ErrRewritten unless the head belongs to version v of the log.
func (v LogVersion) Check(head *engine.Head, h *record.Head) error {
	if LogVersionOf(head, h) != v {
		return ErrRewritten
	}
	return nil
}

// ErrPurged ends an operation on a machine that was purged after the operation began, even if a
// new machine has taken its ID.
var ErrPurged = fmt.Errorf("%w: it was purged", savepoint.ErrNotFound)

// ErrRewritten reports that a log was rewritten while an operation was reading it. It matches
// ErrConflict and engine.ErrChanged.
var ErrRewritten error = rewriteError{}

// rewriteError is the type of ErrRewritten.
type rewriteError struct{}

func (rewriteError) Error() string {
	return savepoint.ErrConflict.Error() + ": the log was compacted, unarchived, redacted or purged concurrently; try again"
}

func (rewriteError) Is(target error) bool {
	return target == savepoint.ErrConflict || target == engine.ErrChanged
}

// Explain returns the error to report for a read that began at version seen of the log and failed
// with err. If the log has been rewritten since, the failure may be due to the rewrite, so Explain
// returns ErrRewritten. Otherwise it returns err.
func (l StoredLog) Explain(ctx context.Context, seen LogVersion, err error) error {
	if errors.Is(err, engine.ErrChanged) {
		return ErrRewritten
	}
	if err == nil || seen.Number == 0 || ctx.Err() != nil {
		return err
	}
	if errors.Is(l.Unchanged(ctx, seen), ErrRewritten) {
		return ErrRewritten
	}
	return err
}

// ExplainHeld is like Explain for an operation that holds the machine's lock. Only another process
// can have rewritten the log, so the caller has to load the machine again before it retries.
func (l StoredLog) ExplainHeld(ctx context.Context, seen LogVersion, err error) error {
	err = l.Explain(ctx, seen, err)
	if errors.Is(err, ErrRewritten) {
		return racedError{err}
	}
	return err
}

// Unchanged returns nil if the log is still at version seen, and ErrRewritten if it is not.
func (l StoredLog) Unchanged(ctx context.Context, seen LogVersion) error {
	head, h, err := l.ReadHead(ctx)
	if errors.Is(err, savepoint.ErrNotFound) {
		return ErrRewritten
	}
	if err != nil {
		return err
	}
	return seen.Check(&head, &h)
}

// RetryRewritten calls op until it returns something other than ErrRewritten or the engine's
// ErrChanged, at most MaxConflicts times. Other errors of op must have passed through
// [StoredLog.Explain].
func RetryRewritten(ctx context.Context, op func() error) error {
	for n := 1; ; n++ {
		if again, err := retryRewritten(ctx, n, op()); !again {
			return err
		}
	}
}

// RetryOvertaken is like RetryRewritten, for an operation that reads the entire log. A round does
// not count if a compaction has advanced the base, because the next one has less to read. Retention
// may remove any number of segments in a row. Once it has removed all records that the machine had
// after the first round, every round counts, because play and retention may go on forever.
func (l StoredLog) RetryOvertaken(ctx context.Context, op func() error) error {
	var base, top uint64
	for n := 1; ; n++ {
		err := op()
		if errors.Is(err, engine.ErrChanged) {
			head, h, _ := l.ReadHead(ctx)
			top = cmp.Or(top, head.Seq)
			if h.Base > base && base < top {
				base, n = h.Base, 1
			}
		}
		if again, err := retryRewritten(ctx, n, err); !again {
			return err
		}
	}
}

// retryRewritten waits and returns true if round n of an operation, which has ended with err, is to
// be followed by another. Otherwise it returns the operation's error.
func retryRewritten(ctx context.Context, n int, err error) (again bool, _ error) {
	if err == nil || !errors.Is(err, engine.ErrChanged) || n >= MaxConflicts {
		return false, err
	}
	if !WaitAfterConflict(ctx, n) {
		return false, fmt.Errorf("%w: %w", context.Cause(ctx), err)
	}
	return true, nil
}

// ReadConsistently calls read, which may read the log in any number of steps. If the log was
// rewritten in the meantime, it discards the result and calls read again.
func (l StoredLog) ReadConsistently(ctx context.Context, read func() error) error {
	if CheckID(l.ID) != nil { // There is no such log.
		return read()
	}
	version := func() LogVersion {
		head, h, _ := l.ReadHead(ctx) // It is for read to report a missing or corrupt head.
		return LogVersionOf(&head, &h)
	}
	return RetryRewritten(ctx, func() error {
		seen := version()
		if err := read(); ctx.Err() != nil || version() == seen {
			return err
		}
		return ErrRewritten
	})
}

// RetryPruned calls read, and calls it again if snapshots or records were removed while it ran. That
// can happen even under the machine's lock, because an engine reads much data in several
// transactions, between which a checkpoint may store an earlier removal.
func (l StoredLog) RetryPruned(ctx context.Context, read func() error) error {
	return RetryRewritten(ctx, func() error { return l.Explain(ctx, LogVersion{}, read()) })
}
