//go:build slow

package rollback_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestNewer_InterruptedLoad loads a game whose latest snapshot precedes the records of a version that
// was rolled back. If the read that skips those is interrupted, they must not get the blame.
func TestNewer_InterruptedLoad(t *testing.T) {
	e := faulty.NewMemory(faulty.KeepOpen())
	o := sp.Options{Engine: e, Cache: sp.CacheOptions{Off: true}, NoVerify: true}
	older := purseKind[goldPurse](v1)
	older.Strategy = sp.EventSourced

	old := dbtest.OpenKind(t, "", o, older)
	must(old.Save(t.Context(), "g", goldPurse{1}))
	require.NoError(t, old.DB().Close())
	games := dbtest.OpenKind(t, "", o, lossyKind(sp.EventSourced))
	must(games.Save(t.Context(), "g", rich))
	must(games.Migrate(t.Context(), back))
	require.NoError(t, games.DB().Close())

	old = dbtest.OpenKind(t, "", o, older)
	for seq := range must(old.Load(t.Context(), "g")).Seq {
		must(old.DeleteSnapshot(t.Context(), "g", seq+1))
	}
	// load fails the second read of a Load, which follows the one that meets the newer version.
	load := func(ctx context.Context, interrupt func() error) (sp.State[goldPurse], error) {
		var reads atomic.Int64
		defer e.Inject(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
			if c.Want.Events && reads.Add(1) == 2 {
				return engine.Head{}, interrupt()
			}
			return c.Run()
		}})()
		return old.Load(ctx, "g")
	}

	got, err := load(t.Context(), func() error { return engine.ErrChanged })
	assert.NoError(t, err, "a compaction")
	assert.Equal(t, rich.Gold, got.Value.Gold)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err = load(ctx, func() error { cancel(); return ctx.Err() })
	assert.ErrorIs(t, err, context.Canceled)
	assert.NotErrorIs(t, err, sp.ErrNewer)
}
