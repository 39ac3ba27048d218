//go:build slow

package rollback_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
)

// The last snapshot of a minor version outlasts SnapshotPolicy.Keep and later releases, because the
// moves after a changed rule can be replayed only from there.
func TestSnapshots_LastOfEachMinorVersionStays(t *testing.T) {
	ctx, path := t.Context(), shortPath(t)
	games := served(t, path, potKind(sp.Hybrid))
	must(games.Append(ctx, "g", bet{N: 1}))
	for minor := range uint16(4) {
		require.NoError(t, games.DB().Close())
		k := doubling(sp.Hybrid)
		k.Version = sp.V(1, minor+1, 0)
		k.Snapshot.Keep = 1
		games = served(t, path, k)
		must(games.Append(ctx, "g", doubleBet{N: 1}))
		must(games.Append(ctx, "g", doubleBet{N: 1}))
	}
	past, err := games.At(ctx, "g", sp.AtSeq(2))
	require.NoError(t, err)
	require.Equal(t, 3, past.Value.Chips)

	require.True(t, must(games.DeleteSnapshot(ctx, "g", 1)))
	_, err = games.At(ctx, "g", sp.AtSeq(2))
	require.ErrorIs(t, err, sp.ErrNoPoint)
}
