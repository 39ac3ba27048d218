package retainer

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// This file decides whether retention keeps failing. One failed pass may be due to a short outage,
// so it takes two in a row, or an error that is known to last.

// failedNote is true if the latest pass has failed. A server may make only one pass before it is
// restarted.
var failedNote = notes.Declare[bool](notes.Spec{Name: record.NoteRetentionFailed, What: "the outcome of the latest retention pass", IfCorrupt: notes.Ignore})

type lastingError struct{ error }

func (e lastingError) Unwrap() error { return e.error }

// Lasting marks an error that every pass will meet until the operator acts. It returns nil for nil.
func Lasting(err error) error {
	if err == nil {
		return nil
	}
	return lastingError{err}
}

// failures summarizes the errors of a pass for individual machines.
type failures struct {
	count   int
	example error // the first lasting one, or else the first
	lasting bool
}

func (f *failures) add(err error) {
	_, lasting := errors.AsType[lastingError](err)
	f.count++
	if f.example == nil || (lasting && !f.lasting) {
		f.example = err
		f.lasting = lasting
	}
}

// updateFailing updates what Failing returns, after a pass that has ended with err.
func (p *pass) updateFailing(err error) {
	if p.ctx.Err() != nil || p.catalog.Closed() || p.catalog.Writable() != nil {
		return // The pass was interrupted, or the database has a worse problem.
	}
	var what string
	switch f := &p.failures; {
	case f.count > 0:
		what = fmt.Sprintf("the last pass failed for %s, such as %v", plural.Count(f.count, "machine"), f.example)
	case err != nil:
		what = fmt.Sprintf("the last pass did not finish: %v", err)
	case p.resumed: // It has not seen all machines.
		return
	}
	again := p.storeOutcome(p.ctx, what != "")
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failing = ""
	persists := again || p.failures.lasting
	if what != "" && persists {
		p.failing = "retention keeps failing, so old data is not removed: " + what + "; fix the cause, and wait for the next pass or call DB.Retain"
	}
}

// storeOutcome records whether a pass has failed, and reports whether the one before it had.
func (r *Retainer) storeOutcome(ctx context.Context, failed bool) (before bool) {
	before = r.lastFailed
	r.lastFailed = failed
	_ = failedNote.Update(ctx, r.catalog.Notes, func(stored *bool) error { // On a full disk, memory has to do.
		before = before || *stored
		*stored = failed
		return nil
	})
	return before
}

// Failing describes why retention keeps failing, and what to do. It returns "" if it does not, and
// once a pass over all machines has succeeded.
func (r *Retainer) Failing() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failing
}
