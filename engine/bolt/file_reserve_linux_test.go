//go:build slow

package bolt

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

// TestPurge_FullDiskDuringACopy simulates a disk that is full until the pages that are held for a
// copy are released.
func TestPurge_FullDiskDuringACopy(t *testing.T) {
	for _, machines := range []int{100, 500} {
		t.Run(fmt.Sprint(machines), func(t *testing.T) {
			var e *Engine
			full := false
			c := config{journalBytes: 16 << 20, partMachines: 32}
			c.seams.commit = func(tx *buckets.Tx) error {
				if full && e.copies.held.Load() > 0 {
					return diskFull(tx)
				}
				return tx.Commit()
			}
			e = openAt(t, filepath.Join(t.TempDir(), "test.db"), c)
			for m := range machines {
				w := writeOf(fmt.Sprint("m", m), 0, 1)
				w.Events[0].Bytes = make([]byte, 3000)
				commitBolt(t, e, w)
			}
			in, err := os.Open(e.path)
			require.NoError(t, err)
			defer in.Close()
			waitFor(t, func() bool { return e.copies.held.Load() > 0 })
			full = true

			require.NoError(t, commitSteps(e, stepOf(engine.Write{Machine: "m0", Expect: 1, Purge: true})))
		})
	}
}
