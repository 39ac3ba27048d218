//go:build unix && slow

package handover_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
)

// TestLinks_EachReleaseHasItsOwn passes the file and the backup's lease from path to path.
func TestLinks_EachReleaseHasItsOwn(t *testing.T) {
	h := newHost(t)
	b := backup.Options{URL: "file://" + t.TempDir()}
	s := h.run(release{Name: "first", Path: h.link(), Backup: b})
	h.move(s)
	s = h.deploy(s, release{Name: "second", Path: h.link(), Backup: b})
	s = h.deploy(s, release{Name: "real", Backup: b})
	s = h.deploy(s, release{Name: "last", Path: h.link(), Backup: b})
	h.awaitFiles("games.db", "games.db.admin", "games.db.handover", "games.db.lease")
	beside, err := filepath.Glob(s.Path + "*")
	require.NoError(t, err)
	assert.Equal(t, []string{s.Path}, beside, "nothing is next to the link")
	h.finish(s)
	h.awaitFiles("games.db", "games.db.lease")
}
