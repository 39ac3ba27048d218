package offsite_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// These tests check that real servers carry out the decisions of package startup.

// slow delays the requests whose method and name begin with prefix.
func slow(prefix string, d time.Duration) fault {
	return func(_ context.Context, method, name string) error {
		if strings.HasPrefix(method+" "+name, prefix) {
			time.Sleep(d)
		}
		return nil
	}
}

func (b *bucket) remove(prefix string) {
	b.change(func(objects map[string][]byte) {
		maps.DeleteFunc(objects, func(name string, _ []byte) bool { return strings.HasPrefix(name, prefix) })
	})
}

func TestStart_VerifiesAfterTheLastWait(t *testing.T) {
	for _, missing := range []bool{false, true} {
		inStudio(t, func(t *testing.T, s *studio) {
			a, b := s.server().start().play("g", 3), s.server()
			a.stop()
			if missing {
				a = s.server()
			}
			a.opt.LockTimeout = time.Hour
			a.opt.Backup.Strict = true
			overtake := sync.OnceFunc(func() { b.start() })
			a.link.fail(func(_ context.Context, method, name string) error {
				if method == "PUT" && name == "lease" {
					overtake()
				}
				return nil
			})
			opened := make(chan error)
			go func() { opened <- a.open() }()
			time.Sleep(time.Minute)
			b.play("g", 2).stop()
			if err := <-opened; missing {
				require.NoError(t, err)
				assert.Equal(t, 5, a.seq("g"))
			} else {
				assert.ErrorIs(t, err, backup.ErrStale)
			}
		})
	}
}

func TestStart_RejectedServerLeavesTheHolderAlone(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		other := s.server()
		stale := s.server()
		keyless := s.server()
		db, err := savepoint.Open(other.path, nil)
		require.NoError(t, err)
		require.NoError(t, db.Close())
		keys := filepath.Join(t.TempDir(), "keys")
		require.NoError(t, os.WriteFile(keys, []byte("1 "+strings.Repeat("5a07", 16)+"\n"), 0o600))
		a.opt.Encryption = encryption.File(keys)
		stale.opt.Encryption = a.opt.Encryption
		a.start().play("g", 1).stop()
		a.copyDisk(stale).link.fail(nil)
		a.start().play("g", 1).link.fail(down)
		assert.ErrorIs(t, other.open(), backup.ErrOther)
		assert.ErrorIs(t, stale.open(), backup.ErrStale)
		assert.ErrorIs(t, keyless.open(), savepoint.ErrKey)
		a.link.fail(nil)
		time.Sleep(time.Minute)
		assert.Equal(t, "held", a.play("g", 1).lease())
	})
}

func TestStart_ServingServerDoesNotWait(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.stop()
		b := s.server().start()
		assert.Regexp(t, `has taken over the backup's lease.* from=\S+ released=true`, b.log.String())
		a.opt.LockTimeout = time.Hour
		a.link.fail(down)
		a.start().link.fail(nil)
		time.Sleep(3 * time.Second)
		assert.ErrorIs(t, a.move("g"), savepoint.ErrStopped)
		assert.Equal(t, "held", b.play("g", 1).lease())
	})
}

func TestStart_SlowStoreIsNotUnreachable(t *testing.T) {
	failing := func(_ context.Context, method, _ string) error {
		if method == "LIST" {
			return errors.New("slow down")
		}
		return nil
	}
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.stop()
		a.link.fail(slow("LIST", 5*time.Second))
		assert.Equal(t, "held", a.start().lease())
		a.link.fail(nil)
		a.stop()

		s.server().start().play("g", 1).stop()
		a.link.fail(failing)
		assert.ErrorIs(t, a.open(), savepoint.ErrUnavailable, "it has seen another server's lease")
		a.link.fail(down)
		assert.ErrorIs(t, a.open(), savepoint.ErrUnavailable, "it remembers that")
		a.link.fail(slow("LIST", 5*time.Second))
		assert.ErrorIs(t, a.open(), backup.ErrStale)
	})
}

func TestStart_OnlyANewCopyRollsBack(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a, b := s.server().start().play("g", 1), s.server()
		nightly := filepath.Join(t.TempDir(), "nightly.db")
		_, err := a.db.BackupFile(t.Context(), nightly)
		require.NoError(t, err)
		time.Sleep(time.Second)
		a.play("g", 2).stop()
		time.Sleep(time.Second)
		data, err := os.ReadFile(nightly)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(b.path, data, 0o600))
		err = b.open()
		assert.ErrorIs(t, err, backup.ErrStale)
		assert.ErrorContains(t, err, "`savepoint backup games.db COPY`")

		db, err := savepoint.Open(b.path, &savepoint.Options{ReadOnly: true})
		require.NoError(t, err)
		_, err = db.BackupFile(t.Context(), b.path+".copy")
		require.NoError(t, errors.Join(err, db.Close(), os.Rename(b.path+".copy", b.path)))
		assert.Equal(t, 1, b.start().seq("g"))
		assert.Contains(t, b.log.String(), "this file replaces the timeline")
	})
}

func TestStart_CopyIsDatedByItsContents(t *testing.T) {
	a := filepath.Join(t.TempDir(), "games.db")
	db, err := savepoint.Open(a, nil)
	require.NoError(t, err)
	report, err := db.BackupFile(t.Context(), a+".copy")
	require.NoError(t, errors.Join(err, db.Close()))
	db, err = savepoint.Open(a+".copy", &savepoint.Options{ReadOnly: true})
	require.NoError(t, err)
	assert.Equal(t, report.Time.UnixMicro(), db.OpenReport().Identity.Left.UnixMicro())
	require.NoError(t, db.Close())
}

func TestStart_RestoreThatOverlapsTheLastMoves(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a, b := s.server().start().play("g", 1), s.server()
		b.link.fail(slow("GET chunks", 4*time.Second))
		restored := make(chan error)
		go func() {
			_, err := backup.Restore(t.Context(), b.link, b.path, backup.Moment{})
			restored <- err
		}()
		time.Sleep(time.Second)
		require.NoError(t, a.move("g"))
		a.stop()
		require.NoError(t, <-restored)
		assert.ErrorIs(t, b.open(), backup.ErrStale)
	})
}

func TestStart_LeaseOff(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a, b := s.server().start().play("g", 1), s.server()
		b.opt.Backup.Lease = -1
		assert.ErrorIs(t, b.open(), savepoint.ErrLocked)
		assert.Empty(t, b.files())
		assert.Equal(t, "held", a.play("g", 1).lease())

		a.crash()
		assert.InDelta(t, 33, took(func() { b.start() }).Seconds(), 3)
		b.play("g", 1).stop()
		assert.Less(t, took(func() { b.start() }), time.Second, "the lease has been released")
		assert.Equal(t, 3, b.seq("g"))
	})
}

func TestStart_StoreCannotChangeTheLease(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a, b := s.server().start().play("g", 1), s.server()
		a.crash()
		b.link.fail(func(_ context.Context, method, name string) error {
			if method == "PUT" && name == "lease" {
				return backup.ErrChanged
			}
			return nil
		})
		err := b.open()
		assert.ErrorIs(t, err, errors.ErrUnsupported)
		assert.ErrorContains(t, err, "BACKUP_LEASE_SECONDS=off")
		b.opt.Backup.Lease = -1
		assert.Equal(t, 1, b.start().seq("g"))
	})
}

func TestStart_EveryAnswerIsLost(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		first := true
		a.link.fail(func(_ context.Context, method, name string) error {
			if method == "PUT" && name == "lease" {
				first = !first
				if !first {
					return errAnswerLost
				}
			}
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, a.openContext(ctx))
		assert.Equal(t, "held", a.play("g", 1).lease())
	})
}

func TestStart_LateListing(t *testing.T) {
	for _, missing := range long.Pick([]bool{true}, []bool{false, true}) {
		inStudio(t, func(t *testing.T, s *studio) {
			a, b := s.server().start().play("g", 1), s.server()
			a.stop()
			if !missing {
				a.copyDisk(b)
			}
			show := s.objects.hide(func() { a.start().play("g", 2).stop() })
			err := b.open()
			assert.ErrorIs(t, err, savepoint.ErrUnavailable)
			assert.ErrorContains(t, err, "remove the lease")

			time.AfterFunc(20*time.Second, show)
			if missing {
				assert.Equal(t, 3, b.start().seq("g"))
			} else {
				assert.ErrorIs(t, b.open(), backup.ErrStale)
			}
		})
	}
}

func TestEmptiedLocationIsRefilled(t *testing.T) {
	for _, c := range []struct {
		lease time.Duration
		moves int
	}{{0, 0}, {0, 2}, {-1, 0}, {-1, 2}} {
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server()
			a.opt.Backup.Lease = c.lease
			a.start().play("g", 1)
			time.Sleep(10 * time.Minute)
			s.objects.remove("")
			a.play("g", c.moves)
			time.Sleep(90 * time.Second)
			assert.Contains(t, a.log.String(), "a part of the continuous backup is missing")
			a.stop()
			b := s.server().start()
			assert.Equal(t, 1+c.moves, b.seq("g"))

			b.stop()
			s.objects.remove("generations/")
			assert.Less(t, took(func() { b.start() }), time.Second, "its own file has what the lease records")
			b.play("g", 1).crash()
			assert.Equal(t, 2+c.moves, s.server().start().seq("g"))
		})
	}
}

// This follows the section "Staging" of docs/BACKUP.md.
func TestStaging(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		production := s.server().start().play("g", 2)
		reader := &link{bucket: s.objects}
		reader.fail(func(_ context.Context, method, name string) error {
			assert.Contains(t, []string{"GET", "LIST"}, method, name)
			return nil
		})
		keys := newBucket()
		s.keys.change(func(objects map[string][]byte) { maps.Copy(keys.objects, objects) })
		staging := (&studio{t, "staging", newBucket(), keys}).server()
		_, err := backup.Restore(t.Context(), reader, staging.path, backup.Moment{})
		require.NoError(t, err)
		assert.Equal(t, 3, staging.start().play("g", 1).seq("g"))

		production.play("g", 5).stop()
		assert.Equal(t, "held", staging.play("g", 1).lease())
		assert.Equal(t, 7, s.server().start().seq("g"))
	})
}

// hide removes the objects of the log that were stored during fn, as a store that lists late would
// hide them. The returned function brings them back.
func (b *bucket) hide(fn func()) (show func()) {
	listed := b.names("")
	late := map[string][]byte{}
	fn()
	b.change(func(objects map[string][]byte) {
		for name, data := range objects {
			if strings.HasPrefix(name, "generations/") && !slices.Contains(listed, name) {
				late[name] = data
				delete(objects, name)
			}
		}
	})
	return func() { b.change(func(objects map[string][]byte) { maps.Copy(objects, late) }) }
}

// A rollback gives up the changes that the restore has seen, but not later ones that are unlisted.
func TestStart_RollbackAndLateListing(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		inStudio(t, func(t *testing.T, s *studio) {
			a, b := s.server().start().play("g", 1), s.server()
			early := time.Now()
			time.Sleep(time.Second)
			a.play("g", 1).stop()
			_, err := backup.Restore(t.Context(), b.link, b.path, backup.Moment{Time: early})
			require.NoError(t, err)
			show := s.objects.hide(func() { a.start().play("g", 2).stop() })
			if !deleted {
				time.AfterFunc(20*time.Second, show)
				assert.ErrorIs(t, b.open(), backup.ErrStale)
				return
			}
			require.ErrorContains(t, b.open(), "remove the lease")
			s.objects.remove("lease")
			assert.Equal(t, 1, b.start().seq("g"))
		})
	}
}

func TestStart_BackupDatedInTheFuture(t *testing.T) {
	objects, keys := newBucket(), newBucket()
	inStudio(t, func(t *testing.T, s *studio) {
		s.objects, s.keys = objects, keys
		a := s.server().start()
		time.Sleep(time.Hour)
		a.play("g", 1).stop()
	})
	inStudio(t, func(t *testing.T, s *studio) { // The clock starts again.
		s.objects, s.keys = objects, keys
		time.Sleep(time.Minute)
		b := s.server().start().play("g", 1)
		b.stop()
		s.server().start().play("g", 1).stop()
		assert.ErrorIs(t, b.open(), backup.ErrStale)
	})
}

func TestStart_StoreHangsAfterItsFirstAnswer(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.stop()
		a.link.fail(func(ctx context.Context, method, name string) error {
			if name == "lease" {
				return nil
			}
			return hanging(ctx, method, name)
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		require.NoError(t, a.openContext(ctx))
		a.play("g", 1).link.fail(nil)
		time.Sleep(10 * time.Minute)
		assert.Equal(t, "held", a.lease())
	})
}

// A plainStore has no conditional writes.
type plainStore struct{ backup.Target }

func (plainStore) Swap(context.Context, string, string, []byte) (string, error) {
	return "", errors.ErrUnsupported
}

func TestStart_StoreWithoutConditionalWrites(t *testing.T) {
	backup.Register("plain", func(url string) (backup.Target, error) {
		l, _ := links.Load(strings.Replace(url, "plain:", "test:", 1))
		return plainStore{l.(*link)}, nil
	})
	inStudio(t, func(t *testing.T, s *studio) {
		a, b := s.server(), s.server()
		for _, v := range []*server{a, b} {
			v.opt.Backup.URL = strings.Replace(v.opt.Backup.URL, "test:", "plain:", 1)
			assert.ErrorContains(t, v.open(), "BACKUP_LEASE_SECONDS=off")
			v.link.fail(func(context.Context, string, string) error { return errors.ErrUnsupported })
			assert.ErrorContains(t, v.open(), "BACKUP_LEASE_SECONDS=off", "it cannot even read a lease")
			v.link.fail(nil)
			v.opt.Backup.Lease = -1
		}
		a.start().play("g", 1)
		_, shutdown := a.handOver()
		require.NoError(t, <-shutdown)
		a.play("g", 1).stop()
		a.link.fail(hanging)
		assert.Less(t, took(func() { a.start() }), 4*time.Second)
		a.play("g", 1).link.fail(nil)
		time.Sleep(time.Minute)
		a.crash()
		assert.Equal(t, 3, b.start().seq("g"))
		b.play("g", 1).stop()
		assert.ErrorIs(t, a.open(), backup.ErrStale)
	})
}

func TestHandover_TurnsTheLeaseOffAndOn(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		for _, lease := range []time.Duration{-1, -1, 0, 0} {
			a.opt.Backup.Lease = lease
			gap, shutdown := a.handOver()
			assert.Zero(t, gap)
			require.NoError(t, <-shutdown)
			a.play("g", 1)
		}
		assert.Equal(t, "held", a.lease())
		a.crash()
		assert.Equal(t, 5, s.server().start().seq("g"))
	})
}
