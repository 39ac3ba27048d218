package assembly

import (
	"context"
	"runtime/debug"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
)

// closeCallsWait limits the wait for the functions of DB.BeforeClose. One that hangs must leave time
// for the snapshots.
const closeCallsWait = 5 * time.Second

// closeCalls is attached to a database, and holds the functions of DB.BeforeClose.
type closeCalls struct {
	funcs sync.Map // its keys are *func()
}

// BeforeClose implements DB.BeforeClose of the root package.
func BeforeClose(db *core.DB, f func()) (stop func()) {
	funcs := &core.Attached[closeCalls](db).funcs
	funcs.Store(&f, nil)
	return func() { funcs.Delete(&f) }
}

// callBeforeClose calls the functions of DB.BeforeClose, and waits for them.
func callBeforeClose(ctx context.Context, db *core.DB) {
	var running sync.WaitGroup
	called := false
	for f := range core.Attached[closeCalls](db).funcs.Range {
		running.Go(func() {
			defer func() {
				if v := recover(); v != nil { // The queued writes must still be stored.
					db.Log.Error("a function of DB.BeforeClose has panicked; closing continues", "panic", v, "stack", string(debug.Stack()))
				}
			}()
			(*f.(*func()))()
		})
		called = true
	}
	if !called {
		return
	}
	ended := make(chan struct{})
	go func() {
		running.Wait()
		close(ended)
	}()
	limit := closeCallsWait
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/4)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-ended:
	case <-ctx.Done():
		db.Log.Warn("closing although a room or a function of DB.BeforeClose is still running: its further writes fail", "waited", max(limit, 0))
	}
}
