//go:build slow

package rollback_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// This file tests maintenance after the command rollback.

// handedBack returns a closed file whose game "g" has two bets and a jackpot of 2, and was rolled back.
func handedBack(t *testing.T, newer sp.Kind[jackpot]) string {
	path := shortPath(t)
	games := served(t, path, newer)
	dbtest.AppendAll(t, games, "g", richBet{}, richBet{})
	rollBack(t, path, cli.Kind(potKind(newer.Strategy)))
	require.NoError(t, games.DB().Close())
	return path
}

func TestPrevious_SnapshotAndCompactKeepNewerFields(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		for _, version := range []sp.Version{v1, sp.V(1, 1, 0), v2} {
			t.Run(fmt.Sprint(strategy, " ", version), func(t *testing.T) {
				long.Sample(t, strategy == sp.Hybrid)
				ctx, newer := t.Context(), jackpotKind(strategy, version)
				path := handedBack(t, newer)
				old := served(t, path, potKind(strategy))
				seq := must(old.Load(ctx, "g")).Seq
				assert.Equal(t, seq, must(old.Snapshot(ctx, "g", sp.Tag("nightly"))).Seq)
				if strategy != sp.SnapshotOnly {
					assert.Equal(t, seq, must(old.Compact(ctx, "g", sp.Latest())).Base)
				}
				requireSound(t, old, "g")
				require.NoError(t, old.DB().Close())

				games := served(t, path, newer)
				assert.Equal(t, 2, must(games.Load(ctx, "g")).Value.Jackpot)
				requireSound(t, games, "g")
			})
		}
	}
}

func TestPrevious_RedactNamesTheLossAndLeavesUndo(t *testing.T) {
	ctx, newer := t.Context(), jackpotKind(sp.Hybrid, v1)
	path := handedBack(t, newer)
	var log strings.Builder
	dbtest.WithKind(t, path, sp.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}, potKind(sp.Hybrid), func(old *sp.Store[pot]) {
		require.NoError(t, old.Redact(ctx, "g", []uint64{2}, func(*sp.Record[pot]) error { return nil }))
	})
	assert.Regexp(t, "redacted after a rollback.* id=g", log.String())
	assert.NoError(t, dbtest.Revert(t, served(t, path, newer), "g", sp.BeforeLast()))
}

func TestPrevious_RebuildOfARecreatedGame(t *testing.T) {
	ctx, path, newer := t.Context(), shortPath(t), jackpotKind(sp.Hybrid, v2)
	newer.Migrations[0].Down = func(d sp.Doc) (sp.Doc, error) { delete(d, "Jackpot"); return d, nil }
	games := served(t, path, newer)
	must(games.Append(ctx, "g", richBet{}))
	must(games.Delete(ctx, "g"))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())

	games = served(t, path, newer)
	must(games.Append(ctx, "g", richBet{}))
	assert.Zero(t, must(games.Rebuild(ctx, "g", sp.RebuildOptions{})).Rebuilt)
}

// A callback may use the database if the metadata has no name, so every call under the lock has one.
func TestKeep_RedactNamesTheRecordOfANewerState(t *testing.T) {
	ctx, duels := t.Context(), openDuels(t, sp.Options{})
	must(duels.Save(ctx, "d", newDuel()))
	must(duels.Machines().Migrate(ctx, back))
	var calls []string
	require.NoError(t, duels.Redact(ctx, "d", func(_ *duel, m *sp.Meta) error {
		calls = append(calls, fmt.Sprint(m.Seq, m.Name))
		return nil
	}))
	assert.Equal(t, []string{"1_replaced", "2_replaced", "2_replaced"}, calls)
}

// The command that abandons the rollback does not have the kind, and finds no game of it.
func TestPrevious_AbandonedBeforeTheFirstGame(t *testing.T) {
	path := shortPath(t)
	games := served(t, path, jackpotKind(sp.Hybrid, v1))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	assert.Contains(t, command(t, 0, []string{"migrate", path, "-yes"}), "is abandoned")
	assert.EqualValues(t, 1, must(games.Append(t.Context(), "g", richBet{})).Seq)
}

func TestPrevious_RebuildAfterARedactionKeepsLosses(t *testing.T) {
	ctx, path, newer := t.Context(), shortPath(t), jackpotKind(sp.Hybrid, v1)
	games := served(t, path, newer)
	must(games.Append(ctx, "g", richBet{N: 5}, sp.By("ann")))
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	require.NoError(t, games.DB().Close())
	old := served(t, path, potKind(sp.Hybrid))
	must(old.Append(ctx, "g", bet{}))
	require.NoError(t, old.DB().Close())

	games = served(t, path, newer)
	require.NoError(t, games.Redact(ctx, "g", []uint64{1}, func(r *sp.Record[jackpot]) error {
		r.Actor = ""
		return nil
	}))
	must(games.Rebuild(ctx, "g", sp.RebuildOptions{}))
	assert.EqualValues(t, 1, must(games.Load(ctx, "g")).Value.Jackpot, "only the bet after the loss counts")
}
