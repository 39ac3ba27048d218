package backup_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
)

func TestDir_Swap(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ctx := t.Context()
	s := backup.Dir(dir)
	_, _, err := s.Read(ctx, "n")
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = s.Swap(ctx, "n", "1", nil)
	require.ErrorIs(t, err, backup.ErrChanged)
	first, err := s.Swap(ctx, "n", "", []byte("0"))
	require.NoError(t, err)

	// Of the writers that have read the same version, at most one may succeed.
	var writers sync.WaitGroup
	var winners sync.Map
	var won atomic.Int64
	for range 4 {
		writers.Go(func() {
			for range 25 {
				b, version, err := s.Read(ctx, "n")
				assert.NoError(t, err)
				n, _ := strconv.Atoi(string(b))
				if _, err = s.Swap(ctx, "n", version, []byte(strconv.Itoa(n+1))); !errors.Is(err, backup.ErrChanged) {
					assert.NoError(t, err)
					_, twice := winners.LoadOrStore(n, true)
					assert.False(t, twice, "two writers have replaced %d", n)
					won.Add(1)
				}
			}
		})
	}
	writers.Wait()
	assert.Positive(t, won.Load())
	for _, version := range []string{"", first} {
		_, err = s.Swap(ctx, "n", version, nil)
		assert.ErrorIs(t, err, backup.ErrChanged)
	}

	_, _, err = backup.Dir(filepath.Join(dir, "unmounted")).Read(ctx, "n")
	require.Error(t, err)
	assert.NotErrorIs(t, err, os.ErrNotExist, "a missing disk is not a missing object")
}
