package room

import (
	"errors"
	"runtime/debug"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keystore"
)

// guard, when deferred, converts a panic to an error.
func guard(in string, err *error) {
	if v := recover(); v != nil {
		*err = &savepoint.PanicError{In: in, Value: v, Stack: debug.Stack()}
	}
}

// mayBlameInputs reports whether a tick that has failed with err might succeed with other inputs.
func mayBlameInputs(err error) bool {
	_, wrongPhase := errors.AsType[*phaseError](err)
	return err != nil && !wrongPhase && !isPanic(err) && !isAny(err, savepoint.ErrDiskFull, savepoint.ErrAborted,
		savepoint.ErrInDoubt, savepoint.ErrUnavailable, savepoint.ErrStopped, savepoint.ErrClosed, keystore.ErrNoKey)
}

// isPermanent reports whether err would come again until someone changes the program or restarts it.
func isPermanent(err error) bool {
	return isPanic(err) || isAny(err, savepoint.ErrRefused, savepoint.ErrBadEvent, savepoint.ErrTooLarge,
		savepoint.ErrProgram, savepoint.ErrNewer, savepoint.ErrNoMigration, savepoint.ErrBadID,
		savepoint.ErrUnsupported, savepoint.ErrNested, savepoint.ErrReadOnly, savepoint.ErrStopped)
}

func isPanic(err error) bool {
	_, ok := errors.AsType[*savepoint.PanicError](err)
	return ok
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
