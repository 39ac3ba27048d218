//go:build slow

package write_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
	"github.com/liap-tui/savepoint/view"
)

// stall sends a write that is stored after one and a half timeouts.
func stall(ctx context.Context, s tallies, e *faulty.Memory) *savepoint.Ack {
	e.Inject(faulty.NextCommit(func(c faulty.Commit) error {
		time.Sleep(engineTimeout * 3 / 2)
		return c.Run()
	}))
	defer synctest.Wait()
	return s.Go(ctx, "stalled", tally.Added{N: 1})
}

func TestTimeout_OutcomeOfWriteInFlight(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s, e, _ := openImpatient(t)
		brief, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		var doubt *savepoint.InDoubtError
		require.ErrorAs(t, errOf(stall(ctx, s, e).Wait(brief)), &doubt)
		assert.ErrorIs(t, errOf(s.DB().Outcome(ctx, doubt.Token)), savepoint.ErrUnavailable)
		stored, err := s.DB().Outcome(ctx, doubt.Token)
		require.NoError(t, err)
		assert.True(t, stored)
	})
}

// TestTimeout_WithdrawnWrite checks that a write that timed out in the queue affects no later call.
func TestTimeout_WithdrawnWrite(t *testing.T) {
	t.Run("retry", func(t *testing.T) {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			s, e, _ := openImpatient(t)
			stall(ctx, s, e)
			move := func() error { return errOf(s.Append(ctx, "g", tally.Added{N: 1}, savepoint.IfSeq(1))) }
			require.ErrorIs(t, move(), savepoint.ErrUnavailable)
			assert.NoError(t, move())
		})
	})
	t.Run("keep", func(t *testing.T) {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			s, e, _ := openImpatient(t)
			rooms, err := keep.Register(s.DB(), keep.Kind[keptRoom]{Name: "room"})
			require.NoError(t, err)
			room := &keptRoom{1}
			require.NoError(t, errOf(rooms.Save(ctx, "r", room)))
			stall(ctx, s, e)
			room.Moves++
			require.ErrorIs(t, errOf(rooms.Save(ctx, "r", room)), savepoint.ErrUnavailable)
			head, err := rooms.Save(ctx, "r", room)
			require.NoError(t, err)
			assert.EqualValues(t, 2, head.Seq)
		})
	})
	t.Run("Flush", func(t *testing.T) {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			s, e, _ := openImpatient(t)
			stall(ctx, s, e)
			require.ErrorIs(t, errOf(s.Append(ctx, "g", tally.Added{N: 1})), savepoint.ErrUnavailable)
			time.Sleep(engineTimeout)
			assert.NoError(t, s.DB().Flush(ctx))
			assert.NoError(t, s.DB().Close())
		})
	})
}

func TestTimeout_WatchContinues(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s, e, _ := openImpatient(t)
		time.AfterFunc(4*engineTimeout, e.Inject(faulty.Fault{Load: func(faulty.Load) (engine.Head, error) {
			time.Sleep(engineTimeout)
			return engine.Head{}, engine.ErrUnavailable
		}}))
		for rec, err := range s.Watch(ctx, "g", 0) {
			require.NoError(t, err)
			assert.EqualValues(t, 1, rec.Seq)
			break
		}
	})
}

// impatientShare is a shared engine with a timeout.
type impatientShare struct{ engine.Engine }

// Timeout implements engine.Server.
func (impatientShare) Timeout() time.Duration { return engineTimeout }

// Witnessed implements engine.Server. The tests that use it save no feed positions.
func (impatientShare) Witnessed() engine.History { return engine.History{} }

// TestTimeout_OutdatedView checks that a view does not mistake a newer release for an outage.
func TestTimeout_OutdatedView(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		e := memory.New()
		_, old := tally.OpenOn(t, impatientShare{e.Share()}, savepoint.Options{Shared: true, NoVerify: true})
		tally.Add(t, deploy(t, e, nextVersion()), "g", 1)
		ctx, cancel := context.WithTimeout(ctx, engineTimeout)
		defer cancel()
		for _, err := range view.New(old, func(s *tally.State, _ string) int64 { return s.Sum }).Watch(ctx, "g", "") {
			assert.ErrorIs(t, err, savepoint.ErrNewer)
			break
		}
		assert.NoError(t, ctx.Err())
	})
}
