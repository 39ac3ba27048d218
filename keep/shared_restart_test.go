package keep_test

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/keep"
)

// The programs in this file never change a value while two games share it, so no save may fail.

// restartAfterSharing saves two games that share a coffer, and returns them after a restart.
func restartAfterSharing(t *testing.T) (*keep.Store[booth], map[string]*booth) {
	path, w := tempFile(t), newCoffer()
	s := register(t, open(t, path, nil), boothKind)
	a, b := &booth{wallet: w}, &booth{wallet: w}
	save(t, s, "a", a)
	save(t, s, "b", b)
	require.NoError(t, s.Machines().DB().Close())
	runtime.KeepAlive([]*booth{a, b})

	s, booths, err := keep.Open(path, boothKind)
	require.NoError(t, err)
	t.Cleanup(func() { s.Machines().DB().Close() })
	return s, booths
}

// A player has moved from a to b, and the server has stopped before it could save a.
func TestSharing_ARestartInterruptsAMove(t *testing.T) {
	s, booths := restartAfterSharing(t)
	booths["b"].wallet.gold -= 10
	save(t, s, "b", booths["b"])
	booths["a"].turn++
	save(t, s, "a", booths["a"])
	require.Equal(t, 90, load(t, s, "b").wallet.gold)
}

// The server adjusts each loaded game's copy of a constant.
func TestSharing_LoadedCopiesMayChange(t *testing.T) {
	s, booths := restartAfterSharing(t)
	for id, b := range booths {
		b.wallet.gold *= 2
		save(t, s, id, b)
	}
	for id := range booths {
		require.Equal(t, 200, load(t, s, id).wallet.gold)
	}
}

// A lobby completes its settings and gives them to a match, which happens to be saved first.
func TestSharing_AValueChangesBeforeItIsShared(t *testing.T) {
	s, lobby := inMemory(t, boothKind), &booth{prices: map[string]int{"bow": 1}}
	save(t, s, "lobby", lobby)
	lobby.prices["bow"] = 2
	match := &booth{prices: lobby.prices}
	save(t, s, "match", match)
	save(t, s, "lobby", lobby)
	require.Equal(t, load(t, s, "match").prices, load(t, s, "lobby").prices)

	lobby.prices["bow"] = 3
	requireShared(t, s, "lobby", lobby, "booth.prices")
	requireShared(t, s, "match", match, "booth.prices")
	runtime.KeepAlive(lobby)
}
