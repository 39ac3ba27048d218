package offsite_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
)

// withKeys gives the server a key file with the given keys.
func (v *server) withKeys(ids ...int) *server {
	var lines []byte
	for _, id := range ids {
		lines = fmt.Appendf(lines, "%d %064x\n", id, id)
	}
	path := filepath.Join(filepath.Dir(v.path), "keys")
	require.NoError(v.t, os.WriteFile(path, lines, 0o600))
	v.opt.Encryption = encryption.File(path)
	return v
}

// keyIDs returns the keys in the result of KeyUse or Rekey.
func (v *server) keyIDs(call func(context.Context) ([]engine.KeyUse, error)) (ids []uint32) {
	v.t.Helper()
	use, err := call(v.t.Context())
	require.NoError(v.t, err)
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
		a.opt.Backup.URL, a.opt.Retention.ArchiveAfter = "", time.Hour
		a.withKeys(1, 2).start()
		assert.Equal(t, []uint32{2}, a.keyIDs(a.db.Rekey))
		a.stop()

		a.opt.Backup.URL, a.opt.ReadOnly = url, true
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
