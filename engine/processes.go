package engine

import (
	"context"
	"errors"
)

// Several processes can open engines on the same database, in one of two modes.
//
// Shared: all processes write. Write.Was detects writes that are based on a stale state, and each
// process checks a machine's head before it uses its cached state.
//
// Owned: one process at a time writes, for as long as it holds a lease. It may serve cached state
// without querying the database. The database rejects writes from all other processes.

// A Listener is an Engine that is notified of writes by other processes. With a Listener, the
// change feed delivers another process's writes immediately; without one, savepoint polls the
// database every second. An engine may also implement Listen by polling the database itself. It
// then passes an empty machine key to Listen's callback, which means that any machine may have
// changed.
type Listener interface {
	// Listen reports the writes of other processes. Once such a write is visible to readers, Listen
	// passes the machine's key to the callback, heard. One call may stand for several writes. This
	// process's own writes may be reported too.
	//
	// An empty key means that any machine may have been written to. Listen passes an empty key when
	// it starts and after it reconnects. The callback must not block. Listen returns ctx.Err() when
	// ctx is done, or ErrClosed if the engine is closed.
	Listen(ctx context.Context, heard func(machine string)) error
}

// ErrLost means that another process now owns the database.
var ErrLost = errors.New("savepoint: another process has taken over")

// An Owner is an Engine whose database is owned by one process at a time. If another process owns
// the database, opening the engine either waits or returns an error that matches ErrLocked. Once an
// engine has lost ownership, none of its writes is stored, not even in part: Commit, SetNote and
// SwapNote return an error that matches ErrLost. For Commit, the error also matches
// ErrNothingStored.
type Owner interface {
	// Held returns nil as long as this process is certain to own the database. The error matches
	// ErrUnavailable while ownership is uncertain because the database is not responding, and
	// ErrLost once ownership is permanently lost. Held must be fast, because savepoint calls it
	// before every use of cached state.
	Held() error
	// Lost returns a channel that is closed when Held starts to return ErrLost.
	Lost() <-chan struct{}
}
