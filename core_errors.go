package savepoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// refusal returns the error for a write that a rule of the game has refused. why is the rule's own
// error, and err is the library's description, which wraps why. The result is normally a
// *RefusedError. It is err itself if why already contains a *RefusedError, or if the rule failed
// instead of refusing (see isRuleFailure).
func refusal(kind, id, event string, why, err error) error {
	if _, done := errors.AsType[*RefusedError](why); done || isRuleFailure(why) {
		return err
	}
	if _, hidden := errors.AsType[errs.Concealed](why); hidden {
		why = concealed{why}
	} else if errors.Is(why, ErrRefused) || errors.Is(why, ErrIllegal) {
		why = unprefixed{why}
	}
	return &RefusedError{Kind: kind, ID: id, Event: event, Why: why, err: err}
}

// refusalOfCallback converts err, the error that an Update's callback returned, to a refusal. It
// returns err unchanged if the callback merely passed on one of these errors:
//   - the argument failed, which is the first error that a method of the callback's Machines
//     returned;
//   - the cause of ctx, once ctx is done.
func refusalOfCallback(ctx context.Context, kind, id string, err, failed error) error {
	if failed != nil && errors.Is(err, failed) {
		return err
	}
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		return err
	}
	return refusal(kind, id, "", err, err)
}

// isRuleFailure reports whether the error of a rule comes from a panic, this library or a context.
func isRuleFailure(why error) bool {
	_, own := errors.AsType[prefixed](why)
	_, panicked := errors.AsType[*PanicError](why)
	return own || panicked || slices.ContainsFunc(failures, func(err error) bool { return errors.Is(why, err) })
}

// failures lists the errors that never count as refusals. Most library errors are wrapped in the
// type [prefixed], by which isRuleFailure recognizes them. This list covers the errors that reach
// the application without that wrapper, or that the application wraps itself.
var failures = []error{
	context.Canceled, context.DeadlineExceeded,
	ErrLocked, ErrForeign, ErrNewer, ErrNoMigration, ErrCorrupt, ErrKey, ErrReadOnly,
	ErrNotFound, ErrNoPoint, ErrCompacted, ErrQuarantined,
	ErrBadID, ErrBadEvent, ErrConflict, ErrKeyReused, ErrTooLarge, ErrNested, ErrBusy, ErrAborted, ErrDiskFull, ErrInDoubt, ErrStopped, ErrUnavailable,
	ErrUnsupported, ErrClosed, ErrBadCursor, ErrProgram,
}

// concealed hides the text of a rule's error, because that text contains parts of the state. It is
// used as RefusedError.Why, which is shown to players.
type concealed struct{ err error }

func (concealed) Error() string { return notPossible }

func (e concealed) Unwrap() error { return e.err }

// notPossible is the text of a refusal that must reveal nothing about the state to the player. It
// does not even name the phase, which the player's view may hide.
const notPossible = "that is not possible now"

// noRefusal wraps an error so that it no longer counts as a refusal. It matches everything that the
// wrapped error matches, except ErrRefused and [*RefusedError]. It is used when a callback panics
// with a refusal, or Apply returns one during a replay; both are failures.
type noRefusal struct{ error }

func (e noRefusal) Is(target error) bool { return target != ErrRefused && errors.Is(e.error, target) }

func (e noRefusal) As(target any) bool {
	_, refused := target.(**RefusedError)
	return !refused && errors.As(e.error, target)
}

// withoutRefusal wraps err in a noRefusal if it is a refusal, and otherwise returns it unchanged.
func withoutRefusal(err error) error {
	if errors.Is(err, ErrRefused) {
		return noRefusal{err}
	}
	return err
}

// shapeError reports whether err is a mismatch between a value and a type, and if so, returns the
// path of the field.
func shapeError(err error) (path string, ok bool) {
	if s, ok := errors.AsType[*codec.ShapeError](err); ok {
		return s.Path, true
	}
	return "", false
}

// programFault marks an error that an application function returned for stored data.
type programFault struct{ error }

func (f programFault) Unwrap() error { return f.error }

// isProgramFault reports whether err, which occurred while using a stored value, is the
// application's fault rather than corruption.
func isProgramFault(err error) bool {
	var f programFault
	var p *PanicError
	_, shape := shapeError(err)
	return shape || errors.As(err, &f) || errors.As(err, &p)
}

// isProgramError reports whether err means that the stored data is intact, but this application
// cannot read it.
func isProgramError(err error) bool {
	return errors.Is(err, ErrNewer) || errors.Is(err, ErrNoMigration) || errors.Is(err, ErrProgram)
}

// cannotRebuild records that a machine's latest state cannot be rebuilt. It returns the error for
// callers: a *QuarantineError if stored bytes are corrupt, otherwise err.
func (db *DB) cannotRebuild(k *kind, id string, err error) error {
	id = strings.Clone(id)
	known := db.quarantine.has(k, id)
	defer func() {
		if !known && db.quarantine.has(k, id) {
			db.hooks.quarantined(k.name, id, err)
		}
	}()
	switch {
	case damaged(err):
		err = db.quarantine.add(k, id, err)
		db.log.Error("machine quarantined: its stored data is corrupt, so it cannot be used until Store.Recover repairs it; other machines keep working", "kind", k.name, "id", id, "error", err)
	case errors.Is(err, ErrProgram) && !outdated.Is(err):
		db.quarantine.addFault(k, id, err)
		db.log.Error("the application cannot rebuild a machine: the stored data is intact, but the machine cannot be used until the application's code is fixed", "kind", k.name, "id", id, "error", err)
	}
	return err
}

// outward prepares an error for return from the public API. It returns nil for nil. If err wraps a
// refusal, the result is a *RefusedError with the full message of err.
func outward(err error) error {
	if err == nil {
		return nil
	}
	switch e := err.(type) {
	case prefixed:
		return err
	case *RefusedError:
		if _, done := e.err.(prefixed); done {
			return err
		}
	}
	if r, ok := errors.AsType[*RefusedError](err); ok {
		full := *r
		full.err = prefixed{err}
		return &full
	}
	return prefixed{err}
}

// outwardf is like fmt.Errorf, for an error that the public API returns.
func outwardf(format string, args ...any) error { return outward(fmt.Errorf(format, args...)) }

// prefixed is an error whose message contains prefix exactly once, at the start, even if the
// wrapped errors contain it too.
type prefixed struct{ err error }

func (e prefixed) Error() string { return prefix + strings.ReplaceAll(e.err.Error(), prefix, "") }

func (e prefixed) Unwrap() error { return e.err }

// Is tells the callers of an outdated server to try again; see outdated.Err.
func (e prefixed) Is(target error) bool { return target == ErrUnavailable && outdated.Is(e.err) }

// unprefixed removes prefix from the message of an application error that wraps a library error.
type unprefixed struct{ err error }

func (e unprefixed) Error() string { return strings.ReplaceAll(e.err.Error(), prefix, "") }

func (e unprefixed) Unwrap() error { return e.err }

// prefix starts the message of every error that the public API returns.
const prefix = "savepoint: "

// reasonOf returns the reason inside an *engine.Damage, and any other error unchanged. The Damage
// itself names the machine by its engine key, which would be redundant in an error that already
// gives the kind and ID.
func reasonOf(err error) error {
	if d, ok := errors.AsType[*engine.Damage](err); ok && d.Why != nil {
		return d.Why
	}
	return err
}

// wrapEngineError converts an engine error about a machine to the library's error type.
func wrapEngineError(k *kind, id string, err error) error {
	var d *engine.Damage
	switch {
	case err == nil:
		return nil
	case errors.Is(err, record.ErrNewer):
		return fmt.Errorf("%w: %s %q: %w", ErrNewer, k.name, id, err)
	case errors.As(err, &d):
		return &CorruptError{Kind: k.name, ID: id, Part: d.Part, Seq: d.Seq, Why: d.Why}
	}
	return err
}

// notFoundError returns the error for a machine that does not exist or is deleted.
func notFoundError(m *machine) error {
	if m.seq > 0 && m.h.Deleted {
		return fmt.Errorf("%w: %s %q", ErrDeleted, m.kind.name, m.id)
	}
	return fmt.Errorf("%w: %s %q", ErrNotFound, m.kind.name, m.id)
}

// unknownVersion reports whether err means that this build does not know the version of the stored
// data.
func unknownVersion(err error) bool {
	return errors.Is(err, ErrNewer) || errors.Is(err, ErrNoMigration)
}

// damagedHead reports whether err says that a machine's head is corrupt.
func damagedHead(err error) bool {
	var c *CorruptError
	return errors.As(err, &c) && c.Part == "head"
}
