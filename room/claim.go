package room

import (
	"context"
	"fmt"
	"sync"
	"weak"

	"github.com/liap-tui/savepoint"
)

// claims holds the context of the Run that runs each kind.
var claims sync.Map // claimKey to context.Context

type claimKey struct {
	db   weak.Pointer[savepoint.DB]
	kind string
}

// claim makes the caller the only one that runs the matches of a kind, until ctx is done.
func claim(ctx context.Context, db *savepoint.DB, kind string) error {
	if db.Shared() {
		return fmt.Errorf("%w: with Shared, every server would run every match: give the shard one owner", savepoint.ErrUnsupported)
	}
	key := claimKey{weak.Make(db), kind}
	for {
		other, taken := claims.LoadOrStore(key, ctx)
		if !taken {
			context.AfterFunc(ctx, func() { claims.CompareAndDelete(key, ctx) })
			return nil
		}
		if other.(context.Context).Err() == nil {
			return fmt.Errorf("%w: its rooms are already running: call Run once, and share the result", savepoint.ErrBusy)
		}
		claims.CompareAndDelete(key, other)
	}
}
