package diskrate

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestRates runs short measurements, and checks that something is written and that Syncs removes
// its file.
func TestRates(t *testing.T) {
	dir := t.TempDir()
	syncs, err := Syncs(t.Context(), dir, time.Millisecond)
	require.NoError(t, err)
	assert.Positive(t, syncs)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, left)
	rate, err := Bbolt(t.Context(), filepath.Join(dir, "bbolt"), 2, time.Millisecond)
	require.NoError(t, err)
	assert.Positive(t, rate)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = Syncs(ctx, dir, time.Hour)
	require.ErrorIs(t, err, context.Canceled)
	_, err = Bbolt(ctx, filepath.Join(dir, "bbolt"), 2, time.Hour)
	require.ErrorIs(t, err, context.Canceled)
}
