package offsite_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/succession"
)

// withKeys gives the server a key file with the given keys.
func (s *server) withKeys(ids ...int) *server {
	var lines []byte
	for _, id := range ids {
		lines = fmt.Appendf(lines, "%d %064x\n", id, id)
	}
	path := filepath.Join(filepath.Dir(s.path), "keys")
	require.NoError(s.t, os.WriteFile(path, lines, 0o600))
	s.opt.Encryption = encryption.File(path)
	return s
}

// keyIDs returns the keys in the result of KeyUse or Rekey.
func (s *server) keyIDs(call func(context.Context) ([]engine.KeyUse, error)) (ids []uint32) {
	s.t.Helper()
	use, err := call(s.t.Context())
	require.NoError(s.t, err)
	for _, u := range use {
		ids = append(ids, u.Key)
	}
	return ids
}

func TestRekey_LatestStateNeedsOnlyTheNewKey(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().withKeys(1).start().play("g", 3).withKeys(1, 2)
		for range 2 {
			assert.Equal(t, []uint32{2}, a.keyIDs(a.db.Rekey))
			assert.EqualValues(t, 2, a.db.Stats().Continuous.Copies, "only a replaced key needs a copy")
		}
		a.play("g", 1).crash()
		b := s.server().withKeys(2).start()
		assert.Equal(t, 4, b.seq("g"))
		assert.Equal(t, []uint32{2}, b.keyIDs(b.db.KeyUse))
	})
}

func TestRekey_CopyFollowsLater(t *testing.T) {
	noChunks := func(_ context.Context, method, name string) error {
		if method == "PUT" && strings.HasPrefix(name, "chunks/") {
			return errors.New("connection refused")
		}
		return nil
	}
	for name, c := range map[string]struct {
		fault   fault
		restart bool
	}{"down": {down, false}, "hanging": {hanging, false}, "restart": {noChunks, true}} {
		t.Run(name, func(t *testing.T) {
			inStudio(t, func(t *testing.T, s *studio) {
				a := s.server().withKeys(1).start().play("g", 3).withKeys(1, 2)
				a.link.fail(c.fault)
				assert.Equal(t, []uint32{1, 2}, a.keyIDs(a.db.Rekey))
				assert.Contains(t, a.log.String(), "still needs the old encryption keys")
				if c.restart {
					a.stop()
					a.withKeys(2).start()
				}
				assert.Equal(t, []uint32{1, 2}, a.keyIDs(a.db.KeyUse))
				a.link.fail(nil)
				time.Sleep(5 * time.Minute)
				assert.Equal(t, []uint32{2}, a.keyIDs(a.db.KeyUse))
				a.stop()
				assert.Equal(t, 3, s.server().withKeys(2).start().seq("g"))
			})
		})
	}
}

// The command opens a file without its backup.
func TestRekey_WithoutTheBackup(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().withKeys(1).start().play("g", 3)
		a.stop()
		url := a.opt.Backup.URL
		a.opt.Backup.URL = ""
		a.opt.Retention.ArchiveAfter = time.Hour
		a.withKeys(1, 2)
		db, err := savepoint.OpenContext(exchange.WithScratch(t.Context()), a.path, &a.opt) // as a command does
		require.NoError(t, err)
		assert.Equal(t, []uint32{1, 2}, a.keyIDs(db.Rekey), "the file has been used with a backup")
		require.NoError(t, db.Close())

		a.opt.Backup.URL = url
		a.opt.ReadOnly = true
		a.start()
		assert.Equal(t, []uint32{1, 2}, a.keyIDs(a.db.KeyUse))
		a.stop()
		a.opt.ReadOnly = false
		a.start().play("g", 1)
		assert.Equal(t, []uint32{2}, a.keyIDs(a.db.KeyUse))
		a.stop()
		assert.Equal(t, 4, s.server().withKeys(2).start().seq("g"))
	})
}

func TestRekey_WaitIsInterrupted(t *testing.T) {
	// rekey starts Rekey, and returns once it is waiting for the copy.
	rekey := func(ctx context.Context, a *server) (wait func() ([]engine.KeyUse, error)) {
		a.link.fail(func(ctx context.Context, method, name string) error {
			if method == "PUT" && strings.HasPrefix(name, "chunks/") {
				return hanging(ctx, method, name)
			}
			return nil
		})
		wait = sync.OnceValues(func() ([]engine.KeyUse, error) { return a.db.Rekey(ctx) })
		go wait()
		time.Sleep(time.Second)
		return wait
	}
	t.Run("by its context", func(t *testing.T) {
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server().withKeys(1).start().play("g", 3).withKeys(1, 2)
			ctx, cancel := context.WithCancel(t.Context())
			wait := rekey(ctx, a)
			cancel()
			use, err := wait()
			require.NoError(t, err, "the file has been re-encrypted")
			assert.Equal(t, engine.KeyUse{Key: 1}, use[0])
		})
	})
	t.Run("by Close", func(t *testing.T) {
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server().withKeys(1).start().play("g", 3).withKeys(1, 2)
			wait := rekey(t.Context(), a)
			assert.Less(t, took(func() {
				a.stop()
				if use, err := wait(); !errors.Is(err, savepoint.ErrClosed) {
					require.NoError(t, err)
					assert.Equal(t, engine.KeyUse{Key: 1}, use[0])
				}
			}), 10*time.Second)
			a.link.fail(nil)
			a.start().play("g", 1).stop()
			assert.Equal(t, 4, s.server().withKeys(2).start().seq("g"))
		})
	})
	t.Run("by a takeover", func(t *testing.T) {
		inStudio(t, func(t *testing.T, s *studio) {
			a := s.server().withKeys(1).start().play("g", 3).withKeys(1, 2)
			wait := rekey(t.Context(), a)
			a.link.fail(hanging)
			s.server().withKeys(1, 2).start()
			a.link.fail(nil)
			if use, err := wait(); err == nil {
				assert.Equal(t, engine.KeyUse{Key: 1}, use[0])
			}
		})
	})
}

// The backup does not run until the previous server has finished, which a frozen one never does.
func TestRekey_FrozenPredecessor(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().withKeys(1).start().play("g", 3)
		a.stop()
		finished := make(chan struct{})
		require.NoError(t, a.openContext(succession.WithArriving(t.Context(), finished)))
		a.withKeys(1, 2)
		time.AfterFunc(10*time.Minute, func() { close(finished) })
		assert.Less(t, took(func() { assert.Equal(t, []uint32{1, 2}, a.keyIDs(a.db.Rekey)) }), time.Minute)
		time.Sleep(11 * time.Minute)
		assert.Equal(t, []uint32{2}, a.keyIDs(a.db.KeyUse))
	})
}
