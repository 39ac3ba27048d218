//go:build slow

package cli_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli"
)

// failsWith checks the exit status of a command line, and the reason that it prints with -json.
func failsWith(t *testing.T, status int, reason, line string) {
	t.Helper()
	code, out, errs := run(t, strings.Fields(line+" -json")...)
	var got struct {
		Status        int
		Reason, Error string
	}
	require.NoError(t, json.Unmarshal([]byte(out), &got), "%s: %s", line, errs)
	assert.Equal(t, []any{status, status, reason}, []any{code, got.Status, got.Reason}, "%s: %s", line, errs)
	assert.NotEmpty(t, got.Error)
	assert.NoFileExists(t, "new.db")
}

func TestBackupStatus_Store(t *testing.T) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		empty, down, refusing, gone := newBucket(t, "empty"), newBucket(t, "down"), newBucket(t, "refusing"), newBucket(t, "gone")
		down.fault.Store(new(errors.New("connection refused")))
		refusing.fault.Store(new(fmt.Errorf("access denied: %w", fs.ErrPermission)))
		require.NoError(t, os.Remove(gone.dir))
		for _, command := range []string{"restore", "backups ls", "backups validate", "backups prune -yes"} {
			line := command + " new.db -from "
			for _, from := range []string{empty.dir, empty.fileURL(), empty.url} {
				failsWith(t, 4, "no_backup", line+from)
				assert.Contains(t, exits(t, 4, line+from), backup.ErrEmpty.Error()+" in "+from)
			}
			for _, from := range []string{gone.dir, gone.fileURL(), down.url} {
				failsWith(t, 5, "unreachable", line+from)
			}
			failsWith(t, 3, "failed", line+refusing.url)
			failsWith(t, 2, "usage", command+" new.db")
		}
		own := cli.Options(&savepoint.Options{Backup: backup.Options{Target: empty}})
		assert.Zero(t, cli.Run(t.Context(), []string{"backups", "ls", "new.db"}, nil, io.Discard, io.Discard, own))
	})
}

func TestBackupStatus_Broken(t *testing.T) {
	for _, lost := range []string{"chunks", "generations", "generations/*/copies"} {
		t.Run(lost, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, savepoint.Options{})
				require.NoError(t, s.Close())
				failsWith(t, 3, "file_exists", "restore rooms.db -from "+s.data.url)
				failsWith(t, 3, "failed", "restore new.db -to 1000 -from "+s.data.url)
				dirs, err := filepath.Glob(filepath.Join(s.data.dir, lost))
				require.NoError(t, err)
				require.NoError(t, os.RemoveAll(dirs[0]))
				for _, from := range []string{s.data.dir, s.data.url} {
					failsWith(t, 1, "broken", "restore new.db -from "+from)
					exits(t, 1, "backups validate rooms.db -from "+from)
				}
			})
		})
	}
}
