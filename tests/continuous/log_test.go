//go:build slow

package continuous_test

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
)

func neverAnswer(ctx context.Context, _, _ string) error { return fakestore.Hang(ctx) }

// shipping is a database that is backed up to a simulated bucket.
type shipping struct {
	games
	*fakestore.Bucket
	warnings *syncBuffer
}

// simulateLog runs a test on a fake clock, starting when the first full copy has been stored.
func simulateLog(t *testing.T, latency time.Duration, o backup.Options, test func(*testing.T, shipping)) {
	synctest.Test(t, func(t *testing.T) {
		s := shipping{Bucket: &fakestore.Bucket{Latency: latency}, warnings: &syncBuffer{}}
		o.Target, o.Delay = s.Bucket, cmp.Or(o.Delay, fakestore.DefaultDelay)
		logger := slog.New(slog.NewTextHandler(s.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
		s.games = openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: o, Logger: logger, NoVerify: true})
		time.Sleep(time.Second + 50*latency)
		require.EqualValues(t, 1, s.copies())
		test(t, s)
	})
}

// playFor makes moves at regular intervals, and returns the longest time that a change has waited.
func (s shipping) playFor(t *testing.T, d, interval time.Duration) (behind time.Duration) {
	for range d / interval {
		s.play(t, 1)
		time.Sleep(interval)
		behind = max(behind, s.db.Stats().Continuous.Behind)
	}
	return behind
}

// joinedParts counts the segments that are still in the bucket although a joined one covers them.
func (s shipping) joinedParts(t *testing.T) (n int) {
	var reach uint64
	for _, name := range s.Names("/log/") {
		var first, last uint64
		_, err := fmt.Sscanf(filepath.Base(name), "%d-%d", &first, &last)
		require.NoError(t, err)
		if first <= reach {
			n++
		}
		reach = max(reach, last)
	}
	return n
}

func TestLog_OnePutPerInterval(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{fakestore.DefaultDelay, 10 * time.Second} {
		for _, latency := range []time.Duration{30 * time.Millisecond, 500 * time.Millisecond, 2 * time.Second} {
			if long.Quick() && (delay != fakestore.DefaultDelay || latency != 500*time.Millisecond) {
				continue
			}
			simulateLog(t, latency, backup.Options{Delay: delay}, func(t *testing.T, s shipping) {
				var behind time.Duration
				used := s.During(func() { behind = s.playFor(t, 20*delay, delay/32) })
				assert.LessOrEqual(t, used.Put, 21, "delay %v, latency %v", delay, latency)
				assert.LessOrEqual(t, behind, max(delay, latency)+latency, "delay %v, latency %v", delay, latency)
			})
		}
	}
}

func TestLog_LongDelay(t *testing.T) {
	t.Parallel()
	simulateLog(t, 30*time.Millisecond, backup.Options{Delay: 30 * time.Second, Memory: 32 << 10}, func(t *testing.T, s shipping) {
		s.playFor(t, 20*time.Second, 50*time.Millisecond)
		assert.Zero(t, s.db.Stats().Continuous.Dropped)
		for range 20 {
			s.playFor(t, 7*time.Second, 7*time.Second)
			require.Equal(t, report.Good, s.db.Health().Status, "%v", s.db.Health())
		}
		s.play(t, 1)
		want, began := s.contents(t), time.Now()
		require.NoError(t, s.db.Close())
		assert.Less(t, time.Since(began), time.Second)
		restored, _ := restore(t, s.Bucket, backup.Moment{})
		assert.Equal(t, want, contents(t, restored))
	})
}

func TestLog_FullCopyDoesNotWaitForDelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := backup.Options{Target: &fakestore.Bucket{Latency: 30 * time.Millisecond}, Delay: 30 * time.Second}
		s := shipping{games: openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: o, Logger: slog.New(slog.DiscardHandler)})}
		s.playFor(t, 2*time.Second, 20*time.Millisecond)
		assert.EqualValues(t, 1, s.copies())
	})
}

func TestLog_Outage(t *testing.T) {
	t.Parallel()
	simulateLog(t, 30*time.Millisecond, backup.Options{Every: 24 * time.Hour}, func(t *testing.T, s shipping) {
		for _, outage := range []time.Duration{5 * time.Second, 75 * time.Second, 10 * time.Minute, 40 * time.Minute} {
			for _, hook := range []fakestore.Hook{fakestore.Refuse("", fakestore.ErrTransient), neverAnswer} {
				s.SetHook(hook)
				s.playFor(t, outage, outage/20)
				s.SetHook(nil)
				used := s.During(func() { time.Sleep(7 * time.Second) })
				now := s.db.Stats().Continuous
				require.Zero(t, now.Waiting, "after %v", outage)
				assert.Empty(t, now.Error)
				assert.LessOrEqual(t, used.LogPut, 2)
			}
		}
		s.requireRestored(t, s.Bucket)
	})
}

func TestLog_LeaseLost(t *testing.T) {
	t.Parallel()
	simulateLog(t, 30*time.Millisecond, backup.Options{}, func(t *testing.T, s shipping) {
		s.SetHook(fakestore.Refuse("PUT", engine.ErrLost))
		s.playFor(t, time.Second, time.Second)
		assert.Zero(t, s.During(func() { s.playFor(t, 2*time.Minute, 10*time.Second) }))
		assert.Contains(t, s.db.Stats().Continuous.Error, engine.ErrLost.Error())
		assert.Empty(t, s.warnings.String())
		assert.ErrorIs(t, s.db.Close(), backup.ErrBehind)
	})
}

// batchTime is about how long it takes until there are enough segments to join.
var batchTime = 65 * fakestore.DefaultDelay

func TestJoin_SlowStore(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	t.Parallel()
	simulateLog(t, 200*time.Millisecond, backup.Options{}, func(t *testing.T, s shipping) {
		var behind time.Duration
		used := s.During(func() {
			behind = s.playFor(t, 3*batchTime, 330*time.Millisecond)
			time.Sleep(10 * time.Second)
		})
		assert.Less(t, behind, time.Second)
		assert.Less(t, len(s.Names("/log/")), 15)
		assert.Less(t, used.Get, 64, "segments are joined from memory")
		s.requireRestored(t, s.Bucket)
	})
}

// TestJoin_Resumes lets deletes fail for longer than the batches stay in memory.
func TestJoin_Resumes(t *testing.T) {
	t.Parallel()
	onlyDeletes := func(hook fakestore.Hook, except string) fakestore.Hook {
		return func(ctx context.Context, method, name string) error {
			if method != "DELETE" || strings.HasSuffix(name, except) {
				return nil
			}
			return hook(ctx, method, name)
		}
	}
	refuse := fakestore.Refuse("", fs.ErrPermission)
	for name, test := range map[string]struct {
		hook            fakestore.Hook
		joins, warnings int
	}{
		"no permission":  {onlyDeletes(refuse, "none"), 0, 1},
		"locked objects": {onlyDeletes(refuse, "probe"), 1, 1},
		"errors":         {onlyDeletes(fakestore.Refuse("", fakestore.ErrTransient), "probe"), 1, 0},
		"no answer":      {onlyDeletes(neverAnswer, "probe"), 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "errors")
			simulateLog(t, 30*time.Millisecond, backup.Options{}, func(t *testing.T, s shipping) {
				s.SetHook(test.hook)
				assert.Less(t, s.playFor(t, 4*batchTime, 700*time.Millisecond), time.Second)
				assert.InDelta(t, 64*test.joins, s.joinedParts(t), 1, "the first one may have been pruned")
				assert.Equal(t, test.warnings, strings.Count(s.warnings.String(), "allow it to delete"))
				assert.Equal(t, report.Good, s.db.Health().Status, "%v", s.db.Health())

				s.SetHook(nil)
				s.playFor(t, batchTime, 700*time.Millisecond)
				time.Sleep(time.Minute)
				assert.Less(t, len(s.Names("/log/")), 20)
				assert.Zero(t, s.joinedParts(t))
				s.requireRestored(t, s.Bucket)
			})
		})
	}
}

// TestJoin_KeepsExpiredChangesOut checks that changes which have been pruned are not uploaded
// again.
func TestJoin_KeepsExpiredChangesOut(t *testing.T) {
	t.Parallel()
	simulateLog(t, 0, backup.Options{Delay: 10 * time.Second, Every: 24 * time.Hour}, func(t *testing.T, s shipping) {
		s.playFor(t, 5*time.Minute, 10*time.Second)
		time.Sleep(time.Minute)
		for _, name := range s.Names("/log/") { // As a prune would.
			require.NoError(t, s.Bucket.Delete(t.Context(), name))
		}
		time.Sleep(time.Hour)
		s.playFor(t, time.Minute, 10*time.Second)
		assert.Empty(t, s.Names("/log/000000000001-"))
	})
}

func TestLog_Idle(t *testing.T) {
	t.Parallel()
	simulateLog(t, 30*time.Millisecond, backup.Options{}, func(t *testing.T, s shipping) {
		s.SetHook(fakestore.Refuse("DELETE", fs.ErrPermission))
		s.playFor(t, batchTime, 700*time.Millisecond)
		time.Sleep(time.Minute)
		used := s.During(func() { time.Sleep(50 * time.Minute) })
		assert.Zero(t, used.Put+used.Delete)
	})
}
