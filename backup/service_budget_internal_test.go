package backup

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// A limit of 64 MiB leaves 8 MiB for the changes that wait in all backups.
func TestContinuous_SharesTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(64 << 20))
	gapsAfter := func(mebibytes uint64) int64 {
		c := newService("games.db", Options{Target: &fakestore.Memory{}}, nil)
		c.claim = budget.Backup.Claim()
		t.Cleanup(c.endClaim)
		for n := range 4 * mebibytes {
			c.Committed(engine.Change{Number: n + 1, Bytes: make([]byte, 256<<10)})
		}
		return c.Stats().Dropped
	}
	assert.Zero(t, gapsAfter(7))
	assert.Zero(t, gapsAfter(3), "an equal part is always available")
	assert.Positive(t, gapsAfter(3))
}
