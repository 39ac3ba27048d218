package bolt

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

func TestStopped_AfterAFailedCheckpoint(t *testing.T) {
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), journalConfigs["Small"])
	require.NoError(t, err)
	commitBolt(t, e, writeOf("a", 0, 1))
	require.NoError(t, bridged{e}.Stopped())

	e.opt.seams.commit = func(tx *buckets.Tx) error {
		require.NoError(t, tx.Rollback())
		return syscall.EIO
	}
	require.Error(t, makeCheckpoint(e, nil))
	err = bridged{e}.Stopped()
	assert.ErrorIs(t, err, engine.ErrStopped)
	assert.ErrorContains(t, err, syscall.EIO.Error())
	assert.NotErrorIs(t, err, engine.ErrInDoubt)

	require.NoError(t, e.Close())
	assert.NoError(t, bridged{e}.Stopped())
}

// The disk reports free space throughout, as it does if a quota is exceeded.
func TestStopped_OnceAFullDiskHasSpace(t *testing.T) {
	o := journalConfigs["Small"]
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), o)
	require.NoError(t, err)
	commitBolt(t, e, writeOf("a", 0, 1))
	killBolt(e)

	var allocateErr error = syscall.ENOSPC
	o.seams.commit = diskFull
	o.seams.allocate = func(*os.File, int64, int64) error { return allocateErr }
	e = openAt(t, e.path, o)
	require.ErrorIs(t, e.report.ReadOnly, engine.ErrDiskFull)
	require.NoError(t, bridged{e}.Stopped(), "a restart would not help yet")

	allocateErr = nil
	err = bridged{e}.Stopped()
	assert.ErrorIs(t, err, engine.ErrStopped)
	assert.ErrorContains(t, err, "has space again")
	items, err := readAll(e, "a")
	require.NoError(t, err)
	assert.NotEmpty(t, items, "reads continue")
}

// Under some quotas, only a write shows that there is no space.
func TestStopped_NoRestartLoop(t *testing.T) {
	o := journalConfigs["Small"]
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), o)
	require.NoError(t, err)
	commitBolt(t, e, writeOf("a", 0, 1))
	killBolt(e)

	o.seams.commit = diskFull
	e = openAt(t, e.path, o)
	require.ErrorIs(t, e.report.ReadOnly, engine.ErrDiskFull)
	assert.NoError(t, bridged{e}.Stopped(), "nothing has changed since Open")

	e.reopenAfter = e.reopenAfter.Add(-reopenPause - time.Second)
	assert.ErrorIs(t, bridged{e}.Stopped(), engine.ErrStopped)
}
