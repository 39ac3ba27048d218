package offsite_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// handOver replaces the server's process, and returns how long writes were unavailable.
func (s *server) handOver() (gap time.Duration, shutdown <-chan error) {
	old := s.db
	released := make(chan struct{})
	finished := make(chan struct{})
	result := make(chan error, 1)
	var stopped time.Time
	go func() {
		defer close(finished)
		result <- old.Shutdown(succession.WithLeaving(context.Background(), succession.Leaving{
			LastCall: func() error { stopped = time.Now(); return nil },
			Released: func() { close(released) },
		}))
	}()
	<-released
	require.NoError(s.t, s.openContext(succession.WithArriving(context.Background(), finished)))
	return time.Since(stopped), result
}

func (b *bucket) copies() int { return strings.Count(strings.Join(b.names(""), " "), "/copies/") }

func TestHandover_KeepsLeaseAndLog(t *testing.T) {
	for _, mode := range []string{"url", "strict", "target"} {
		t.Run(mode, func(t *testing.T) {
			long.Sample(t, mode == "url")
			inStudio(t, func(t *testing.T, s *studio) {
				a := s.server()
				standby := s.server()
				a.opt.Backup.Strict = mode == "strict"
				if mode == "target" {
					a.opt.Backup = backup.Options{Target: a.link}
					a.opt.Retention.ArchiveAfter = time.Hour
				}
				a.start().play("g", 1)
				standby.opt.LockTimeout = time.Hour
				replaced := make(chan error, 1)
				if mode != "target" {
					go func() { replaced <- standby.open() }()
				}
				copies := s.objects.copies()
				logged := a.log.String()
				a.link.fail(func(context.Context, string, string) error {
					s.objects.change(func(objects map[string][]byte) { assert.NotContains(t, string(objects["lease"]), "free") })
					return nil
				})
				for i := range 8 {
					require.NoError(t, a.move("g"))
					gap, shutdown := a.handOver()
					if mode != "strict" {
						assert.Zero(t, gap, "the players wait for no request")
					}
					require.NoError(t, a.move("g"))
					assert.NoError(t, <-shutdown)
					time.Sleep(time.Duration(i%2) * 7 * time.Second) // Half of the servers leave immediately.
				}
				assert.Equal(t, copies, s.objects.copies())
				assert.Equal(t, logged, a.log.String())
				assert.Empty(t, replaced)
				a.crash()
				if mode == "target" {
					replaced <- standby.open()
				}
				require.NoError(t, <-replaced)
				assert.Equal(t, 17, standby.seq("g"))
			})
		})
	}
}

func TestHandover_DuringOutage(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.link.fail(hanging)
		require.NoError(t, a.move("g"))
		gap, shutdown := a.handOver()
		assert.Zero(t, gap)
		a.play("g", 1)
		assert.ErrorIs(t, <-shutdown, backup.ErrBehind)
		a.link.fail(nil)
		time.Sleep(time.Minute)
		a.crash()
		assert.Equal(t, 3, s.server().start().seq("g"))
	})
}

// The lease is transferred in the background. That is not an outage, and calls that need the lease
// wait for it.
func TestHandover_WhileTheLeasePasses(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1).play("purged", 1)
		a.link.fail(func(context.Context, string, string) error { time.Sleep(300 * time.Millisecond); return nil })
		require.NoError(t, a.move("g"))
		_, shutdown := a.handOver()
		assert.Empty(t, a.lease())
		assert.NotContains(t, fmt.Sprint(a.db.Health().Reasons), "backup_lease")
		assert.NoError(t, a.games.Purge(t.Context(), "purged"))
		assert.Equal(t, "held", a.lease())
		assert.NoError(t, <-shutdown)

		a.link.fail(hanging)
		_, shutdown = a.handOver()
		time.Sleep(11 * time.Second)
		assert.Equal(t, "uncertain", a.lease())
		<-shutdown
	})
}

// Without a journal each start needs a full copy, which a server that leaves early has not made
// yet.
func TestHandover_LeavesTheFullCopyToTheSuccessor(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		a.opt.Journal = -1
		a.start().play("g", 1)
		a.link.fail(func(context.Context, string, string) error { time.Sleep(50 * time.Millisecond); return nil })
		for range 3 {
			_, shutdown := a.handOver()
			require.NoError(t, a.move("g"))
			assert.NoError(t, <-shutdown)
		}
		time.Sleep(time.Minute)
		a.crash()
		assert.Equal(t, 4, s.server().start().seq("g"))
	})
}

func TestHandover_CalledOff(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start()
		gone := errors.New("the successor has died")
		assert.ErrorIs(t, a.db.Shutdown(succession.WithLeaving(t.Context(), succession.Leaving{LastCall: func() error { return gone }})), gone)
		a.play("g", 1).stop()
		assert.Equal(t, 1, s.server().start().seq("g"))
	})
}

func TestOpenContext_StopsWaitingForTheLock(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start()
		t.Setenv("LOCK_TIMEOUT_SECONDS", "20")
		o, err := savepoint.FromEnv(nil)
		require.NoError(t, err)
		for limit, want := range map[time.Duration]float64{5 * time.Second: 5, time.Hour: 20} {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			assert.InDelta(t, want, took(func() { _, err = savepoint.OpenContext(ctx, a.path, o) }).Seconds(), 0.5)
			assert.ErrorIs(t, err, savepoint.ErrLocked)
			assert.Equal(t, want == 5, errors.Is(err, context.DeadlineExceeded))
			cancel()
		}
	})
}
