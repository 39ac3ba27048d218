//go:build slow

package recorded_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// failingOnThreeRolls makes the migration of verifyMajor fail on one early state.
func failingOnThreeRolls(r *release) {
	r.kind.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
		if rolls, _ := d["Rolls"].([]any); len(rolls) == 3 {
			return nil, errors.New("three rolls")
		}
		return d, nil
	}
}

func TestUpkeep_ChangedRuleOfUnrecordedMovesIsReportedAfterAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &agedGame{studio: newStudio(t), engine: faulty.NewMemory(faulty.KeepOpen())}
		g.restart(unrecorded).join()
		g.rollSlowly(30)
		require.Empty(t, g.restart().verifyNext())

		g.restart(withRule(times(5)))
		log := g.verifyNext()
		rep, err := g.Verify(t.Context(), "g")
		require.NoError(t, err)
		require.NotEmpty(t, rep.Divergences)
		require.Contains(t, log, "differs from what is stored")
	})
}

func TestUpkeep_MigrationThatFailsOnAnOldStateIsReportedAtItsDeploy(t *testing.T) {
	withAgedGame(t, 70, func(g *agedGame) {
		t := g.t
		rep, err := g.restart(verifyMajor, failingOnThreeRolls).Migrate(t.Context(), savepoint.MigrateOptions{})
		require.NoError(t, err)
		_, err = g.At(t.Context(), "g", savepoint.AtSeq(5))
		require.ErrorContains(t, err, "three rolls")
		if len(rep.Failed) == 0 {
			require.Contains(t, g.verifyNext(), "three rolls")
		}
	})
}

func TestUpkeep_HourlyVerificationWithFewSnapshots(t *testing.T) {
	var read []int64
	for _, moves := range []int{1070, 2130} {
		withAgedGame(t, moves, func(g *agedGame) {
			t := g.t
			g.restart(func(r *release) { r.kind.Snapshot.Keep = 2 }).rollSlowly(60)
			g.read.Store(0)
			require.Empty(t, g.verifyNext())
			read = append(read, g.read.Load())
		})
	}
	require.Equal(t, read[0], read[1])
}

func TestUpkeep_SweepIsRepeatedAfterAFailedRead(t *testing.T) {
	withAgedGame(t, 70, func(g *agedGame) {
		t := g.t
		g.stop()
		time.Sleep(7 * 24 * time.Hour)
		failing := true
		g.engine.Inject(verifyMisfit(engine.PartEvent, 6, false))
		g.restart().engine.Inject(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
			if failing && c.Want.Events {
				return engine.Head{}, engine.ErrUnavailable
			}
			return c.Run()
		}})
		_ = bridge.Of(g.DB()).VerifyNext(g.t.Context())
		failing = false
		require.Contains(t, g.restart().verifyNext(), "stored history is corrupt")
	})
}

func TestUpkeep_SweepWithAClockThatStartsOverAtEachBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &agedGame{studio: newStudio(t), engine: faulty.NewMemory(faulty.KeepOpen())}
		boot := func() {
			began := time.Now()
			g.restart(func(r *release) {
				r.options.Now = func() time.Time { return time.Unix(1e9, 0).Add(time.Since(began)) }
			})
		}
		boot()
		g.join()
		g.rollSlowly(68)
		g.verifyNext()
		g.engine.Inject(verifyMisfit(engine.PartEvent, 6, false))
		for range 30 {
			boot()
			g.rollSlowly(1)
			g.verifyNext()
			g.stop()
			time.Sleep(24 * time.Hour)
		}
		require.Contains(t, g.log.String(), "stored history is corrupt")
	})
}
