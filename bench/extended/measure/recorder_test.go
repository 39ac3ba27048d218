package measure

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRecorder(t *testing.T) {
	prefix := filepath.Join(t.TempDir(), "traces", "engine")
	r, err := NewRecorder(prefix)
	require.NoError(t, err)
	r.Keep(70 * time.Millisecond)
	require.NoError(t, r.Close())
	b, err := os.ReadFile(prefix + "-0-70ms.trace")
	require.NoError(t, err)
	require.Regexp(t, `^go 1\.\d+ trace`, string(b[:16]))
}
