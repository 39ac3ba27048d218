package rollback_test

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// A match that is played just after the command has converted it has the newer version again.
func TestPrevious_TicksDuringTheCommand(t *testing.T) {
	for _, version := range []sp.Version{sp.V(1, 1, 0), v2} {
		path, previous := shortPath(t), siegeKind(sp.Hybrid, v1, volley{})
		s := startSieges(t, path, siegeKind(sp.Hybrid, version, barrage{}), 50)
		ctx, stop := context.WithCancel(t.Context())
		var playing sync.WaitGroup
		playing.Go(func() {
			for ctx.Err() == nil {
				_, err := s.Append(t.Context(), s.ids[0], s.tick)
				assert.NoError(t, err)
			}
		})
		func() {
			defer playing.Wait()
			defer stop()
			rollBack(t, path, cli.Kind(previous))
		}()
		want := must(s.Load(t.Context(), s.ids[0])).Value
		require.NoError(t, s.DB().Close())

		got := must(served(t, path, previous).Load(t.Context(), s.ids[0])).Value
		assert.Equal(t, []int{want.Ticks, want.Damage}, []int{got.Ticks, got.Damage})
	}
}
