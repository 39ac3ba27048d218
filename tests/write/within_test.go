package write_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/savepointtest"
)

type tickCount struct{ Ticks int }

type tickPassed struct{}

func (tickPassed) Apply(s *tickCount, _ savepoint.Meta) error { s.Ticks++; return nil }

func openTicks(t *testing.T, o *savepoint.Options) *savepoint.Store[tickCount] {
	db, err := savepoint.Open(savepoint.Memory, o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	s, err := savepoint.Register(db, savepoint.Kind[tickCount]{
		Name: "room", Events: savepoint.Events[tickCount]{"tick": tickPassed{}},
	})
	require.NoError(t, err)
	return s
}

func hasResolved(a *savepoint.Ack) bool {
	synctest.Wait()
	select {
	case <-a.Done():
		return true
	default:
		return false
	}
}

func TestWithin_SharesSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTicks(t, nil)
		for i := range 1000 {
			s.Go(t.Context(), fmt.Sprint(i%50), tickPassed{}, savepoint.Within(100*time.Millisecond))
			time.Sleep(time.Millisecond)
		}
		require.NoError(t, s.DB().Flush(t.Context()))
		assert.EqualValues(t, 1000, s.DB().Stats().Steps)
		assert.InDelta(t, 10, s.DB().Stats().Groups, 1)
	})
}

func TestWithin_EarliestDeadlineCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTicks(t, nil)
		first := s.Go(t.Context(), "a", tickPassed{}, savepoint.Within(time.Minute))
		s.Go(t.Context(), "b", tickPassed{}, savepoint.Within(time.Second))
		s.Go(t.Context(), "c", tickPassed{}, savepoint.Within(time.Minute))
		time.Sleep(time.Second - 1)
		assert.False(t, hasResolved(first))
		time.Sleep(1)
		assert.True(t, hasResolved(first))
	})
}

func TestWithin_NobodyElseWaits(t *testing.T) {
	ctx, later := context.Background(), savepoint.Within(time.Minute)
	type store = *savepoint.Store[tickCount]
	for name, call := range map[string]func(store, *savepoint.Ack) error{
		"Err":    func(_ store, a *savepoint.Ack) error { return a.Err() },
		"Flush":  func(s store, _ *savepoint.Ack) error { return s.DB().Flush(ctx) },
		"Close":  func(s store, _ *savepoint.Ack) error { return s.DB().Close() },
		"Go":     func(s store, _ *savepoint.Ack) error { s.Go(ctx, "b", tickPassed{}); return nil },
		"Append": func(s store, _ *savepoint.Ack) error { _, err := s.Append(ctx, "b", tickPassed{}, later); return err },
		"Load":   func(s store, _ *savepoint.Ack) error { _, err := s.Load(ctx, "a"); return err },
		"At":     func(s store, _ *savepoint.Ack) error { _, err := s.At(ctx, "a", savepoint.AtSeq(1)); return err },
		"Purge":  func(s store, _ *savepoint.Ack) error { return s.Purge(ctx, "a") },
		"undo": func(s store, _ *savepoint.Ack) error {
			_, err := s.Update(ctx, "a", func(m *savepoint.Machine[tickCount]) error { return m.RevertTo(savepoint.AtSeq(1)) })
			return err
		},
		"a filling queue": func(s store, _ *savepoint.Ack) error {
			for range 100 {
				s.Go(ctx, "b", tickPassed{}, later)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := openTicks(t, &savepoint.Options{Queue: 40})
				s.Go(ctx, "a", tickPassed{}, later)
				ack, start := s.Go(ctx, "a", tickPassed{}, later), time.Now()
				require.False(t, hasResolved(ack))
				require.NoError(t, call(s, ack))
				assert.True(t, hasResolved(ack))
				assert.Less(t, time.Since(start), time.Second)
			})
		})
	}
}

func TestWithin_OutlastsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := savepointtest.NewFaults(nil)
		s := openTicks(t, &savepoint.Options{Engine: disk, Queue: 10, QueueBytes: 1 << 20})
		disk.Inject(savepointtest.Fault{Commit: 1, Delay: time.Minute})
		accepted := 0
		for !hasResolved(s.Go(t.Context(), "a", tickPassed{}, savepoint.Within(time.Second), savepoint.NoWait())) {
			accepted++
		}
		assert.Greater(t, accepted, 1000)
		assert.InDelta(t, 1<<20, s.DB().Stats().Queue.Bytes, 1000, "QueueBytes still applies")
		require.NoError(t, s.DB().Flush(t.Context()))

		disk.Inject(savepointtest.Fault{Commit: 1, Delay: time.Minute})
		for accepted = 0; !hasResolved(s.Go(t.Context(), "a", tickPassed{}, savepoint.NoWait())); {
			accepted++
		}
		assert.Equal(t, 10, accepted, "other writes have the same limit as before")
		require.NoError(t, s.DB().Flush(t.Context()))
	})
}
