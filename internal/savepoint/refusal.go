package savepoint

import (
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/internal/errs"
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
