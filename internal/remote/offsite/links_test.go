//go:build unix

package offsite_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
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
		assert.FileExists(t, file+".lease")
		assert.NoFileExists(t, a.path+".lease")
	})
}

// copyLeaseFile puts a copy of the lease file of file next to link, as earlier releases did. Each
// copy names the other's path.
func copyLeaseFile(t *testing.T, file, link string) {
	text, err := os.ReadFile(file + ".lease")
	require.NoError(t, err)
	var fields map[string]json.RawMessage
	require.NoError(t, json.Unmarshal(text, &fields))
	for path, other := range map[string]string{file: link, link: file} {
		fields["link"], err = json.Marshal(other)
		require.NoError(t, err)
		fields["directory"], err = json.Marshal(ownership.PlaceOf(filepath.Dir(path)))
		require.NoError(t, err)
		text, err = json.Marshal(fields)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path+".lease", text, 0o600))
	}
}

func TestLeaseFile_StoredCopyNextToTheLink(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.stop()
		file := a.path
		copyLeaseFile(t, file, a.release(file).path)
		a.link.fail(down)
		a.start().crash()
		require.NoError(t, os.Remove(a.path+".lease"))
		a.link.fail(down)
		a.start().crash() // The previous start has made the copy unnecessary.

		// A release that knows only this copy has lost the lease.
		copyLeaseFile(t, file, a.path)
		require.NoError(t, os.Remove(a.path+".lease"))
		a.link.fail(down)
		assert.ErrorIs(t, a.open(), savepoint.ErrUnavailable)
	})
}

// A lease file that is only next to the link neither lets a second server in, nor keeps its own
// server out.
func TestLeaseFile_OnlyNextToTheLink(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.server().start().play("g", 1)
		a.crash()
		file := a.path
		moveToLink := func() {
			copyLeaseFile(t, file, a.release(file).path)
			require.NoError(t, os.Remove(file+".lease"))
		}
		moveToLink()
		a.link.fail(down)
		assert.ErrorIs(t, a.open(), savepoint.ErrUnavailable)
		a.link.fail(nil)
		a.start().play("g", 1).stop()

		moveToLink()
		b := s.server().start()
		defer b.stop()
		assert.ErrorIs(t, a.open(), savepoint.ErrLocked)
		assert.Equal(t, "held", b.lease())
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

		b := s.server().start().play("g", 1)
		defer b.stop()
		require.Error(t, a.open())
		require.NoFileExists(t, file+".lease")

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
