package savepoint

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/service/outdated"
)

// Refusal returns the error for a write that a rule of the game has refused. why is the rule's own
// error, and err is the library's description, which wraps why. The result is normally a
// *RefusedError. It is err itself if why already contains a *RefusedError, or if the rule failed
// instead of refusing (see isRuleFailure).
func Refusal(kind, id, event string, why, err error) error {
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

// RefusalOfCallback converts err, the error that an Update's callback returned, to a refusal. It
// returns err unchanged if the callback merely passed on one of these errors:
//   - the argument failed, which is the first error that a method of the callback's Machines
//     returned;
//   - the cause of ctx, once ctx is done.
func RefusalOfCallback(ctx context.Context, kind, id string, err, failed error) error {
	if failed != nil && errors.Is(err, failed) {
		return err
	}
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		return err
	}
	return Refusal(kind, id, "", err, err)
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

func (concealed) Error() string { return NotPossible }

func (e concealed) Unwrap() error { return e.err }

// NotPossible is the text of a refusal that must reveal nothing about the state to the player. It
// does not even name the phase, which the player's view may hide.
const NotPossible = "that is not possible now"

// noRefusal wraps an error so that it no longer counts as a refusal. It matches everything that the
// wrapped error matches, except ErrRefused and [*RefusedError]. It is used when a callback panics
// with a refusal, or Apply returns one during a replay; both are failures.
type noRefusal struct{ error }

func (e noRefusal) Is(target error) bool { return target != ErrRefused && errors.Is(e.error, target) }

func (e noRefusal) As(target any) bool {
	_, refused := target.(**RefusedError)
	return !refused && errors.As(e.error, target)
}

// WithoutRefusal wraps err in a noRefusal if it is a refusal, and otherwise returns it unchanged.
func WithoutRefusal(err error) error {
	if errors.Is(err, ErrRefused) {
		return noRefusal{err}
	}
	return err
}

// ShapeError reports whether err is a mismatch between a value and a type, and if so, returns the
// path of the field.
func ShapeError(err error) (path string, ok bool) {
	if s, ok := errors.AsType[*codec.ShapeError](err); ok {
		return s.Path, true
	}
	return "", false
}

// Outward prepares an error for return from the public API. It returns nil for nil. If err wraps a
// refusal, the result is a *RefusedError with the full message of err.
func Outward(err error) error {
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

// Outwardf is like fmt.Errorf, for an error that the public API returns.
func Outwardf(format string, args ...any) error { return Outward(fmt.Errorf(format, args...)) }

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

// Guard, when deferred, converts a panic in an application function to a *PanicError.
func Guard(in string, err *error) {
	if p := recover(); p != nil {
		*err = &PanicError{In: in, Value: p, Stack: debug.Stack()}
	}
}
