//go:build slow

package cli_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
)

// A difference that starts among archived records still has the reasons that are in the file.
func TestShow_ReasonsAfterArchivedRecords(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "games.db")
	s := openClubs(t, path, clubs, savepoint.Options{Archive: archive.Dir(t.TempDir())})
	enroll(t, s, "c", "ann")
	must(s.Snapshot(t.Context(), "c", savepoint.Tag("kept")))
	enroll(t, s, "c", "bob")
	must(s.Compact(t.Context(), "c", savepoint.Latest()))
	must(s.Append(t.Context(), "c", enrolled{"eve"}, savepoint.Because("invited")))
	out, _ := printed(t, "", "show", path, "c", "-diff", "1")
	assert.Contains(t, out, `"invited"`)
}
