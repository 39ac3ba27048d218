package bolt

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestKillBolt_EndsWatch(t *testing.T) {
	for _, dead := range []bool{false, true} {
		e, err := openWith(filepath.Join(t.TempDir(), "test.db"), journalConfigs["Small"])
		require.NoError(t, err)
		t.Cleanup(e.copies.end)
		if e.copies.watch == nil {
			t.Skip("the file cannot be watched")
		}
		if dead {
			_ = e.die("read", errors.New("bbolt has panicked"))
		}
		killBolt(e)
		assert.True(t, e.copies.watch == nil, "dead: %t", dead)
	}
}
