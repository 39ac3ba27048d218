package bolt

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
)

// unreadableAt is a file in which reads at one offset fail.
type unreadableAt struct {
	io.ReaderAt
	at int64
}

func (f unreadableAt) ReadAt(b []byte, at int64) (int, error) {
	if at == f.at {
		return 0, syscall.EIO
	}
	return f.ReaderAt.ReadAt(b, at)
}

func TestKnownMeta_FailedRead(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{})
	page := e.handle.PageSize()
	require.NoError(t, e.Close())
	content, err := os.ReadFile(e.path)
	require.NoError(t, err)
	firstCorrupt := bytes.Clone(content)
	clear(firstCorrupt[:page])
	for _, f := range []unreadableAt{{bytes.NewReader(content), 0}, {bytes.NewReader(content), page}, {bytes.NewReader(firstCorrupt), page}} {
		metas := pagecheck.ReadMetas(f)
		err := layout.CheckMetaPages(f, int64(len(content)), &metas)
		assert.ErrorIs(t, err, syscall.EIO)
		assert.NotErrorIs(t, err, engine.ErrCorrupt)
	}
}
