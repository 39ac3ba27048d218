package operations_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestAdvice_OpenSaysWhatIsLost follows the steps that Open names for a file that does not fit its
// backup. The first step keeps the file's machines, or says that it does not.
func TestAdvice_OpenSaysWhatIsLost(t *testing.T) {
	long.SkipOnWindows(t, "file URLs")
	newURL := func() string { return "file://" + filepath.ToSlash(t.TempDir()) }
	// serve adds a machine, unless id is empty, and returns the IDs of all.
	serve := func(path, url, id string) (ids []string) {
		dbtest.WithKind(t, path, savepoint.Options{Backup: backup.Options{URL: url}}, tally.Plain(), func(s *savepoint.Store[tally.State]) {
			if id != "" {
				tally.Add(t, s, id, 1)
			}
			ids = dbtest.ListIDs(t, s, savepoint.ListOptions{})
		})
		return ids
	}
	firstStep := func(path, url string, sentinel error) string {
		_, err := savepoint.Open(path, &savepoint.Options{Backup: backup.Options{URL: url}})
		require.ErrorIs(t, err, sentinel)
		step, _, _ := strings.Cut(err.Error(), ";")
		return step
	}

	url, served, other := newURL(), dbtest.NewPath(t), dbtest.NewPath(t)
	serve(served, url, "first")
	serve(other, "", "other")
	assert.Contains(t, firstStep(other, url, backup.ErrOther), "give this file a backup URL of its own")
	assert.Equal(t, []string{"other"}, serve(other, newURL(), ""))

	serve(dbtest.NewPath(t), url, "elsewhere")
	assert.Contains(t, firstStep(served, url, backup.ErrStale), "without any changes that only this file has, move the file aside")
	require.NoError(t, os.Rename(served, served+".aside"))
	assert.ElementsMatch(t, []string{"first", "elsewhere"}, serve(served, url, ""))
}
