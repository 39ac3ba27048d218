//go:build slow

package rollback_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// unlimitedBet is like bet, but is never too high.
type unlimitedBet bet

func (e unlimitedBet) Apply(p *pot, _ sp.Meta) error {
	p.Stage = e.Stage
	p.Chips += e.N
	return nil
}

func unlimited(version sp.Version) sp.Kind[pot] {
	k := potKind(sp.Hybrid)
	k.Version = version
	k.Events = sp.Events[pot]{"bet": unlimitedBet{}}
	if version == v2 {
		k.Migrations = []sp.Migration{{From: v1, To: v2, Up: unchanged, Down: unchanged}}
	}
	return k
}

// redactedBetweenRollbacks returns the previous release with the game "g". The first release has
// played record 1, which the previous one rejects. The previous one has played records 2 and 3. The
// second release has then redacted the game.
func redactedBetweenRollbacks(t *testing.T, first, second sp.Version) *sp.Store[pot] {
	ctx, path, previous := t.Context(), shortPath(t), potKind(sp.Hybrid)
	games := served(t, path, unlimited(first))
	must(games.Append(ctx, "g", unlimitedBet{N: 500}, sp.By("Mirabel")))
	require.NoError(t, games.DB().Close())
	rollBack(t, path, cli.Kind(previous))

	games = served(t, path, previous)
	must(games.Append(ctx, "g", bet{N: 1}))
	must(games.Append(ctx, "g", bet{N: 1}))
	require.NoError(t, games.DB().Close())

	games = served(t, path, unlimited(second))
	must(games.Append(ctx, "g", unlimitedBet{N: 1}))
	rollBack(t, path, cli.Kind(previous))
	require.NoError(t, games.Redact(ctx, "g", []uint64{1}, func(r *sp.Record[pot]) error {
		r.Actor = ""
		return nil
	}))
	require.NoError(t, games.DB().Close())
	return served(t, path, previous)
}

func TestPrevious_RedactKeepsTheStatesBetweenVersions(t *testing.T) {
	old := redactedBetweenRollbacks(t, sp.V(1, 1, 0), sp.V(1, 1, 0))
	for i, want := range []int{500, 501, 502} {
		past, err := old.At(t.Context(), "g", sp.AtSeq(uint64(i+1)))
		assert.NoError(t, err)
		assert.Equal(t, want, past.Value.Chips)
	}
	requireSound(t, old, "g")
}

// A major version stores the older one's state as the moves that lead to it.
func TestPrevious_RedactedByAMajorVersion(t *testing.T) {
	requireSound(t, redactedBetweenRollbacks(t, v1, v2), "g")
}

func TestPrevious_CannotRedactAMajorVersionsRecord(t *testing.T) {
	ctx, path, previous := t.Context(), shortPath(t), potKind(sp.Hybrid)
	games := served(t, path, previous)
	must(games.Append(ctx, "g", bet{N: 1}))
	games = redeploy(t, games, unlimited(v2))
	seq := must(games.Append(ctx, "g", unlimitedBet{N: 1}, sp.By("Mirabel"))).Seq
	rollBack(t, path, cli.Kind(previous))

	games = redeploy(t, games, previous)
	err := games.Redact(ctx, "g", []uint64{seq}, func(r *sp.Record[pot]) error {
		r.Actor = ""
		return nil
	})
	assert.ErrorContains(t, err, "newer version")
	assert.Len(t, must(games.DB().Query(ctx, sp.Query{Actor: "Mirabel"})).Records, 1)
}
