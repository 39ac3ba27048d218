package rollback_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestPrevious_ImportedBaseLosesItsField imports a game whose log starts at the record of a minor
// rollback. A write of the previous release must cost it the newer field, as it does without an import.
func TestPrevious_ImportedBaseLosesItsField(t *testing.T) {
	ctx, quiet := t.Context(), sp.Options{Logger: slog.New(slog.DiscardHandler)}
	newer, previous := jackpotKind(sp.SnapshotOnly, sp.V(1, 1, 0)), potKind(sp.SnapshotOnly)
	from, to := shortPath(t), shortPath(t)
	dbtest.WithKind(t, from, quiet, previous, func(old *sp.Store[pot]) { must(old.Append(ctx, "g", bet{N: 1})) })
	games := served(t, from, newer)
	must(games.Append(ctx, "g", richBet{N: 1}))
	rollBack(t, from, cli.Kind(previous))
	require.NoError(t, games.DB().Close())

	var export, log bytes.Buffer
	require.Zero(t, cli.Run(ctx, []string{"export", from}, strings.NewReader(""), &export, &log, cli.Kind(newer)), "%s", &log)
	require.Zero(t, cli.Run(ctx, []string{"import", to, "-"}, &export, &log, &log, cli.Kind(newer)), "%s", &log)
	games = served(t, to, newer)
	require.Equal(t, 1, must(games.Load(ctx, "g")).Value.Jackpot)
	rollBack(t, to, cli.Kind(previous))
	require.NoError(t, games.DB().Close())

	dbtest.WithKind(t, to, quiet, potKind(sp.EventSourced), func(old *sp.Store[pot]) { must(old.Mark(ctx, "g", 1, assert.AnError)) })
	games = served(t, to, jackpotKind(sp.EventSourced, sp.V(1, 1, 0)))
	assert.Equal(t, jackpot{Chips: 3}, must(games.Load(ctx, "g")).Value)
}
