//go:build slow

package recorded_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A move reuses the memory of an earlier encoded state. Readers decode states that are too large to
// copy without the game's lock, and must never see a later move in them, or another game.
func TestReuse_ReadersKeepTheirState(t *testing.T) {
	const size, moves = 20 << 10, 60
	paint := func(g *dice, player string, _ int) error {
		mark := fmt.Sprintf("%.4s%04d", player, len(g.Rolls))
		g.Banner = strings.Repeat(mark, size/len(mark))
		return nil
	}
	s := newStudio(t).deploy(0, withRule(paint))
	var all sync.WaitGroup
	for _, player := range []string{host, guest} {
		dbtest.AppendAll(t, s.Store, player, joined{player}, rolled{})
		all.Go(func() {
			for range moves {
				assert.NoError(t, s.Go(t.Context(), player, rolled{}).Err())
			}
		})
		all.Go(func() {
			for range 4 * moves {
				st, err := s.Load(t.Context(), player)
				want := st.Value
				assert.NoError(t, err)
				assert.NoError(t, paint(&want, player, 0))
				assert.True(t, st.Value.Banner == want.Banner && len(want.Rolls) == int(st.Seq)-1, "seq %d", st.Seq)
			}
		})
	}
	all.Wait()
	for _, player := range []string{host, guest} {
		dbtest.Verified(t, s.Store, player)
		_, err := s.At(t.Context(), player, savepoint.AtSeq(moves))
		require.NoError(t, err)
	}
}
