//go:build unix && slow

package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/sys/beside"
	"github.com/liap-tui/savepoint/report"
)

// TestMount_Imitated needs no privilege. It must not run in parallel with other tests.
func TestMount_Imitated(t *testing.T) {
	var mounts []string
	defer func(real func(string) bool) { beside.IsMount = real }(beside.IsMount)
	beside.IsMount = func(path string) bool { return slices.Contains(mounts, path) }
	checkMountedFile(t, func(path string) { mounts = append(mounts, path) })
}

// checkMountedFile checks databases whose file is a mount point. mount makes a path one.
func checkMountedFile(t *testing.T, mount func(path string)) {
	reports := func(path string, o savepoint.Options, want string) {
		t.Helper()
		s := servePlaced(t, path, o)
		var text string
		for _, r := range s.DB().Health().Reasons {
			if r.What == "mount" {
				assert.Equal(t, report.Degraded, r.Status)
				text += r.Text
			}
		}
		if log := s.stop(); want == "" {
			assert.Empty(t, text)
			assert.NotContains(t, log, "is mounted")
		} else {
			assert.Contains(t, text, want)
			assert.Regexp(t, "only the database file is mounted.* at_risk=.*"+want, log)
		}
	}
	file := dataFile(t)
	mount(file)
	reports(file, savepoint.Options{Admin: true}, "")
	elsewhere := archivingOptions
	elsewhere.Archive = archive.Dir(t.TempDir())
	reports(file, elsewhere, "")
	reports(file, archivingOptions, "archived events")
	assert.Contains(t, succeed(t, "compact", file, "g"), "only the database file is mounted")
	reports(file, savepoint.Options{}, "archived events")
	mount(file + ".archive")
	reports(file, archivingOptions, "")

	file = dataFile(t)
	mount(file)
	s := servePlaced(t, file, savepoint.Options{})
	_, err := s.DB().Vacuum(t.Context())
	assert.ErrorContains(t, err, "is a mount point")
	require.NoError(t, s.Purge(t.Context(), "g"))
	assert.Contains(t, fmt.Sprint(s.DB().Health().Reasons), "is a mount point", "the old bytes remain")
	s.stop()
	backedUp := savepoint.Options{Backup: backup.Options{URL: "file://" + t.TempDir()}}
	reports(file, backedUp, ".lease")

	empty := filepath.Join(t.TempDir(), "games.db")
	require.NoError(t, os.WriteFile(empty, nil, 0o600))
	mount(empty)
	for _, o := range []*savepoint.Options{nil, &backedUp} {
		_, err := savepoint.Open(empty, o)
		assert.ErrorContains(t, err, "is empty, and is a mount point")
	}
	for _, args := range [][]string{{"vacuum", file}, {"ls", empty}, {"restore", empty, "-from", backedUp.Backup.URL}} {
		code, _, errs := run(t, args...)
		assert.NotZero(t, code, args)
		assert.Contains(t, errs, "is a mount point", args)
	}
}
