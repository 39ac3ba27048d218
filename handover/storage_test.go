//go:build unix

package handover_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// deploy replaces old with r, and makes a move.
func (h *host) deploy(old *server, r release) *server {
	h.t.Helper()
	next := h.run(r).awaitStep("serving")
	require.NoError(h.t, old.wait())
	h.move(next)
	return next
}

// deployOnce plays before and after one handover from r to r, and checks the file.
func (h *host) deployOnce(r release) {
	h.t.Helper()
	r.Name = "old"
	old := h.run(r)
	h.move(old)
	r.Name = "new"
	h.finish(h.deploy(old, r))
}

func TestStorage_Encrypted(t *testing.T) {
	h := newHost(t)
	const secret = "the-queen-of-spades"
	r := release{Name: "old", Keys: keyFile(t, "0"), configure: func(o *handover.Options) { o.DB.NoCompression = true }}
	old := h.run(r)
	h.post("/move/" + secret)
	r.Name, r.PauseAt = "new", "has extract"
	next := h.run(r).awaitStep("has extract")
	extract, err := os.ReadFile(h.extract())
	require.NoError(t, err)
	assert.False(t, strings.Contains(string(extract), secret), "the extract is not encrypted")
	next.resume()
	require.NoError(t, old.wait())
	h.move(next)
	h.finish(next)
}

func TestStorage_CloseSavesStateInMemory(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old"})
	assert.Equal(t, "old 1", h.post("/visit"))
	require.Error(t, h.run(release{Name: "broken", Fault: panicInStart}).wait())
	assert.Equal(t, "old 2", h.post("/visit"))
	next := h.deploy(old, release{Name: "new"})
	assert.Equal(t, "new 3", h.post("/visit"))
	next.stop()
	h.client.CloseIdleConnections()
	h.run(release{Name: "restarted"})
	assert.Equal(t, "restarted 4", h.post("/visit"))
}

func TestStorage_LongPath(t *testing.T) {
	h := newHost(t)
	h.path = filepath.Join(t.TempDir(), strings.Repeat("d", 150), strings.Repeat("n", 150))
	require.NoError(t, os.Mkdir(filepath.Dir(h.path), 0o700))
	h.deployOnce(release{})
	h.awaitFiles(filepath.Base(h.path))
}

// Register rejects this kind unless both URLs are in effect, also in the rehearsal.
func TestStorage_ArchiveAndKeyStoreByURL(t *testing.T) {
	backups, keys := t.TempDir(), t.TempDir()
	newHost(t).deployOnce(release{
		configure: func(o *handover.Options) { o.DB.Backup.URL, o.DB.KeyStoreURL = "file://"+backups, "file://"+keys },
		kind: func(k *savepoint.Kind[game]) {
			k.Erasable, k.Retention.ArchiveAfter = true, time.Hour
			k.Phase, k.Final = func(*game) string { return "playing" }, []string{"over"}
		},
	})
}

func TestStorage_BackupContinues(t *testing.T) {
	for _, strict := range []bool{false, true} {
		t.Run(fmt.Sprint("strict=", strict), func(t *testing.T) {
			long.Sample(t, !strict || long.Race())
			h, dir := newHost(t), t.TempDir()
			r := release{Name: "old", Backup: backup.Options{URL: "file://" + dir, Strict: strict}}
			old := h.run(r)
			stop := h.play()
			h.awaitServing(old)
			r.Name, r.Fault = "broken", panicInStart
			require.Error(t, h.run(r).wait())
			h.awaitServing(old)
			r.Name, r.Fault = "new", ""
			next := h.deploy(old, r)
			stop()
			assert.Empty(t, h.moves.failed())

			leases, err := filepath.Glob(filepath.Join(dir, "lease.versions", "*", "value"))
			require.NoError(t, err)
			require.NotEmpty(t, leases)
			for _, path := range leases {
				var lease struct{ Free, Challenged bool }
				if b, err := os.ReadFile(path); err == nil { // A renewal removes old versions.
					require.NoError(t, json.Unmarshal(b, &lease))
					assert.Zero(t, lease, path)
				}
			}
			h.finish(next)

			generations, err := backup.List(t.Context(), backup.Dir(dir))
			require.NoError(t, err)
			copies := 0
			for _, g := range generations {
				copies += len(g.Copies)
				assert.Empty(t, g.Gaps)
			}
			assert.Equal(t, 1, copies, "full copies")
			h.checkBackup(dir)
		})
	}
}

// checkBackup checks that the backup in dir is intact and contains all acknowledged moves.
func (h *host) checkBackup(dir string) {
	checked, err := backup.Check(h.t.Context(), backup.Dir(dir))
	require.NoError(h.t, err)
	assert.Empty(h.t, checked.Problems)
	restored := release{Path: filepath.Join(h.t.TempDir(), "restored.db")}
	_, err = backup.Restore(h.t.Context(), backup.Dir(dir), restored.Path, backup.Moment{})
	require.NoError(h.t, err)
	h.checkFile(restored)
}

// The old process is killed after it has released the file and before it has finished its backup.
func TestStorage_BackupSurvivesAKill(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	r := release{Name: "old", Backup: backup.Options{URL: "file://" + dir, Strict: true}, PauseAt: "released"}
	old := h.spawn(r)
	stop := h.play()
	h.awaitServing(old)
	r.Name, r.PauseAt = "new", ""
	next := h.spawn(r)
	old.awaitStep("released").kill()
	h.awaitServing(next)
	stop()
	h.finish(next)
	h.checkBackup(dir)
}
