package bolt

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// TestRename_NoDescriptors runs out of file descriptors at the moment at which a vacuum or a backup
// renames its file. Both must finish, and writing must continue.
func TestRename_NoDescriptors(t *testing.T) {
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	for name, run := range map[string]func(*Engine) error{
		"vacuum": func(e *Engine) error { _, err := e.Vacuum(t.Context(), 0); return err },
		"backup": func(e *Engine) error {
			_, err := e.Backup(t.Context(), e.path+".copy", engine.BackupOptions{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			exhaust := false
			o := journalConfigs["Small"]
			o.seams.rename = func(from, to string) error {
				if exhaust {
					require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
				}
				return os.Rename(from, to)
			}
			e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
			commitBolt(t, e, writeOf("m", 0, 1))
			exhaust = true
			err := run(e)
			require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
			require.NoError(t, err)
			commitBolt(t, e, writeOf("m", 1, 1))
		})
	}
}

// TestVacuum_FewDescriptors runs a vacuum with each limit on file descriptors, up to the first that
// suffices. Writing must continue after every failure.
func TestVacuum_FewDescriptors(t *testing.T) {
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), journalConfigs["Small"])
	for n := uint64(0); ; n++ {
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: n, Max: limit.Max}))
		_, err := e.Vacuum(t.Context(), 0)
		require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
		commitBolt(t, e, writeOf("m", n, 1))
		require.NoFileExists(t, vacuumName(e.path))
		if err == nil {
			return
		}
		require.ErrorIs(t, err, syscall.EMFILE)
	}
}
