//go:build slow

package continuous_test

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// objectsIn returns the sorted names of the server's objects that contain dir.
func (s *server) objectsIn(dir string) []string {
	all := slices.Sorted(maps.Keys(s.target.Copied().Objects))
	return slices.DeleteFunc(all, func(name string) bool { return !strings.Contains(name, dir) })
}

// cutInHalf truncates an object, as an interrupted upload does.
func (s *server) cutInHalf(name string) {
	b := s.target.Copied().Objects[name]
	require.NoError(s.t, s.target.Put(s.t.Context(), name, b[:len(b)/2]))
}

// TestRestore_IncompleteSegmentBeforeOthers checks that only the last segment of the log counts as
// an interrupted upload. If others follow, a restore must not succeed without their moves.
func TestRestore_IncompleteSegmentBeforeOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 0)
		f.boot()
		f.say("a", 1)
		f.flush()
		earlier := len(f.objectsIn("/log/"))
		f.say("a", 1)
		f.flush()
		f.say("a", 1)
		f.loseDisk(nil)
		log := f.objectsIn("/log/")
		require.Len(t, log, earlier+2)
		f.cutInHalf(log[earlier])

		_, err := backup.Restore(t.Context(), f.target, f.path, backup.Moment{})
		var refused *backup.MomentError
		require.ErrorAs(t, err, &refused)
		require.NotNil(t, refused.Nearest)
		assert.EqualValues(t, 1, refused.Nearest.Pos)
		assert.NoFileExists(t, f.path)
	})
}

// TestRestore_SkippedCopyIsReplaced checks that a file whose restore had to skip a corrupt full
// copy begins with a new one, so that it does not depend on a backup that is known to be corrupt.
func TestRestore_SkippedCopyIsReplaced(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 0)
		f.boot()
		f.say("a", 1)
		f.fullCopy()
		f.say("a", 1)
		f.stop()
		require.NoError(t, os.Remove(f.path))
		copies := f.objectsIn("/copies/")
		f.cutInHalf(copies[len(copies)-1])

		require.Len(t, f.restore(backup.Moment{}).Skipped, 1)
		assert.False(t, f.boot(), "the file continues the log without a full copy")
	})
}
