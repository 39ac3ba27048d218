package engine

import (
	"context"
	"errors"
)

// Several processes can open engines on the same store, in one of two modes.
//
// Shared: all processes write. Write.Was detects writes that are based on a stale state, and each
// process checks a machine's head before it uses its cached state.
//
// Owned: one process at a time writes, for as long as it holds a lease. It may serve cached state
// without querying the store. The store rejects writes from all other processes.

// A Listener is an Engine that is notified of writes by other processes. It lets a feed continue as
// soon as another process has written; without it, savepoint polls every second. An engine may
// implement it by polling the store itself and calling heard with "".
type Listener interface {
	// Listen calls heard with the key of each machine that another process has written to, once the
	// write is visible to readers. Several writes may be reported in one call, and this process's
	// own writes may be reported too. An empty key means that any machine may have been written to;
	// Listen reports that when it starts and after it reconnects. heard does not block. Listen
	// returns ctx.Err() when ctx is done, or ErrClosed.
	Listen(ctx context.Context, heard func(machine string)) error
}

// ErrLost means that another process now owns the store.
var ErrLost = errors.New("savepoint: another process has taken over")

// An Owner is an Engine whose store is owned by one process at a time. Opening it either waits for
// the store or returns an error that matches ErrLocked. Once an engine has lost ownership, the
// store rejects each of its writes entirely: Commit, SetNote and SwapNote return an error that
// matches ErrLost. For Commit, the error also matches ErrNothingStored.
type Owner interface {
	// Held returns nil as long as no other process can own the store. Its error matches
	// ErrUnavailable while ownership is uncertain because the store is not responding, and ErrLost
	// once ownership is permanently lost. Held must be fast, because it is called before every use
	// of cached state.
	Held() error
	// Lost returns a channel that is closed when Held starts to return ErrLost.
	Lost() <-chan struct{}
}
