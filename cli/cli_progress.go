package cli

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
)

// used returns the number of bytes in use in a database's file.
func used(db *savepoint.DB) int64 {
	s := db.Stats()
	return s.FileBytes - s.FileFree
}

// newFile returns a progress for an operation that writes a new file at path. Every such operation
// first writes a temporary file in the same directory, with ".savepoint-" in its name, so the
// progress is the size of those files.
func newFile(path string, total int64) *term.Progress {
	dir := filepath.Dir(path)
	return &term.Progress{Poll: func() (done, of int64) {
		entries, _ := os.ReadDir(dir) // the command reports the error
		for _, e := range entries {
			if info, err := e.Info(); err == nil && strings.Contains(e.Name(), ".savepoint-") {
				done += info.Size()
			}
		}
		return done, total
	}}
}

// countedReader counts the bytes read.
type countedReader struct {
	io.ReadCloser
	bytes *atomic.Int64
}

// Read implements io.Reader.
func (r countedReader) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b)
	r.bytes.Add(int64(n))
	return n, err
}
