package savepoint

import (
	"errors"
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/internal/service/outdated"
)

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
