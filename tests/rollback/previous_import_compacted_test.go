//go:build slow

package rollback_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestPrevious_CompactedAndImportedBaseLosesItsField is like TestPrevious_ImportedBaseLosesItsField,
// for a game whose log a compaction has cut at the record of the rollback.
func TestPrevious_CompactedAndImportedBaseLosesItsField(t *testing.T) {
	for _, version := range []sp.Version{sp.V(1, 1, 0), v2} {
		for _, recorded := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v, recorded %t", version, recorded), func(t *testing.T) {
				ctx, quiet := t.Context(), sp.Options{Logger: slog.New(slog.DiscardHandler)}
				newer, previous := jackpotKind(sp.EventSourced, version), potKind(sp.EventSourced)
				newer.Unrecorded, previous.Unrecorded = !recorded, !recorded
				from := shortPath(t)
				dbtest.WithKind(t, from, quiet, previous, func(old *sp.Store[pot]) {
					must(old.Append(ctx, "g", bet{N: 1}))
					must(old.Snapshot(ctx, "g"))
				})
				games := served(t, from, newer)
				must(games.Append(ctx, "g", richBet{N: 1}))
				rollBack(t, from, cli.Kind(previous))
				must(games.Compact(ctx, "g", sp.AtSeq(must(games.Load(ctx, "g")).Seq)))
				require.NoError(t, games.DB().Close())

				to := reimported(t, from, cli.Kind(newer))
				games = served(t, to, newer)
				require.Equal(t, 1, must(games.Load(ctx, "g")).Value.Jackpot)
				rollBack(t, to, cli.Kind(previous))
				require.NoError(t, games.DB().Close())

				dbtest.WithKind(t, to, quiet, potKind(sp.EventSourced), func(old *sp.Store[pot]) { must(old.Mark(ctx, "g", 1, assert.AnError)) })
				assert.Equal(t, jackpot{Chips: 3}, must(served(t, to, newer).Load(ctx, "g")).Value)
			})
		}
	}
}

// reimported imports an export of a closed file into a new one, and returns its path.
func reimported(t *testing.T, from string, kind cli.Option) string {
	to := shortPath(t)
	var export, log bytes.Buffer
	require.Zero(t, cli.Run(t.Context(), []string{"export", from}, strings.NewReader(""), &export, &log, kind), "%s", &log)
	require.Zero(t, cli.Run(t.Context(), []string{"import", to, "-"}, &export, &log, &log, kind), "%s", &log)
	return to
}

// TestImport_OrdinaryUpgradeIsNoRollback imports a game whose log starts at the record of an upgrade,
// with a later minor version. Both versions must list and verify it as before.
func TestImport_OrdinaryUpgradeIsNoRollback(t *testing.T) {
	ctx, quiet := t.Context(), sp.Options{Logger: slog.New(slog.DiscardHandler)}
	upgraded := jackpotKind(sp.SnapshotOnly, v2)
	upgraded.Labels = func(p *jackpot) []string { return []string{fmt.Sprint("chips", p.Chips)} }
	later := upgraded
	later.Version = sp.V(2, 1, 0)
	from := shortPath(t)
	dbtest.WithKind(t, from, quiet, potKind(sp.SnapshotOnly), func(old *sp.Store[pot]) { must(old.Append(ctx, "g", bet{N: 1})) })
	dbtest.WithKind(t, from, quiet, upgraded, func(s *sp.Store[jackpot]) { must(s.Migrate(ctx, sp.MigrateOptions{})) })

	to := reimported(t, from, cli.Kind(later))
	for _, k := range []sp.Kind[jackpot]{later, upgraded} {
		dbtest.WithKind(t, to, quiet, k, func(s *sp.Store[jackpot]) {
			requireSound(t, s, "g")
			var listed []uint64
			for h, err := range s.List(ctx, sp.ListOptions{Label: "chips1"}) {
				require.NoError(t, err)
				listed = append(listed, h.Seq)
			}
			assert.Equal(t, []uint64{2}, listed, "version %v", k.Version)
		})
	}
}

// TestRestore_ImportedGameThatWasRecreated imports a game that the previous release has deleted, and
// whose ID the next one has reused. Restore must find the deletion, even without its record.
func TestRestore_ImportedGameThatWasRecreated(t *testing.T) {
	for _, compact := range []bool{false, true} {
		for _, recorded := range []bool{false, true} {
			t.Run(fmt.Sprintf("compact %t, recorded %t", compact, recorded), func(t *testing.T) {
				ctx, quiet := t.Context(), sp.Options{Logger: slog.New(slog.DiscardHandler)}
				newer, previous := jackpotKind(sp.Hybrid, v2), potKind(sp.Hybrid)
				newer.Unrecorded, previous.Unrecorded = !recorded, !recorded
				from := shortPath(t)
				dbtest.WithKind(t, from, quiet, previous, func(old *sp.Store[pot]) {
					must(old.Append(ctx, "g", bet{N: 1}))
					must(old.Snapshot(ctx, "g"))
					must(old.Delete(ctx, "g"))
				})
				dbtest.WithKind(t, from, quiet, newer, func(s *sp.Store[jackpot]) { must(s.Append(ctx, "g", richBet{N: 1})) })

				to := reimported(t, from, cli.Kind(newer))
				if !compact {
					newer.Strategy, previous.Strategy = sp.SnapshotOnly, sp.SnapshotOnly
				}
				dbtest.WithKind(t, to, quiet, newer, func(s *sp.Store[jackpot]) {
					must(s.Append(ctx, "g", richBet{N: 1}))
					if compact {
						must(s.Compact(ctx, "g", sp.Latest()))
					}
					require.Empty(t, must(s.Migrate(ctx, sp.MigrateOptions{To: v1, Restore: true, TakeBack: true})).Failed)
				})
				dbtest.WithKind(t, to, quiet, previous, func(old *sp.Store[pot]) {
					_, err := old.Load(ctx, "g")
					assert.ErrorIs(t, err, sp.ErrDeleted)
				})
			})
		}
	}
}

// The release that imports the game need not have the migration that the writer had.
func TestRestore_ImportedByThePreviousRelease(t *testing.T) {
	ctx, quiet := t.Context(), sp.Options{Logger: slog.New(slog.DiscardHandler)}
	newer, previous := jackpotKind(sp.Hybrid, v2), potKind(sp.Hybrid)
	newer.Unrecorded, previous.Unrecorded = false, false
	from := shortPath(t)
	dbtest.WithKind(t, from, quiet, previous, func(old *sp.Store[pot]) {
		must(old.Append(ctx, "g", bet{N: 1}))
		must(old.Snapshot(ctx, "g"))
		must(old.Delete(ctx, "g"))
	})
	dbtest.WithKind(t, from, quiet, newer, func(s *sp.Store[jackpot]) {
		must(s.Append(ctx, "g", richBet{N: 1}))
		must(s.Delete(ctx, "g"))
	})
	for _, path := range []string{from, reimported(t, from, cli.Kind(previous))} {
		dbtest.WithKind(t, path, quiet, newer, func(s *sp.Store[jackpot]) {
			must(s.Append(ctx, "g", richBet{N: 1}))
			must(s.Compact(ctx, "g", sp.Latest()))
			require.Empty(t, must(s.Migrate(ctx, sp.MigrateOptions{To: v1, Restore: true, TakeBack: true})).Failed)
		})
		dbtest.WithKind(t, path, quiet, previous, func(old *sp.Store[pot]) {
			_, err := old.Load(ctx, "g")
			assert.ErrorIs(t, err, sp.ErrDeleted, "original: %t", path == from)
		})
	}
}
