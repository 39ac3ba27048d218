//go:build slow

package write_test

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestDB_Update_NotAheadOfClockAndRecords runs a callback three times. The third run uses no new
// machine, so nothing requires a time after both the clock and the machines' records.
func TestDB_Update_NotAheadOfClockAndRecords(t *testing.T) {
	t.Run("the clock was set back", func(t *testing.T) {
		clock := dbtest.NewClock()
		s := dbtest.OpenKind(t, savepoint.Memory, ticking(clock), tally.Plain())
		latest := moved(t, s, "idle")
		clock.Turn(-8 * time.Second)
		runs := 0
		require.NoError(t, s.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
			if err := addIn(s, tx, "a"); err != nil {
				return err
			}
			if runs++; runs > 1 {
				return addIn(s, tx, "idle")
			}
			var wg sync.WaitGroup
			wg.Go(func() { moved(t, s, "busy") })
			wg.Wait()
			return addIn(s, tx, "busy")
		}))
		assert.WithinDuration(t, latest, dbtest.Load(t, s, "a").Updated, time.Second)
	})

	t.Run("the clock is right, and all runs ask for the same machines", func(t *testing.T) {
		clock := dbtest.NewClock()
		s := dbtest.OpenKind(t, savepoint.Memory, ticking(clock), tally.Plain())
		play := func(id string) {
			var wg sync.WaitGroup
			wg.Go(func() { moved(t, s, id) })
			wg.Wait()
		}
		var holder sync.WaitGroup
		held, release := make(chan struct{}), make(chan struct{})
		holder.Go(func() {
			dbtest.Must(t)(s.Update(t.Context(), "c", func(*savepoint.Machine[tally.State]) error {
				close(held)
				<-release
				return nil
			}))
		})
		<-held
		runs := 0
		require.NoError(t, s.DB().Update(t.Context(), func(tx *savepoint.Tx) error {
			runs++
			for _, id := range []string{"a", "b", "c", "d"} {
				if (runs == 1 && id == "b") || (runs == 2 && id == "d") {
					clock.Turn(5 * time.Second)
					play(id)
				}
				if err := addIn(s, tx, id); err != nil { // The first run backs off at c.
					close(release)
					return err
				}
			}
			return nil
		}))
		holder.Wait()
		assert.WithinDuration(t, clock.Now(), dbtest.Load(t, s, "a").Updated, time.Second)
		now := dbtest.Succeeds[savepoint.State[tally.State]](t)(s.At(t.Context(), "d", savepoint.AtTime(clock.Now())))
		assert.Equal(t, 2, now.Value.Count, "AtTime of the present finds the transaction")
	})
}

// TestDB_Update_BoundSurvivesImport sets the clock back after a transaction has been imported.
func TestDB_Update_BoundSurvivesImport(t *testing.T) {
	clock, path, k := dbtest.NewClock(), dbtest.NewPath(t), tally.Plain()
	var at time.Time
	dbtest.WithKind(t, path, ticking(clock), k, func(s *tallyStore) { at = trade(t, s, "a", "b") })
	clock.Turn(-5 * time.Second)
	dbtest.WithKind(t, dbtest.Reimport(t, path, k), ticking(clock), k, func(s *tallyStore) {
		assert.Equal(t, at, moved(t, s, "a"))
	})
}

// TestDB_Update_FarBehindARecord checks the warning for a transaction that is earlier than an
// ordinary record of one of its machines.
func TestDB_Update_FarBehindARecord(t *testing.T) {
	clock := dbtest.NewClock()
	var log strings.Builder
	o := savepoint.Options{Now: clock.Now, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	dbtest.WithKind(t, savepoint.Memory, o, tally.Plain(), func(s *tallyStore) {
		moved(t, s, "a")
		clock.Turn(-11 * time.Second)
		assert.Equal(t, clock.Now(), trade(t, s, "a", "b"))
	})
	assert.Contains(t, log.String(), "more than ten seconds behind")
}

// TestDB_Update_ImportOfAnEarlierRecord imports a history, as release 0.8.0 could write it, in which
// the clock went back by a second after a transaction.
func TestDB_Update_ImportOfAnEarlierRecord(t *testing.T) {
	clock, path, k := dbtest.NewClock(), dbtest.NewPath(t), tally.Plain()
	dbtest.WithKind(t, path, savepoint.Options{Now: clock.Now}, k, func(s *tallyStore) {
		trade(t, s, "a", "b")
		clock.Turn(time.Second)
		dbtest.Must(t)(s.Append(t.Context(), "a", &tally.Turned{To: "even"}))
	})
	var lines, out strings.Builder
	require.Zero(t, cli.Run(t.Context(), []string{"export", path}, nil, &lines, &out, cli.Kind(k)), "%s", &out)
	require.Contains(t, lines.String(), "T12:00:01")
	earlier := strings.NewReader(strings.ReplaceAll(lines.String(), "T12:00:01", "T11:59:59"))
	require.Zero(t, cli.Run(t.Context(), []string{"import", dbtest.NewPath(t)}, earlier, &out, &out, cli.Kind(k)), "%s", &out)
	assert.NotContains(t, out.String(), "ten seconds behind")
}
