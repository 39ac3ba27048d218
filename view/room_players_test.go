package view_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

// A player whose hand is taken back sees that, as with a Watch of their own.
func TestWatchRoom_PlayerWithoutHand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, rounds := dealt()
		defer db.Close()
		latest := map[string]string{}
		go watchRoom(t.Context(), view.New(rounds, seenByAll), "r-1", []string{"bob"}, func(player string, data []byte) { latest[player] = string(data) })
		_, err := rounds.Append(t.Context(), "r-1", Dealt{"bob", []int{3}})
		require.NoError(t, err)
		synctest.Wait()
		_, err = rounds.Recover(t.Context(), "r-1", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
		require.NoError(t, err)
		synctest.Wait()
		assert.Equal(t, `{"Hand":null,"Others":{"ann":2}}`, latest["bob"])
	})
}
