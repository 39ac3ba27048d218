//go:build unix

package handover_test

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/remote/protection"
)

func TestUnprotected_IgnoredVariable(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old"})
	h.move(old)
	t.Setenv("BACKUP_DIRECTORY", t.TempDir())
	require.ErrorContains(t, h.run(release{Name: "deaf"}).wait(), "BACKUP_DIRECTORY is set")
	assert.False(t, old.reached("asked"))
	h.finish(h.deploy(old, release{Name: "new", configure: readEnv(t)}))
}

func readEnv(t *testing.T) func(*handover.Options) {
	return func(o *handover.Options) {
		var err error
		o.DB, err = savepoint.FromEnv(o.DB)
		assert.NoError(t, err)
	}
}

// A deploy that adds a backup and then fails keeps the old release neither from continuing nor from
// starting again.
func TestUnprotected_FailedDeployWithABackup(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old"})
	h.move(old)
	failing := release{Name: "new", Backup: backup.Options{Directory: t.TempDir()}, Fault: panicInStart}
	require.ErrorContains(t, h.run(failing).wait(), "panic")
	h.move(old)
	old.stop()
	again := h.run(release{Name: "again"})
	h.move(again)
	h.finish(again)
}

// A Target has the layout that Directory had in earlier releases, and an archive next to the file.
func TestUnprotected_DirectoryTakesOverTheArchive(t *testing.T) {
	h, dir, ctx := newHost(t), t.TempDir(), t.Context()
	own := filepath.Join(dir, filepath.Base(h.path))
	started := make(chan *savepoint.Store[game], 4)
	r := release{
		Name: "old", Backup: backup.Options{Target: backup.Dir(own)},
		configure: func(o *handover.Options) { o.DB.Retention.ArchiveAfter = time.Hour },
		routes:    func(_ *http.ServeMux, games *savepoint.Store[game]) { started <- games },
	}
	old := h.run(r)
	h.move(old)
	games := <-started
	_, err := games.Append(ctx, "early", move{"first"})
	require.NoError(t, err)
	_, err = games.Compact(ctx, "early", savepoint.Latest())
	require.NoError(t, err)

	// The backup that is in use gets ahead of the history that the old process has described.
	now := savepoint.Options{Backup: backup.Options{Directory: dir}}
	setup, described := describeFor(t, games.DB(), now)
	h.move(old)
	await(t, "the move is backed up", func() bool {
		generations, _ := backup.List(ctx, backup.Dir(own))
		return len(generations) > 0 && generations[0].Newest != nil && generations[0].Newest.Pos > described.History.Last
	})
	require.NoError(t, setup.Check(ctx, described, noLog))

	r.Name, r.Backup, r.PauseAt = "new", now.Backup, "started"
	next := h.run(r).awaitStep("started")
	games = <-started
	_, err = games.Unarchive(ctx, "early")
	require.NoError(t, err)
	assert.DirExists(t, h.path+".archive", "the old process may still need it")
	next.resume()
	next.awaitStep("serving").awaitLog("the archive has been uploaded")
	segments, err := os.ReadDir(filepath.Join(own, "archive"))
	require.NoError(t, err)
	assert.NotEmpty(t, segments)
	h.move(next)
	h.finish(next)
}

func describeFor(t *testing.T, db *savepoint.DB, next savepoint.Options) (*protection.Setup, *protection.Inventory) {
	setup, err := bridge.SetupOf(db.Path(), &next)
	require.NoError(t, err)
	described, err := bridge.Of(db).Protection(t.Context(), setup.Declare())
	require.NoError(t, err)
	return setup, described
}

func TestUnprotected_AdminSocket(t *testing.T) {
	for _, setting := range []string{"", "false"} {
		t.Setenv("ADMIN_SOCKET", setting)
		h := newHost(t)
		s := h.run(release{Name: "only", configure: func(o *handover.Options) {
			o.DB = &savepoint.Options{Logger: noLog}
			readEnv(t)(o)
		}})
		h.move(s)
		_, err := os.Lstat(h.path + ".admin")
		assert.Equal(t, setting == "", err == nil, "ADMIN_SOCKET=%s: %v", setting, err)
		s.stop()
	}
}
