// Package fault classifies the errors that a projection meets.
package fault

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

var transientErrors = []error{
	savepoint.ErrUnavailable, savepoint.ErrDiskFull, savepoint.ErrInDoubt, savepoint.ErrBusy, savepoint.ErrAborted,
	context.DeadlineExceeded, driver.ErrBadConn, sql.ErrConnDone,
	syscall.EMFILE, syscall.ENFILE, syscall.EPIPE, syscall.ETIMEDOUT,
	syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.ECONNABORTED, syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.ENETDOWN,
}

// transientSQLStates are prefixes of SQLSTATE codes: connection failure, read-only server (as
// during a failover), serialization failure, deadlock, lack of resources, lock timeout, and
// cancellation or shutdown.
var transientSQLStates = []string{"08", "25006", "40001", "40P01", "53", "55P03", "57"}

// sqlError is implemented by the errors of PostgreSQL drivers.
type sqlError interface {
	error
	SQLState() string
}

// Fatal reports whether err must end a projection: the database is closed, has stopped, or has
// a different timeline. Neither retrying nor skipping a record would help.
func Fatal(err error) bool {
	_, otherTimeline := errors.AsType[*savepoint.HistoryError](err)
	return otherTimeline || errors.Is(err, savepoint.ErrClosed) || errors.Is(err, savepoint.ErrStopped)
}

// Transient reports whether err is likely to go away by itself, and is not the fault of a record.
func Transient(err error) bool {
	if Fatal(err) {
		return false
	}
	if atomicfile.IsFull(err) || slices.ContainsFunc(transientErrors, func(target error) bool { return errors.Is(err, target) }) {
		return true
	}
	if _, ok := errors.AsType[errs.KeyStoreFailure](err); ok {
		return true
	}
	if e, ok := errors.AsType[sqlError](err); ok {
		return slices.ContainsFunc(transientSQLStates, func(prefix string) bool { return strings.HasPrefix(e.SQLState(), prefix) })
	}
	// Two types implement net.Error whatever their cause, such as a missing file or an invalid URL.
	switch e, _ := errors.AsType[net.Error](err); e := e.(type) {
	case nil, syscall.Errno:
		return false
	case *url.Error:
		return errors.Is(e, io.EOF) || errors.Is(e, io.ErrUnexpectedEOF) || Transient(e.Err)
	}
	return true
}

// ErrLogged is a result of Options.Aside for compacted records. Like nil, it makes Run count the loss
// and continue, but Run leaves the logging to Aside.
var ErrLogged = errors.New("the loss has been logged")
