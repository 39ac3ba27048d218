//go:build slow

package recorded_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// An agedGame is a studio on an engine that counts the records that it delivers.
type agedGame struct {
	*studio
	engine *faulty.Memory
	read   atomic.Int64
	log    strings.Builder // warnings and errors
}

// withAgedGame calls fn on a fake clock, with a game of the given number of moves, a second apart.
// It has a snapshot after every 20 moves, and the background verification has covered it.
func withAgedGame(t *testing.T, moves int, fn func(*agedGame)) {
	synctest.Test(t, func(t *testing.T) {
		g := &agedGame{studio: newStudio(t)}
		g.engine = faulty.NewMemory(faulty.KeepOpen(), faulty.ChangeItems(func(_ string, it *engine.Item) bool {
			if it.Part == engine.PartEvent {
				g.read.Add(1)
			}
			return false
		}))
		g.restart().join()
		g.rollSlowly(moves - 2)
		g.verifyNext()
		fn(g)
	})
}

func (g *agedGame) restart(changes ...change) *agedGame {
	g.deploy(0, append(changes, func(r *release) {
		r.options.Engine = g.engine
		r.options.NoCompression = false
		r.options.NoVerify = true
		r.options.Logger = slog.New(slog.NewTextHandler(&g.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		r.kind.Snapshot.Events = 20
	})...)
	return g
}

func (g *agedGame) rollSlowly(n int) {
	for range n {
		time.Sleep(time.Second)
		_, err := g.Append(g.t.Context(), "g", rolled{})
		require.NoError(g.t, err)
	}
}

// verifyNext runs a pass of the background verification, and returns the log so far.
func (g *agedGame) verifyNext() string {
	require.NoError(g.t, bridge.Of(g.DB()).VerifyNext(g.t.Context()))
	synctest.Wait()
	return g.log.String()
}

func (g *agedGame) migrate(o savepoint.MigrateOptions) {
	rep, err := g.Migrate(g.t.Context(), o)
	require.NoError(g.t, err)
	require.Equal(g.t, 1, rep.Migrated, rep.Failed)
}

func TestUpkeep_ReadsAsManyRecordsAtAnyAge(t *testing.T) {
	ago := func() savepoint.Point { return savepoint.AtTime(time.Now().Add(-25 * time.Second)) }
	for name, c := range map[string]struct {
		prepare func(g *agedGame, moves int) // by default, a restart
		run     func(g *agedGame)
	}{
		"a start and a load": {run: func(g *agedGame) {
			_, err := g.restart().Load(g.t.Context(), "g")
			require.NoError(g.t, err)
		}},
		"the hourly verification": {
			prepare: func(g *agedGame, _ int) { g.rollSlowly(30) },
			run:     func(g *agedGame) { require.Empty(g.t, g.verifyNext()) },
		},
		"the verification after a start": {
			prepare: func(g *agedGame, _ int) { g.rollSlowly(30); g.restart() },
			run:     func(g *agedGame) { require.Empty(g.t, g.verifyNext()) },
		},
		"the check after a crash": {run: func(g *agedGame) {
			_, err := g.DB().RecoverAll(g.t.Context(), savepoint.RecoverAllOptions{DryRun: true})
			require.NoError(g.t, err)
		}},
		"an undo": {run: func(g *agedGame) { g.revertTo(savepoint.BeforeLast()) }},
		"a fork": {run: func(g *agedGame) {
			_, err := g.Fork(g.t.Context(), "g", ago(), "fork")
			require.NoError(g.t, err)
		}},
		"a recovery": {run: func(g *agedGame) {
			_, err := g.Recover(g.t.Context(), "g", savepoint.RecoverOptions{To: ago()})
			require.NoError(g.t, err)
		}},
		"a migration": {
			prepare: func(g *agedGame, _ int) { g.restart(verifyMajor) },
			run:     func(g *agedGame) { g.migrate(savepoint.MigrateOptions{}) },
		},
		"a rollback long after the upgrade": {
			prepare: func(g *agedGame, moves int) { g.restart(verifyMajor).rollSlowly(moves); g.restart(verifyMajor) },
			run:     func(g *agedGame) { g.migrate(savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)}) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			long.OneIn(t, 3)
			var read []int64
			for _, moves := range []int{70, 710} {
				withAgedGame(t, moves, func(g *agedGame) {
					if c.prepare == nil {
						g.restart()
					} else {
						c.prepare(g, moves)
					}
					g.read.Store(0)
					c.run(g)
					read = append(read, g.read.Load())
				})
			}
			require.Positive(t, read[0])
			require.Equal(t, read[0], read[1])
		})
	}
}

// The engine has no scrub, and each fault leaves the checksums valid.
func TestUpkeep_VerificationFindsCorruptionAtAnyAge(t *testing.T) {
	const corrupt = "stored history is corrupt"
	for _, seq := range []uint64{71, 80, 100} {
		t.Run(fmt.Sprint("new record ", seq), func(t *testing.T) {
			withAgedGame(t, 70, func(g *agedGame) {
				t := g.t
				g.rollSlowly(30)
				g.restart().engine.Inject(verifyMisfit(engine.PartEvent, seq, false))
				require.Contains(t, g.verifyNext(), corrupt)
			})
		})
	}
	for name, fault := range map[string]faulty.Fault{
		"old record":   verifyMisfit(engine.PartEvent, 6, false),
		"old snapshot": verifyMisfit(engine.PartSnapshot, 20, true),
	} {
		t.Run(name, func(t *testing.T) {
			withAgedGame(t, 70, func(g *agedGame) {
				t := g.t
				g.engine.Inject(fault)
				g.rollSlowly(1)
				require.Empty(t, g.restart().verifyNext())
				_, err := g.Verify(t.Context(), "g")
				require.ErrorIs(t, err, savepoint.ErrCorrupt)

				g.stop()
				time.Sleep(7 * 24 * time.Hour)
				g.restart().rollSlowly(1)
				require.Contains(t, g.verifyNext(), corrupt)
			})
		})
	}
}

func TestUpkeep_MigrationThatFailsOnAnOldStateIsReported(t *testing.T) {
	withAgedGame(t, 70, func(g *agedGame) {
		t := g.t
		rep, err := g.restart(verifyMajor, failingOnThreeRolls).Migrate(t.Context(), savepoint.MigrateOptions{DryRun: true})
		require.NoError(t, err)
		require.ErrorContains(t, errors.Join(rep.Failed...), "three rolls")

		g.migrate(savepoint.MigrateOptions{})
		require.Contains(t, g.restart(verifyMajor, failingOnThreeRolls).verifyNext(), "three rolls")

		_, err = g.restart(verifyMajor).At(t.Context(), "g", savepoint.AtSeq(5))
		require.NoError(t, err, "a corrected migration reads the state")
	})
}
