package keep_test

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// A rematch has changed its players before the last save of their previous game. The two games must
// not block each other for good.
func TestSharing_EndsWhenAGameFinishes(t *testing.T) {
	s, w := inMemory(t, boothKind), newCoffer()
	old, next := &booth{wallet: w}, &booth{wallet: w}
	save(t, s, "old", old)
	save(t, s, "next", next)
	old.phase, w.gold = "over", 90
	requireShared(t, s, "old", old, "booth.wallet")
	requireShared(t, s, "next", next, "booth.wallet")

	save(t, s, "old", old)
	save(t, s, "next", next)
	require.Equal(t, "over", load(t, s, "old").phase)
	require.Equal(t, 90, load(t, s, "next").wallet.gold)
	runtime.KeepAlive(old)
}

func TestSharing_ContinuesBetweenTheOtherGames(t *testing.T) {
	s, w := inMemory(t, boothKind), newCoffer()
	booths := map[string]*booth{"a": {wallet: w}, "b": {wallet: w}, "c": {wallet: w}}
	for id, b := range booths {
		save(t, s, id, b)
	}
	booths["a"].phase, w.gold = "over", 90
	requireShared(t, s, "b", booths["b"], "booth.wallet")
	save(t, s, "a", booths["a"])
	requireShared(t, s, "b", booths["b"], "booth.wallet")
	requireShared(t, s, "c", booths["c"], "booth.wallet")
	runtime.KeepAlive(booths)
}
