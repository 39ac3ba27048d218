//go:build unix

package offsite_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// release makes the server use a new link to file, in a directory of its own.
func (s *server) release(file string) *server {
	s.path = filepath.Join(s.t.TempDir(), "link.db")
	require.NoError(s.t, os.Symlink(file, s.path))
	return s
}

func TestLeaseFile_BehindALink(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.stop()
		file := a.path
		a.release(file).start().stop()
		require.NoError(t, os.RemoveAll(filepath.Dir(a.path)))

		a.link.fail(down)
		a.release(file).start().crash()
		assert.FileExists(t, a.path+".lease", "where earlier releases look")

		// An earlier release that loses the lease removes only this copy.
		require.NoError(t, os.Remove(a.path+".lease"))
		a.link.fail(down)
		assert.ErrorIs(t, a.open(), savepoint.ErrUnavailable)
	})
}

// A server that has lost the lease must not start through the link of an earlier deploy either.
func TestLeaseFile_BehindAnEarlierLink(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.stop()
		file := a.path
		previous := a.release(file).path
		a.start().stop()
		a.release(file).start().stop()
		current := a.path

		b := s.server().start().play("g", 1)
		defer b.stop()
		require.Error(t, a.open())
		require.NoFileExists(t, current+".lease")

		a.path = previous
		a.link.fail(down)
		assert.ErrorIs(t, a.open(), savepoint.ErrUnavailable)
	})
}

func TestArchive_BehindALink_IsUploaded(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server()
		file := a.path
		url := a.opt.Backup.URL
		a.opt.Backup.URL = ""
		a.opt.Retention.ArchiveAfter = time.Second
		a.start().stop()
		old := a.release(file).path
		require.NoError(t, os.Mkdir(old+".archive", 0o700))
		a.start().play("g", 3).archive("g")
		a.stop()
		a.release(file).start().play("h", 3).archive("h")
		a.stop()

		a.opt.Backup.URL = url
		a.start().stop()
		assert.Len(t, s.objects.names("archive/"), 2)
		for _, left := range []string{old + ".archive", file + ".archive", file + ".archive-link", a.path + ".archive"} {
			_, err := os.Lstat(left)
			assert.ErrorIs(t, err, os.ErrNotExist, left)
		}
	})
}

// A lease file that stayed would let the replaced server start during an outage.
func TestLeaseFile_UnreadableIsRemoved(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		leaseFile := a.path + ".lease"
		require.NoError(t, os.Remove(leaseFile))
		require.NoError(t, os.Symlink(leaseFile, leaseFile)) // Reading it fails, even for root.
		a.link.fail(down)
		s.server().start()
		a.link.fail(nil)
		time.Sleep(time.Minute)
		require.Equal(t, "lost", a.lease())
		_, err := os.Lstat(leaseFile)
		assert.ErrorIs(t, err, os.ErrNotExist)
	})
}
