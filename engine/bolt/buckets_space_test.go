//go:build slow

package bolt

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/diskspace"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// small returns a new file with a grown journal and the given number of machines, each with one
// small event.
func small(t *testing.T, machines int) (e *Engine, path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "test.db")
	e, err := openWith(path, config{journalBytes: 1 << 20, journalMaxBytes: 16 << 20})
	require.NoError(t, err)
	e.journal.targetSize.Store(16 << 20)
	require.NoError(t, e.journal.spare.prepare(e.journal))
	rng := rand.New(rand.NewPCG(1, 2))
	for from := 0; from < machines; from += 100 {
		var steps []engine.Step
		for i := range 100 {
			w := writeOf(fmt.Sprintf("machine %d", from+i), 0, 1)
			w.Events[0].Bytes = noise(rng, 60)
			steps = append(steps, stepOf(w))
		}
		require.NoError(t, commitSteps(e, steps...))
	}
	return e, path
}

// usageOf returns the file's space usage, and checks that it adds up to the file's length.
func usageOf(t *testing.T, e *Engine) (u engine.Usage, values, pages int64) {
	t.Helper()
	u, err := e.Buckets(t.Context())
	require.NoError(t, err)
	all := u.Reserved() + (u.FreePages+u.SystemPages)*u.PageBytes
	for _, b := range u.Buckets {
		all += b.Pages * u.PageBytes
		if b.Name != "journal" && b.Pages > 0 {
			values += b.KeyBytes + b.ValueBytes
			pages += b.Pages * u.PageBytes
		}
	}
	require.Zero(t, u.Moved())
	require.Equal(t, u.FileBytes, all)
	return u, values, pages
}

// TestSpace_SmallMachines checks that a file with many small machines is not much larger than its
// data.
//   - While groups are only in the journal, the file reserves the space needed to checkpoint them,
//     not the size of the journal.
//   - A checkpoint fills the pages of new machines.
//   - An idle file releases its reserve.
//   - A closed file has a small journal, and ends after its last used page.
func TestSpace_SmallMachines(t *testing.T) {
	long.Sweep(t) // The limits only mean something in a large file.
	const machines = 10_000
	e, path := small(t, machines)
	u, _, _ := usageOf(t, e)
	require.Less(t, u.Reserved(), int64(machines*2000), "rule 1")
	releaseIdleResources(e.journal)
	u, values, pages := usageOf(t, e)
	require.Less(t, pages, values*3/2, "rule 2")
	require.Less(t, u.Reserved(), int64(2*diskspace.MaxReserve), "rule 3")
	want := holds(t, e)
	require.NoError(t, e.Close())
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Less(t, info.Size(), pages+pages/8+2<<20, "rule 4")
	checkBolt(t, path)
	require.Equal(t, want, holds(t, openAt(t, path, config{})))
}
