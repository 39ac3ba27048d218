//go:build slow

package write_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// rings returns after how many seconds the alarm of each machine rang, -1 if it did not. None may
// ring twice.
func rings(t *testing.T, s *savepoint.Store[alarm], start time.Time) map[string]int {
	t.Helper()
	got := map[string]int{}
	for h, err := range s.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		got[h.ID] = -1
		for r, err := range s.Events(t.Context(), h.ID, savepoint.EventRange{InFile: true}) {
			require.NoError(t, err)
			if r.Name == "rang" {
				assert.Equal(t, -1, got[h.ID], "%s rang twice", h.ID)
				got[h.ID] = int(r.Time.Sub(start) / time.Second)
			}
		}
	}
	return got
}

// TestStore_RunTimers_Away makes the store unreachable when the timers start, and again when 500 of
// them are due. They must wait for it without flooding it with retries.
func TestStore_RunTimers_Away(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		var away atomic.Bool
		var asked atomic.Int64 // calls made while the store was unreachable
		store := memory.New()
		d := faulty.Wrap(store, faulty.Fault{Before: func(c faulty.Call) error {
			if !away.Load() || !slices.Contains([]string{"Commit", "Load", "Scan"}, c.Method) {
				return nil
			}
			asked.Add(1)
			return fmt.Errorf("%w: %w", engine.ErrUnavailable, engine.ErrNothingStored)
		}})
		start := time.Now()
		fill := func(at int, ids ...string) {
			db, err := savepoint.Open("away", &savepoint.Options{Engine: store.Share()})
			require.NoError(t, err)
			for _, id := range ids {
				_, err := alarms(t, db, nil).Append(ctx, id, alarmSet{start.Add(time.Duration(at) * time.Second)})
				require.NoError(t, err)
			}
			require.NoError(t, db.Close())
		}
		ids := make([]string, 500)
		for i := range ids {
			ids[i] = fmt.Sprint("m", i)
		}
		fill(20, ids...)
		fill(5, "early")
		db, err := savepoint.Open("away", &savepoint.Options{Engine: d, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		s := alarms(t, db, nil)
		synctest.Wait()
		away.Store(true)
		ran := make(chan error, 1)
		go func() { ran <- s.RunTimers(ctx) }()
		time.Sleep(10*time.Second + time.Millisecond)
		away.Store(false)
		time.Sleep(5 * time.Second)
		away.Store(true)
		asked.Store(0)
		time.Sleep(15 * time.Second)
		assert.Less(t, asked.Load(), int64(64*12), "while it was away")
		assert.Positive(t, asked.Load())
		away.Store(false)
		time.Sleep(5 * time.Second)
		got := rings(t, s, start)
		assert.InDelta(t, 10, got["early"], 1)
		for _, id := range ids {
			require.InDelta(t, 31, got[id], 1, id)
		}
		require.NoError(t, db.Close())
		assert.ErrorIs(t, <-ran, savepoint.ErrClosed)
	})
}

// TestStore_RunTimers_TakenOver checks that when another process takes over a store, the timers
// stop in the first process and continue in the second.
func TestStore_RunTimers_TakenOver(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		mine, start := memory.New().Own(), time.Now()
		run := func(e engine.Engine) (*savepoint.DB, *savepoint.Store[alarm], chan error) {
			db, err := savepoint.Open("owned", &savepoint.Options{Engine: e, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			s, ran := alarms(t, db, nil), make(chan error, 1)
			go func() { ran <- s.RunTimers(ctx) }()
			return db, s, ran
		}
		first, s, ended := run(mine)
		for i, id := range []string{"first", "next"} {
			_, err := s.Append(ctx, id, alarmSet{start.Add(time.Duration(5+10*i) * time.Second)})
			require.NoError(t, err)
		}
		time.Sleep(10 * time.Second)
		second, s, ran := run(mine.TakeOver())
		assert.ErrorIs(t, <-ended, savepoint.ErrStopped)
		time.Sleep(10 * time.Second)
		assert.Equal(t, map[string]int{"first": 5, "next": 15}, rings(t, s, start))
		require.NoError(t, first.Close())
		require.NoError(t, second.Close())
		<-ran
	})
}

// TestStore_RunTimers_Shared runs the timers of one store in two processes while a third one
// writes. Each timer must fire once.
func TestStore_RunTimers_Shared(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		t.Run(strategy.String(), func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				e, start := memory.New(), time.Now()
				var all [3]*savepoint.Store[alarm]
				var dbs [3]*savepoint.DB
				for i := range all {
					db, err := savepoint.Open("shared", &savepoint.Options{Engine: e.Share(), Shared: true, Strategy: strategy})
					require.NoError(t, err)
					dbs[i], all[i] = db, alarms(t, db, nil)
				}
				running, cancel := context.WithCancel(ctx)
				var ran sync.WaitGroup
				for _, s := range all[:2] {
					ran.Go(func() { assert.ErrorIs(t, s.RunTimers(running), context.Canceled) })
				}
				time.Sleep(time.Second)
				for i := range 50 {
					_, err := all[2].Append(ctx, fmt.Sprint(i), alarmSet{start.Add(90 * time.Second)})
					require.NoError(t, err)
				}
				time.Sleep(2 * time.Minute)
				for i := range 50 {
					st, err := all[2].Load(ctx, fmt.Sprint(i))
					require.NoError(t, err)
					require.Equal(t, 1, st.Value.Rang, i)
					require.WithinDuration(t, start.Add(90*time.Second), st.Updated, 3*time.Second)
				}
				cancel()
				ran.Wait()
				for _, db := range dbs {
					require.NoError(t, db.Close())
				}
			})
		})
	}
}

// TestStore_RunTimers_Cache starts the timers of 300 machines with a cache of ten. The ten that
// players are using must stay cached.
func TestStore_RunTimers_Cache(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Cache: savepoint.CacheOptions{Machines: 10}, NoVerify: true})
		require.NoError(t, err)
		s, start := alarms(t, db, nil), time.Now()
		for i := range 300 {
			_, err := s.Append(ctx, fmt.Sprint(i), alarmSet{start.Add(time.Duration(1+i%2) * time.Hour / 2)})
			require.NoError(t, err)
		}
		synctest.Wait()
		before := db.Stats().Cache
		running, cancel := context.WithCancel(ctx)
		ran := make(chan error, 1)
		go func() { ran <- s.RunTimers(running) }()
		time.Sleep(time.Minute)
		after := db.Stats().Cache
		assert.Equal(t, before.Evicted, after.Evicted)
		assert.Equal(t, before.Misses, after.Misses)
		time.Sleep(40 * time.Minute)
		rang := 0
		for _, at := range rings(t, s, start) {
			if at >= 0 {
				require.Equal(t, 1800, at)
				rang++
			}
		}
		assert.Equal(t, 150, rang)
		cancel()
		assert.ErrorIs(t, <-ran, context.Canceled)
		require.NoError(t, db.Close())
	})
}

// clockwork is a state whose timer each test defines.
type clockwork struct{ Ticks int }

type ticked struct{ Who int }

func (e ticked) Apply(c *clockwork, _ savepoint.Meta) error {
	if e.Who < 0 {
		return errors.New("no")
	}
	c.Ticks++
	return nil
}

// TestStore_RunTimers_Wrong uses Timer functions with typical mistakes, and some that only look
// wrong. None may fill the disk or the log, and each mistake is reported with its kind, machine and
// function.
func TestStore_RunTimers_Wrong(t *testing.T) {
	type timer = func(*savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork])
	for name, c := range map[string]struct {
		timer timer
		ticks int // within 50 minutes
		log   string
	}{
		"no time": {func(s *savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork]) {
			return s.Updated, ticked{}
		}, 5, "would still be due after 100000 more events"},
		"nanoseconds": {func(s *savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork]) {
			return s.Updated.Add(30), ticked{}
		}, 64 * 6, "would still be due"},
		"a clock": {func(*savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork]) {
			return time.Now().Add(time.Minute), ticked{}
		}, 0, "Timer returned a different time for the same state"},
		"never later": {func(s *savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork]) {
			return s.Created, ticked{}
		}, 0, "would still be due after 100000 more events"},
		"refused": {func(s *savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork]) {
			return s.Created, ticked{-1}
		}, 0, "no"},
		"far away": {func(s *savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork]) {
			return time.Date(300000, 1, 1, 0, 0, 0, 1, time.UTC), ticked{}
		}, 0, ""},
		"long ago": {func(s *savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork]) {
			return time.Date(-300000+s.Value.Ticks*300000, 1, 1, 0, 0, 0, 1, time.UTC), ticked{}
		}, 2, ""}, // in the years -300000 and 0
		"together": {func(s *savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork]) {
			if s.Value.Ticks == 5 {
				return time.Time{}, nil
			}
			return s.Created.Add(time.Minute), ticked{s.Value.Ticks} // five players have the same time
		}, 5, ""},
		"missed": {func(s *savepoint.State[clockwork]) (time.Time, savepoint.Event[clockwork]) {
			return s.Created.Add(time.Duration(s.Value.Ticks-5000) * time.Second), ticked{}
		}, 5000 + 3000, ""},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "no time" || name == "long ago" || name == "together" || long.Race())
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				var log bytes.Buffer
				db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), NoVerify: true})
				require.NoError(t, err)
				s, err := savepoint.Register(db, savepoint.Kind[clockwork]{Name: "clockwork", Events: savepoint.Events[clockwork]{"ticked": ticked{}}, Unrecorded: true, Timer: c.timer})
				require.NoError(t, err)
				running, cancel := context.WithCancel(ctx)
				ran := make(chan error, 1)
				go func() { ran <- s.RunTimers(running) }()
				_, err = s.Append(ctx, "the-one", ticked{})
				require.NoError(t, err)
				time.Sleep(50*time.Minute - time.Second)
				st, err := s.Load(ctx, "the-one")
				require.NoError(t, err)
				assert.InDelta(t, c.ticks, st.Value.Ticks-1, 3)
				cancel()
				assert.ErrorIs(t, <-ran, context.Canceled)
				require.NoError(t, db.Close())
				assert.Less(t, log.Len(), 100<<10)
				if c.log == "" {
					assert.NotContains(t, log.String(), "imer")
					return
				}
				for _, want := range []string{c.log, "kind=clockwork", "id=the-one", "imer"} {
					assert.Contains(t, log.String(), want)
				}
			})
		})
	}
}

// TestStore_RunTimers_Many has the timer events of 2,000 machines rejected. The log shows some of
// them and the number of others.
func TestStore_RunTimers_Many(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		var log bytes.Buffer
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), NoVerify: true})
		require.NoError(t, err)
		s := alarms(t, db, func(s *savepoint.State[alarm]) (time.Time, savepoint.Event[alarm]) { return s.Value.At, nil })
		for i := range 2000 {
			s.Go(ctx, fmt.Sprint(i), alarmSet{time.Now()})
		}
		running, cancel := context.WithCancel(ctx)
		ran := make(chan error, 1)
		go func() { ran <- s.RunTimers(running) }()
		time.Sleep(90 * time.Second)
		cancel()
		<-ran
		require.NoError(t, db.Close())
		assert.InDelta(t, 20, strings.Count(log.String(), "but no event"), 10)
		assert.Regexp(t, `not_logged=\d{4}`, log.String())
	})
}

// TestStore_RunTimers_Goexit has Timer exit the goroutine of a write, as a failed assertion would.
// The write must be complete or absent.
func TestStore_RunTimers_Goexit(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{NoVerify: true, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		var exits atomic.Bool
		s := alarms(t, db, func(s *savepoint.State[alarm]) (time.Time, savepoint.Event[alarm]) {
			if exits.Load() {
				runtime.Goexit()
			}
			return s.Value.At, rang{}
		})
		running, cancel := context.WithCancel(ctx)
		ran := make(chan error, 1)
		go func() { ran <- s.RunTimers(running) }()
		synctest.Wait()
		set := func() {
			done := make(chan struct{})
			go func() {
				defer close(done)
				_, err := s.Append(ctx, "a", alarmSet{time.Now().Add(time.Minute)})
				assert.NoError(t, err)
			}()
			<-done
		}
		set()
		exits.Store(true)
		set()
		time.Sleep(61 * time.Second) // the same happens in the timers' goroutine
		exits.Store(false)
		st, err := s.Load(ctx, "a")
		require.NoError(t, err)
		h, err := s.Append(ctx, "a", alarmSet{time.Now().Add(time.Minute)})
		require.NoError(t, err)
		assert.Equal(t, st.Seq+1, h.Seq)
		time.Sleep(2 * time.Minute)
		st, err = s.Load(ctx, "a")
		require.NoError(t, err)
		assert.Equal(t, 1, st.Value.Rang)
		cancel()
		<-ran
		require.NoError(t, db.Close())
	})
}

// TestStore_RunTimers_AnyState starts the timers of machines in every condition that a machine can
// be in.
func TestStore_RunTimers_AnyState(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f, start := faulty.New(), time.Now()
		allowClose := f.Inject(faulty.KeepOpen())
		shelf := dbtest.NewShelf()
		open := func(v savepoint.Version) (*savepoint.DB, *savepoint.Store[alarm]) {
			db, err := savepoint.Open("faulty", &savepoint.Options{Engine: f, Archive: shelf, NoVerify: true, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			k := alarmKind
			k.Version = v
			s, err := savepoint.Register(db, k)
			require.NoError(t, err)
			return db, s
		}
		db, s := open(savepoint.V(1, 0, 0))
		set := func(id string, seconds ...int) {
			for _, n := range seconds {
				_, err := s.Append(ctx, id, alarmSet{start.Add(time.Duration(n) * time.Second)})
				require.NoError(t, err)
			}
		}
		for _, id := range []string{"older", "deleted", "again", "purged", "broken", "compacted", "unarchived", "recovered"} {
			set(id, 10, 20)
		}
		for _, id := range []string{"deleted", "again"} {
			_, err := s.Delete(ctx, id)
			require.NoError(t, err)
		}
		set("again", 30)
		require.NoError(t, s.Purge(ctx, "purged"))
		for _, id := range []string{"compacted", "unarchived"} {
			_, err := s.Compact(ctx, id, savepoint.AtSeq(1))
			require.NoError(t, err)
		}
		_, err := s.Unarchive(ctx, "unarchived")
		require.NoError(t, err)
		_, err = s.Recover(ctx, "recovered", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
		require.NoError(t, err)
		require.NoError(t, db.Close())

		heal := f.Inject(faulty.ChangeItems(func(machine string, it *engine.Item) bool { return strings.HasSuffix(machine, "broken") }))
		db, s = open(savepoint.V(1, 1, 0))
		ran := make(chan error, 1)
		go func() { ran <- s.RunTimers(ctx) }()
		time.Sleep(25 * time.Second)
		_, err = s.Load(ctx, "broken")
		require.ErrorIs(t, err, savepoint.ErrQuarantined)
		heal()
		_, err = s.Recover(ctx, "broken", savepoint.RecoverOptions{})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]int{"older": 20, "again": 30, "broken": 25, "compacted": 20, "unarchived": 20, "recovered": 10}, rings(t, s, start))
		allowClose()
		require.NoError(t, db.Close())
		<-ran
	})
}
