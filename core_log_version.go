package savepoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A logVersion identifies the stored history of a machine. Appending records and storing snapshots
// leave it unchanged. Compact, Unarchive, Redact and Purge, which remove or replace records,
// change it.
//
// An operation that reads a log in several steps without holding the machine's lock notes the
// version first. It compares the version again before it writes anything based on what it read,
// and before it reports an error, because a concurrent rewrite looks like corruption.
type logVersion struct {
	number   uint64 // the engine's number for the machine; 0 if no head has been read
	rewrites uint32 // see record.HeadToken
}

// versionOf returns the version of a log, given its head as stored and as parsed.
func versionOf(head *engine.Head, h *record.Head) logVersion {
	var t record.HeadToken
	t.Set(head.Token, h.Digest)
	return logVersion{head.Number, t.Rewrites()}
}

// rewriteError reports that a log was rewritten while an operation was reading it. It matches
// ErrConflict and engine.ErrChanged.
type rewriteError struct{}

var errRewritten error = rewriteError{}

func (rewriteError) Error() string {
	return ErrConflict.Error() + ": the log was compacted, unarchived, redacted or purged concurrently; try again"
}

func (rewriteError) Is(target error) bool {
	return target == ErrConflict || target == engine.ErrChanged
}

// errPurged ends an operation on a machine that was purged after the operation began, even if a
// new machine has taken its ID.
var errPurged = fmt.Errorf("%w: it was purged", ErrNotFound)

// check returns errRewritten unless the head belongs to version v of the log.
func (v logVersion) check(head *engine.Head, h *record.Head) error {
	if versionOf(head, h) != v {
		return errRewritten
	}
	return nil
}

// explain returns the error to report for a read that began at version seen of the log and failed
// with err. If the log has been rewritten since, the failure may be due to the rewrite, so explain
// returns errRewritten. Otherwise it returns err.
func (l storedLog) explain(ctx context.Context, seen logVersion, err error) error {
	if errors.Is(err, engine.ErrChanged) {
		return errRewritten
	}
	if err == nil || seen.number == 0 || ctx.Err() != nil {
		return err
	}
	if errors.Is(l.unchanged(ctx, seen), errRewritten) {
		return errRewritten
	}
	return err
}

// unchanged returns nil if the log is still at version seen, and errRewritten if it is not.
func (l storedLog) unchanged(ctx context.Context, seen logVersion) error {
	head, h, err := l.readHead(ctx)
	if errors.Is(err, ErrNotFound) {
		return errRewritten
	}
	if err != nil {
		return err
	}
	return seen.check(&head, &h)
}

// retryRewritten calls op until it returns something other than errRewritten, at most
// maxConflicts times. Errors of op must have passed through [storedLog.explain].
func retryRewritten(ctx context.Context, op func() error) error {
	for n := 1; ; n++ {
		err := op()
		if err == nil || !errors.Is(err, errRewritten) || n >= maxConflicts {
			return err
		}
		if !waitAfterConflict(ctx, n) {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// explainHeld is like explain for an operation that holds the machine's lock. Only another process
// can have rewritten the log, so the caller has to load the machine again before it retries.
func (l storedLog) explainHeld(ctx context.Context, seen logVersion, err error) error {
	err = l.explain(ctx, seen, err)
	if errors.Is(err, errRewritten) {
		return racedError{err}
	}
	return err
}
