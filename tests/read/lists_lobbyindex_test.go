package read_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// The first lobby of a small kind builds an index of all heads. Whether that index is still in
// memory shows in the number of heads that a list of finished bouts has to read.
func TestLobby_KeepsNoIndexOfFinishedGames(t *testing.T) {
	for _, needed := range []bool{false, true} {
		t.Run(fmt.Sprint("needed=", needed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, over := newBoutStore(), savepoint.ListOptions{Phase: "over", Limit: 1}
				b.run(t, savepoint.Options{NoVerify: true}, boutKind(), func(s *savepoint.Store[bout]) {
					dbtest.AppendAll(t, s, "first", boutBegun{Player: "ann"})
					assert.Len(t, lobbyOf(t, s), 1)
					if needed {
						assert.Empty(t, listBouts(t, s, over))
					}
					playBouts(t, s, "over")
					time.Sleep(time.Minute)
					b.heads.Store(0)
					assert.Len(t, listBouts(t, s, over), 1)
					assert.Equal(t, needed, b.heads.Load() < finishedBouts, "the index was kept")
					assert.Len(t, lobbyOf(t, s), 1+len(openBoutIDs))
				})
			})
		})
	}
}
