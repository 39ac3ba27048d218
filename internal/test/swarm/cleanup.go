package swarm

import (
	"os"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// opCleanup purges a game and restarts. Close must vacuum a small file. A file that counts as large
// must still owe that vacuum after the restart.
func (w *world) opCleanup(n name) {
	if w.Model[n] == nil {
		return
	}
	if w.opPurge(n); w.Model[n] != nil {
		return
	}
	before, err := os.Open(w.path()) // While it is open, no other file gets its inode.
	w.must("open the file", err)
	defer before.Close()
	w.close()
	old, err := before.Stat()
	w.must("stat the old file", err)
	now, err := os.Stat(w.path())
	w.must("stat the file", err)
	w.open()
	mayBeLarge := strings.Contains(os.Getenv(threshold.Variable), "cleanup.mostAtClose=")
	file, _ := contract.As[engine.File](bridge.Of(w.db).Engine())
	if os.SameFile(old, now) && (!mayBeLarge || boltbridge.FileOf(file).Cleanup().Since.IsZero()) {
		w.fail("a purge is not followed by a vacuum", "%v", n)
	}
	w.use("cleanup")
}
