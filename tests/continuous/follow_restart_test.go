//go:build slow

package continuous_test

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// killAfterStart runs a server and kills it. Only the start of its generation reaches the target.
func (f *fleet) killAfterStart(work func()) {
	require.True(f.t, f.boot())
	f.cut()
	work()
	file, err := os.ReadFile(f.path)
	require.NoError(f.t, err)
	f.stop()
	require.NoError(f.t, os.WriteFile(f.path, file, 0o600))
	f.target = without(f.target, f.generation()+"/log/")
}

// TestFollow_KilledBeforeFirstSegment checks that the next process continues the log if, and only
// if, the journal contains everything that the killed ones have written.
func TestFollow_KilledBeforeFirstSegment(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		continues bool
		run       func(f *fleet)
	}{
		"idle": {true, func(f *fleet) { f.killAfterStart(func() {}) }},
		"after a restore": {true, func(f *fleet) {
			require.NoError(f.t, os.Remove(f.path))
			f.restore(backup.Moment{})
			f.killAfterStart(func() { f.say("b", 2) })
		}},
		"twice": {true, func(f *fleet) {
			f.killAfterStart(func() {})
			f.killAfterStart(func() { f.say("b", 2) })
		}},
		"a restored file that was closed without a write": {true, func(f *fleet) {
			require.NoError(f.t, os.Remove(f.path))
			f.restore(backup.Moment{})
			f.boot()
			f.stop()
		}},
		"a purge without a journal": {false, func(f *fleet) {
			f.opt.Journal = -1
			f.killAfterStart(func() { require.NoError(f.t, f.Purge(f.t.Context(), "a")) })
			f.opt.Journal = 0
		}},
		"a checkpoint": {false, func(f *fleet) {
			f.boot()
			f.cut()
			require.NoError(f.t, f.Purge(f.t.Context(), "a"))
			f.stop()
			f.target = without(f.target, f.generation()+"/log/")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "idle" || name == "a checkpoint" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 0)
				f.boot()
				f.say("a", 3)
				f.stop()
				test.run(f)
				assert.Equal(t, test.continues, f.boot())
				f.requireContinues()
			})
		})
	}
}

// TestPrune_KeepsTheFollowedCopy lets the old server run on and prune, while the restored one has
// not written a record yet.
func TestPrune_KeepsTheFollowedCopy(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := newFleet(t, 0)
		old.opt.Backup = backup.Options{Every: hour, Keep: 1, KeepFor: time.Nanosecond}
		old.boot()
		old.say("a", 3)
		old.flush()
		f := newFleet(t, 0)
		f.target = old.target
		f.restore(backup.Moment{})
		require.True(t, f.boot())
		for range 3 {
			old.say("a", 1)
			time.Sleep(2 * hour)
		}
		require.Greater(t, old.DB().Stats().Continuous.Copies, int64(2))
		old.stop()
		f.requireContinues()
		assert.Zero(t, f.DB().Stats().Continuous.Copies)
	})
}
