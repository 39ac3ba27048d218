package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
)

// TestProgress_NewFile checks that the bytes of a new file are counted while it still has its
// temporary name.
func TestProgress_NewFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new.db")
	p := newFile(path, 4000)
	assert.Equal(t, "1s", p.Line(time.Second, false))
	require.NoError(t, os.WriteFile(path+".savepoint-1", make([]byte, 1000), 0o600))
	assert.Contains(t, p.Line(time.Second, false), "25 %: ")
	assert.Contains(t, p.Line(time.Second, false), ", 3s left")
}

// TestProgress_CountedTarget checks that the total size of a continuous backup is estimated as soon
// as part of it has been read.
func TestProgress_CountedTarget(t *testing.T) {
	dir := backup.Dir(t.TempDir())
	require.NoError(t, dir.Put(t.Context(), "start", nil))
	require.NoError(t, dir.Put(t.Context(), "a", make([]byte, 1000)))
	target := &meteredTarget{Target: dir}
	p := target.progress()
	read := func() {
		r, err := target.Get(t.Context(), "a")
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, r)
		require.NoError(t, errors.Join(err, r.Close()))
	}
	assert.Equal(t, "1s", p.Line(time.Second, false))
	read()
	assert.Equal(t, "1,000 bytes, 1s", p.Line(time.Second, false), "it searches for the point in time")
	target.Expect(3)
	assert.Equal(t, "25 %: 1,000 bytes, 1,000 bytes per second, 3s left", p.Line(time.Second, false))
	read()
	assert.Contains(t, p.Line(2*time.Second, false), "50 %: 2.0 KiB, 1,000 bytes per second, 2s left")
}
