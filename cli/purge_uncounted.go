package cli

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// checkCounted returns an error if purging a game would lose its win. Only a server can count it,
// because that takes the application's winner function.
func checkCounted(ctx context.Context, d *database, game savepoint.Head) error {
	if d.live != nil {
		return nil
	}
	name, _ := bridge.Of(d.DB).UncountedBy(ctx, game) // An error must not prevent an erasure.
	if name == "" {
		return nil
	}
	return fmt.Errorf("nothing was purged: the leaderboard %.60q has not counted the result of %s/%s: start the server, which counts it, and repeat the command; if the leaderboard is no longer in use, add -uncounted",
		name, game.Kind, game.ID)
}
