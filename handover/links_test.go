//go:build unix && slow

package handover_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
)

// link returns a link to the host's file in a directory of its own, and creates the file if needed.
func (h *host) link() string {
	if _, err := os.Stat(h.path); err != nil {
		db, err := savepoint.Open(h.path, nil)
		require.NoError(h.t, err)
		require.NoError(h.t, db.Close())
	}
	link := filepath.Join(h.t.TempDir(), "link.db")
	require.NoError(h.t, os.Symlink(h.path, link))
	return link
}

// TestLinks_EachReleaseHasItsOwn passes the file and the backup's lease from path to path.
func TestLinks_EachReleaseHasItsOwn(t *testing.T) {
	h := newHost(t)
	b := backup.Options{URL: "file://" + t.TempDir()}
	s := h.run(release{Name: "first", Path: h.link(), Backup: b})
	h.move(s)
	s = h.deploy(s, release{Name: "second", Path: h.link(), Backup: b})
	s = h.deploy(s, release{Name: "real", Backup: b})
	s = h.deploy(s, release{Name: "last", Path: h.link(), Backup: b})
	assert.FileExists(t, s.Path+".handover", "where earlier releases look")
	h.finish(s)
	assert.NoFileExists(t, s.Path+".handover")
	h.awaitFiles("games.db", "games.db.lease")
}

// TestLinks_OneSocketIsEnough blocks each of the sockets. The extract has to be next to the other.
func TestLinks_OneSocketIsEnough(t *testing.T) {
	for _, atLink := range []bool{true, false} {
		h := newHost(t)
		link, blocked := h.link(), h.path
		if atLink {
			blocked = link
		}
		require.NoError(t, os.WriteFile(blocked+".handover", nil, 0o600))
		s := h.run(release{Name: "old", Path: link}).awaitLog("one of the two handover sockets")
		h.move(s)
		h.finish(h.deploy(s, release{Name: "new", Path: link}))
		assert.FileExists(t, blocked+".handover")
	}
}
