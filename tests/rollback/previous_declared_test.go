//go:build slow

package rollback_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// This file tests that a completed rollback, and no other, declares that the moves before it may
// follow other rules.

// finish makes one move, and stops the release.
func finish[S any](t *testing.T, games *sp.Store[S], id string, last sp.Event[S]) {
	t.Helper()
	must(games.Append(t.Context(), id, last))
	require.NoError(t, games.DB().Close())
}

// reported returns the games among ids in which a release finds a fault.
func reported[S any](t *testing.T, path string, k sp.Kind[S], ids ...string) (faulty []string) {
	t.Helper()
	games := served(t, path, k)
	for _, id := range ids {
		if len(must(games.Verify(t.Context(), id)).Divergences) > 0 {
			faulty = append(faulty, id)
		}
	}
	require.NoError(t, games.DB().Close())
	return faulty
}

func TestDeclared_GameFromBeforeARestart(t *testing.T) {
	for _, running := range []bool{true, false} {
		ctx, path, previous := t.Context(), shortPath(t), potKind(sp.Hybrid)
		finish(t, served(t, path, doubling(sp.Hybrid)), "before", doubleBet{5, "over"})
		games := served(t, path, doubling(sp.Hybrid))
		if !running {
			require.NoError(t, games.DB().Close())
		}
		rollBack(t, path, cli.Kind(previous))
		require.NoError(t, games.DB().Close())

		for range 2 { // The declaration outlasts Migrate, a write and a restart.
			old := served(t, path, previous)
			must(old.Migrate(ctx, sp.MigrateOptions{}))
			requireSound(t, old, "before")
			assert.Equal(t, 10, must(old.Load(ctx, "before")).Value.Chips)
			finish(t, old, "in play", bet{N: 1})
		}
		finish(t, served(t, path, previous), "after", bet{5, "over"})
		assert.Equal(t, []string{"after"}, reported(t, path, doubling(sp.Hybrid), "after"))
	}
}

func TestDeclared_ClockHasGoneBack(t *testing.T) {
	path := shortPath(t)
	ahead := sp.Options{Now: func() time.Time { return time.Now().Add(time.Hour) }}
	finish(t, dbtest.OpenKind(t, path, ahead, doubling(sp.Hybrid)), "g", doubleBet{5, "over"})
	rollBack(t, path, cli.Kind(potKind(sp.Hybrid)))
	assert.Empty(t, reported(t, path, potKind(sp.Hybrid), "g"))
}

func TestDeclared_OnlyByACompletedRollback(t *testing.T) {
	previous, newer := potKind(sp.Hybrid), counting(sp.Hybrid)
	other := previous
	other.Name = "second"
	kinds := []cli.Option{cli.Kind(previous), cli.Kind(other)}
	restart := func(t *testing.T, games *sp.Store[jackpot]) *sp.Store[jackpot] {
		require.NoError(t, games.DB().Close())
		return served(t, games.DB().Path(), newer)
	}
	for name, attempt := range map[string]func(t *testing.T, games *sp.Store[jackpot], path string) *sp.Store[jackpot]{
		"dry run": func(t *testing.T, games *sp.Store[jackpot], path string) *sp.Store[jackpot] {
			command(t, 0, []string{"rollback", path, "-dry-run"}, kinds...)
			return games
		},
		"failed": func(t *testing.T, games *sp.Store[jackpot], path string) *sp.Store[jackpot] {
			calls, second := 0, jackpotKind(sp.Hybrid, v2)
			second.Name, second.Migrations[0].Down = "second", func(d sp.Doc) (sp.Doc, error) {
				if calls++; calls == 3 { // The dry run and the trial come first.
					return nil, errors.New("no way down")
				}
				return d, nil
			}
			must(must(sp.Register(games.DB(), second)).Append(t.Context(), "g", richBet{}))
			command(t, 3, []string{"rollback", path, "-yes"}, kinds...)
			return games
		},
		"rehearsed and abandoned": func(t *testing.T, games *sp.Store[jackpot], path string) *sp.Store[jackpot] {
			rollBack(t, path, kinds...)
			rehearse(t, 0, path, kinds...)
			command(t, 0, []string{"migrate", path, "-yes"})
			return games
		},
		"abandoned after a restart": func(t *testing.T, games *sp.Store[jackpot], path string) *sp.Store[jackpot] {
			rollBack(t, path, kinds...)
			games = restart(t, games)
			command(t, 0, []string{"migrate", path, "-yes"})
			return games
		},
		"played after a restart": func(t *testing.T, games *sp.Store[jackpot], path string) *sp.Store[jackpot] {
			rollBack(t, path, kinds...)
			games = restart(t, games)
			must(games.Append(t.Context(), "in play", countedBet{}))
			return games
		},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "failed" || name == "dry run")
			t.Parallel()
			path := shortPath(t)
			finish(t, served(t, path, doubling(sp.Hybrid)), "declared", doubleBet{5, "over"})
			rollBack(t, path, kinds...)
			finish(t, served(t, path, previous), "in play", bet{})
			finish(t, served(t, path, newer), "undeclared", countedBet{5, "over"})

			games := attempt(t, served(t, path, newer), path)
			require.NoError(t, games.DB().Close())
			accident := newer
			accident.Events = sp.Events[jackpot]{"bet": tripleBet{}}
			assert.Equal(t, []string{"undeclared"}, reported(t, path, accident, "declared", "undeclared"))
		})
	}
}

type tripleBet bet

func (e tripleBet) Apply(p *jackpot, _ sp.Meta) error {
	p.Stage, p.Chips, p.Jackpot = e.Stage, p.Chips+3*e.N, p.Jackpot+1
	return nil
}

// The corrected release has the version of the faulty one.
func TestDeclared_ByMigrate(t *testing.T) {
	path, faulty := shortPath(t), doubling(sp.Hybrid)
	faulty.Version, faulty.Migrations = v2, []sp.Migration{{From: v1, To: v2, Up: unchanged, Down: unchanged}}
	corrected := faulty
	corrected.Events = potKind(sp.Hybrid).Events
	games := served(t, path, faulty)
	must(games.Append(t.Context(), "g", doubleBet{5, "over"}))
	must(games.Migrate(t.Context(), sp.MigrateOptions{To: v1}))
	require.NoError(t, games.DB().Close())
	assert.Empty(t, reported(t, path, potKind(sp.Hybrid), "g"))
	assert.Empty(t, reported(t, path, corrected, "g"))
}

func unchanged(d sp.Doc) (sp.Doc, error) { return d, nil }

func TestDeclared_CorruptNote(t *testing.T) {
	path, previous := shortPath(t), potKind(sp.Hybrid)
	finish(t, served(t, path, doubling(sp.Hybrid)), "g", doubleBet{5, "over"})
	file := must(bolt.Open(path, nil))
	require.NoError(t, file.SetNote(t.Context(), "rules/pot", []byte("\xc1")))
	require.NoError(t, file.Close())
	assert.Equal(t, []string{"g"}, reported(t, path, previous, "g"))

	rollBack(t, path, cli.Kind(previous))
	finish(t, served(t, path, previous), "in play", bet{})
	assert.Empty(t, reported(t, path, previous, "g"))
}

func TestDeclared_ReusedID(t *testing.T) {
	for _, strategy := range []sp.Strategy{sp.Hybrid, sp.EventSourced} {
		for _, n := range []int{5, 500} { // The previous release rejects the higher bet.
			t.Run(fmt.Sprint(strategy, " ", n), func(t *testing.T) {
				long.Sample(t, strategy == sp.Hybrid)
				t.Parallel()
				reuseIDs(t, strategy, n)
			})
		}
	}
}

func reuseIDs(t *testing.T, strategy sp.Strategy, n int) {
	ctx, path, previous := t.Context(), shortPath(t), potKind(strategy)
	games := served(t, path, doubling(strategy))
	betAndDelete := func(id string) {
		must(games.Update(ctx, id, func(m *sp.Machine[pot]) error { return errors.Join(m.Append(doubleBet{N: n}), m.Delete()) }))
	}
	betAndDelete("before a restart")
	require.NoError(t, games.DB().Close())
	games = served(t, path, doubling(strategy))
	betAndDelete("before the command")
	rollBack(t, path, cli.Kind(previous))
	betAndDelete("after the command")
	require.NoError(t, games.DB().Close())

	ids := []string{"before a restart", "before the command", "after the command"}
	old := served(t, path, previous)
	for _, id := range ids {
		must(old.Append(ctx, id, bet{N: 1}))
	}
	requireSound(t, old, ids...)
	rehearse(t, 0, path, cli.Kind(previous))
	require.NoError(t, old.DB().Close())
	rehearse(t, 0, path, cli.Kind(previous))

	accident := dbtest.OpenKind(t, path, sp.Options{Logger: slog.New(slog.DiscardHandler)}, doubling(strategy))
	assert.Error(t, accident.DB().Rehearse(ctx), "the new games are still checked")
}
