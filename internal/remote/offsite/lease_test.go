package offsite_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/keystore"
)

func TestLease_RefusesSecondServer(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a, b := s.server().start().play("g", 1), s.server()
		assert.Less(t, took(func() { assert.ErrorIs(t, b.open(), savepoint.ErrLocked) }), 13*time.Second)
		assert.Empty(t, b.files())
		time.Sleep(time.Minute)
		assert.Equal(t, "held", a.play("g", 1).lease())
	})
}

func TestLease_ServersStartedTogether(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		for round := 1; round <= 3; round++ { // no lease, an expired one, and a released one
			var starts sync.WaitGroup
			running := make(chan *server, 6)
			for range cap(running) {
				v := s.server()
				starts.Go(func() {
					if err := v.open(); err == nil {
						running <- v
					} else if assert.ErrorIs(t, err, savepoint.ErrLocked) {
						assert.Empty(t, v.files())
					}
				})
			}
			starts.Wait()
			require.Len(t, running, 1)
			v := (<-running).play("g", 1)
			assert.Equal(t, round, v.seq("g"))
			if round == 1 {
				v.crash()
			} else {
				v.stop()
			}
		}
	})
}

func TestLease_AfterCrash(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.crash()
		assert.Less(t, took(func() { a.start() }), time.Second, "the same disk")
		assert.Equal(t, "held", a.play("g", 1).lease())
		a.crash()
		for _, b := range []*server{a.copyDisk(s.server()), s.server()} {
			assert.InDelta(t, 33, took(func() { b.start() }).Seconds(), 3, "another disk")
			assert.Equal(t, 2, b.play("other", 1).seq("g"))
			b.crash()
		}
	})
}

func TestLease_Standby(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a, b := s.server().start().play("g", 1), s.server()
		b.opt.LockTimeout = time.Hour
		opened := make(chan error)
		go func() { opened <- b.open() }()
		time.Sleep(5 * time.Minute)
		a.play("g", 1).stop()
		assert.Less(t, took(func() { require.NoError(t, <-opened) }), 4*time.Second)
		assert.Equal(t, 2, b.seq("g"))

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := s.server()
		c.opt.LockTimeout = time.Hour
		_, err := savepoint.OpenContext(ctx, c.path, &c.opt)
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Empty(t, c.files())
	})
}

func TestLease_IdleHolderOnlyReads(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		time.Sleep(time.Minute)
		puts, gets := s.objects.count("PUT"), s.objects.count("GET")
		time.Sleep(30 * time.Minute)
		assert.Equal(t, puts, s.objects.count("PUT"))
		assert.InDelta(t, 180, s.objects.count("GET")-gets, 10)
		assert.Equal(t, "held", a.lease())
	})
}

func TestLease_ReplacedServerStops(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 3)
		a.link.fail(hanging)
		b := s.server().start().play("g", 1)
		assert.Equal(t, "uncertain", a.lease())
		a.play("g", 5)
		assert.ErrorIs(t, a.games.Purge(t.Context(), "g"), keystore.ErrNoKey, "it must not erase its successor's game")
		before := s.objects.names("")

		a.link.fail(nil)
		time.Sleep(15 * time.Second)
		assert.Equal(t, "lost", a.lease())
		assert.ErrorIs(t, a.move("g"), engine.ErrLost)
		assert.ErrorIs(t, a.db.Close(), backup.ErrBehind)
		assert.Equal(t, before, s.objects.names(""))
		assert.Equal(t, "held", b.lease())
		b.stop()

		a.link.fail(down)
		assert.ErrorIs(t, a.open(), savepoint.ErrUnavailable, "it is no longer the last holder")
		a.link.fail(nil)
		for range 2 {
			assert.ErrorIs(t, a.open(), backup.ErrStale)
		}
		assert.Equal(t, 4, s.server().start().seq("g"))
	})
}

func TestLease_Strict(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		a.opt.Backup.Strict = true
		a.start().play("g", 1).link.fail(down)
		time.Sleep(23 * time.Second)
		assert.ErrorIs(t, a.move("g"), savepoint.ErrUnavailable)
		assert.Equal(t, 1, a.seq("g"))
		a.link.fail(nil)
		time.Sleep(3 * time.Second)
		assert.Equal(t, 2, a.play("g", 1).seq("g"))
		a.stop()

		a.link.fail(down)
		assert.ErrorIs(t, a.open(), savepoint.ErrUnavailable)
	})
}

// A process that is frozen during a commit must not acknowledge it before it knows about its lease.
func TestCommitStrictly_FrozenDuringCommit(t *testing.T) {
	const silence = 3 * time.Minute
	for _, outcome := range []error{nil, engine.ErrLost} {
		inStudio(t, func(t *testing.T, s *studio) {
			join := func(v *server) *offsite.Site {
				v.opt.Backup.Strict = true
				site, err := offsite.New(v.path, v.opt.Backup, 0, v.opt.Logger)
				require.NoError(t, err)
				t.Cleanup(site.Leave)
				require.NoError(t, site.Join(t.Context(), offsite.File{ID: "games"}, nil))
				return site
			}
			a := s.server()
			site := join(a)
			began := time.Now()
			time.AfterFunc(silence, func() { a.link.fail(nil) })
			err := site.CommitStrictly(t.Context(), func() error {
				a.link.fail(down)
				time.Sleep(time.Minute)
				if outcome != nil {
					join(s.server())
				}
				return nil
			})
			assert.ErrorIs(t, err, outcome)
			assert.NotErrorIs(t, err, engine.ErrNothingStored)
			assert.GreaterOrEqual(t, time.Since(began), silence)
		})
	}
}

func TestLease_LostAnswers(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		var writes atomic.Int64
		everyThird := func(_ context.Context, method, name string) error {
			if method == "PUT" && name == "lease" && writes.Add(1)%3 == 1 {
				return errAnswerLost
			}
			return nil
		}
		a := s.server()
		a.link.fail(everyThird)
		a.start()
		for range 3 {
			assert.ErrorIs(t, s.server().open(), savepoint.ErrLocked)
		}
		assert.Equal(t, "held", a.play("g", 1).lease())
	})
}

func TestLease_RemovedObjectIsRecreated(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start()
		s.objects.change(func(objects map[string][]byte) { delete(objects, "lease") })
		time.Sleep(11 * time.Second)
		assert.ErrorIs(t, s.server().open(), savepoint.ErrLocked)
		assert.Equal(t, "held", a.lease())
	})
}

func TestLease_Unreadable(t *testing.T) {
	for content, want := range map[string]error{
		"<html>":                                savepoint.ErrCorrupt,
		`{"object":"savepoint backup lease 1"}`: savepoint.ErrCorrupt,
		`{"object":"savepoint backup lease 2"}`: savepoint.ErrNewer,
	} {
		inStudio(t, func(t *testing.T, s *studio) {
			s.objects.objects["lease"] = []byte(content)
			a := s.server()
			assert.ErrorIs(t, a.open(), want)
			assert.Empty(t, a.files())
		})
	}
}

func TestLease_StoreIgnoresConditions(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		s.objects.unconditional = true
		a := s.server()
		err := a.open()
		assert.ErrorIs(t, err, errors.ErrUnsupported)
		assert.ErrorContains(t, err, "BACKUP_LEASE_SECONDS=off")
		assert.Empty(t, a.files())

		a.opt.Backup.Lease = -1
		assert.Empty(t, a.start().play("g", 2).lease())
		a.stop()
		b := s.server()
		b.opt.Backup.Lease = -1
		assert.Equal(t, 3, b.start().play("g", 1).seq("g"))
		assert.ErrorIs(t, a.open(), backup.ErrStale)
		assert.NotContains(t, strings.Join(s.objects.names(""), " "), "lease")
	})
}

func TestLease_InDirectory(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		url := fileURL(t.TempDir())
		a, b := s.server(), s.server()
		a.opt.Backup.URL, b.opt.Backup.URL = url, url
		a.start().play("g", 2)
		assert.ErrorIs(t, b.open(), savepoint.ErrLocked)
		a.stop()
		assert.Equal(t, 2, b.start().seq("g"))
	})
}
