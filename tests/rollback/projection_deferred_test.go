//go:build slow

package rollback_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/project"
)

// If the process is killed after Migrate, the older release starts from the stored position.
func TestProjection_NotBehindMeansSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		store := memory.New()
		db := must(sp.Open("games", &sp.Options{Engine: store.Share()}))
		defer db.Close()
		games := must(sp.Register(db, newer))
		go project.Run(ctx, db, "tally", func(context.Context, []sp.AnyRecord) error {
			time.Sleep(2 * time.Millisecond)
			return nil
		}, nil)
		must(games.Append(ctx, "g", bid{1}))
		time.Sleep(5 * time.Millisecond)
		last := must(games.Append(ctx, "h", bid{1})).Pos
		require.Empty(t, must(games.Migrate(ctx, back)).Behind)

		stored := must(sp.Open("games", &sp.Options{Engine: store.Share(), ReadOnly: true}))
		defer stored.Close()
		assert.GreaterOrEqual(t, must(stored.FeedPos(ctx, "tally")), last)
	})
}
