//go:build slow

package bolt

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestClose_SmallJournal checks that Close shrinks the grown journal of a small file to its initial
// size, and truncates the file after its data. The journal is kept if the file is much larger than
// it.
func TestClose_SmallJournal(t *testing.T) {
	large := config{journalBytes: 8 << 20, journalMaxBytes: 8 << 20}
	o := config{journalBytes: 64 << 10, journalMaxBytes: 8 << 20}
	path := filepath.Join(t.TempDir(), "test.db")
	e, err := openWith(path, large)
	require.NoError(t, err)
	for i := range uint64(200) {
		require.NoError(t, commitSteps(e, stepOf(writeOf(fmt.Sprint("m", i%9), i/9, 1, i/9))))
		if i%7 == 0 {
			require.NoError(t, makeCheckpoint(e, nil))
		}
	}
	killBolt(e) // the file keeps the larger journal, although the options start with a smaller one
	e, err = openWith(path, o)
	require.NoError(t, err)
	require.EqualValues(t, 8<<20, e.journal.place.Size())
	want := holds(t, e)
	require.NoError(t, e.Close())
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Less(t, info.Size(), int64(1<<20))
	checkBolt(t, path)

	e, err = openWith(path, o)
	require.NoError(t, err)
	require.Equal(t, want, holds(t, e))
	require.EqualValues(t, 64<<10, e.journal.place.Size())
	w := writeOf("large", 0, 1)
	w.Events[0].Bytes = noise(rand.New(rand.NewPCG(1, 2)), 2<<20)
	require.NoError(t, commitSteps(e, stepOf(w)))
	size := e.journal.place.Size()
	require.Greater(t, size, int64(64<<10))
	require.NoError(t, e.Close())
	e = openAt(t, path, o)
	require.Equal(t, size, e.journal.place.Size())
}
