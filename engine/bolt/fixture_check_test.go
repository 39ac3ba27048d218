package bolt

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// reportOf opens and closes a file and returns the OpenReport.
func reportOf(t testing.TB, path string, o config) engine.OpenReport {
	t.Helper()
	e, err := openWith(path, o)
	require.NoError(t, err)
	require.NoError(t, e.Close())
	rep := e.OpenReport()
	assert.NotZero(t, rep.Time)
	assert.NotZero(t, rep.Check.Time)
	assert.Positive(t, rep.Check.Bytes)
	assert.False(t, rep.MetaHealed && o.readOnly)
	return rep
}

// asLarge opens a small file as if it had more than 64 MiB, so not every page is checked before
// bbolt uses it.
var asLarge = config{fullCheckBytes: 1, maxHeadsAtOpen: 1, seams: seams{isOriginal: takeForOriginal}}

// takeForOriginal makes Open treat every copy as the original.
func takeForOriginal([]byte, *os.File) (original, known bool) { return true, true }

// deepFile creates a closed file with 1 KiB pages, so that its trees are deep, and returns it with
// its expected content. The layout is the same in every run.
func deepFile(t testing.TB) (file []byte, want map[string][]string) {
	path := filepath.Join(t.TempDir(), "test.db")
	e, err := openWith(path, config{noCompression: true})
	require.NoError(t, err)
	for i := range 60 {
		m := fmt.Sprintf("machine %02d", i)
		for seq := uint64(0); seq < 60; seq += 20 {
			require.NoError(t, commitSteps(e, stepOf(writeOf(m, seq, 20, seq+20))))
		}
	}
	require.NoError(t, commitSteps(e, stepOf(writeOf("machine 30", 60, 1))))
	want = map[string][]string{}
	for i := range 60 {
		m := fmt.Sprintf("machine %02d", i)
		want[m], err = readAll(e, m)
		require.NoError(t, err)
	}
	require.NoError(t, e.Close())
	fixLayout(t, path, 1024)
	e, err = openWith(path, config{readOnly: true, fullCheckBytes: 1, maxHeadsAtOpen: 1, seams: asLarge.seams})
	require.NoError(t, err)
	require.False(t, e.report.Check.Whole)
	require.NoError(t, e.Close())
	file, err = os.ReadFile(path)
	require.NoError(t, err)
	return file, want
}

// refusedDeep reports whether err means that the file is corrupt or that writing has stopped.
func refusedDeep(err error) bool {
	return errors.Is(err, engine.ErrCorrupt) || errors.Is(err, engine.ErrDamaged) || errors.Is(err, engine.ErrStopped) || errors.Is(err, engine.ErrForeign)
}

func write(t *testing.T, b []byte) string {
	path := filepath.Join(t.TempDir(), "file.db")
	require.NoError(t, os.WriteFile(path, b, 0o600))
	return path
}
