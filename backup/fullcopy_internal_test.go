package backup

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// copiesUpTo returns a file whose full copies end at this change.
func copiesUpTo(change uint64) engine.File { return fakeFile{change: change} }

type fakeFile struct {
	engine.File
	change uint64
}

func (f fakeFile) Backup(_ context.Context, path string, _ engine.BackupOptions) (engine.BackupReport, error) {
	return engine.BackupReport{Change: f.change, Time: time.Now()}, os.WriteFile(path, []byte("a store"), 0o600)
}

// TestFullCopy_Requests checks that a full copy satisfies only the requests for changes that it
// contains.
func TestFullCopy_Requests(t *testing.T) {
	for change, left := range map[uint64]int{5: 0, 6: 1} {
		dir := t.TempDir()
		require.NoError(t, os.Mkdir(filepath.Join(dir, "backup"), 0o700))
		c := newService(filepath.Join(dir, "game.db"), Options{Target: Dir(filepath.Join(dir, "backup"))}, nil)
		c.writer.g = continuous.Generation{Name: "000001-0000000000000001", Number: 1, Opening: 1}
		c.needCopy(change)
		require.NoError(t, newCopier(c, copiesUpTo(5), dir, 0).make(t.Context()))
		assert.Len(t, c.copyNow, left, "change %d", change)
	}
}
