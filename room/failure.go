package room

import (
	"errors"
	"runtime/debug"
	"slices"

	"github.com/liap-tui/savepoint"
)

// guard, when deferred, converts a panic to an error.
func guard(in string, err *error) {
	if v := recover(); v != nil {
		*err = &savepoint.PanicError{In: in, Value: v, Stack: debug.Stack()}
	}
}

// isRefusal reports whether err rejects an event for its contents.
func isRefusal(err error) bool {
	return !isPanic(err) && isAny(err, savepoint.ErrRefused, savepoint.ErrIllegal, savepoint.ErrBadEvent, savepoint.ErrTooLarge)
}

// isPermanent reports whether err would come again until someone changes the program or restarts it.
func isPermanent(err error) bool {
	return isPanic(err) || isRefusal(err) || isAny(err, savepoint.ErrProgram, savepoint.ErrBadID,
		savepoint.ErrUnsupported, savepoint.ErrNested, savepoint.ErrReadOnly, savepoint.ErrStopped)
}

func isPanic(err error) bool {
	_, ok := errors.AsType[*savepoint.PanicError](err)
	return ok
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
