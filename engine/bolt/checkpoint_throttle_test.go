package bolt

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

// TestThrottle: groups are committed during all of a slow checkpoint. They do not fill the journal
// first and wait then.
func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var groups atomic.Int64
		var slow atomic.Bool
		var seen []int64 // groups at the end of each part
		begun := make(chan struct{})
		o := config{journalBytes: 1 << 20, partMachines: 8}
		o.seams.commit = func(tx *buckets.Tx) error {
			if slow.Load() {
				if seen == nil {
					close(begun)
				}
				time.Sleep(10 * time.Millisecond)
				seen = append(seen, groups.Load())
			}
			return tx.Commit()
		}
		e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
		e.journal.checkpointer.stop() // It would wait for a mutex, which stops the fake clock.
		const machines = 400
		rng := rand.New(rand.NewPCG(1, 3))
		commit := func(i uint64) {
			w := writeOf(fmt.Sprint("m", i%machines), i/machines, 1)
			w.Events[0] = engine.Event{Bytes: noise(rng, 3000)}
			commitBolt(t, e, w)
			groups.Add(1)
		}
		next := uint64(0)
		for ; next < 110; next++ { // a checkpoint is due soon, and has not begun by itself
			commit(next)
		}
		ended := make(chan error, 1)
		slow.Store(true)
		go func() { ended <- e.journal.checkpointInParts() }()
		<-begun // in memory groups could fill the journal before that goroutine runs
		for running := true; running; next++ {
			select {
			case err := <-ended:
				require.NoError(t, err)
				running = false
			default:
				commit(next)
			}
		}
		slow.Store(false)
		require.NoError(t, e.Close())
		require.Greater(t, len(seen), 10)
		require.Greater(t, seen[len(seen)-1], seen[len(seen)/2], "groups at the end of each part: %v", seen)
	})
}

// TestThrottle_NoCheckpoint: without a checkpoint no group waits, however little space the journal
// has.
func TestThrottle_NoCheckpoint(t *testing.T) {
	new(throttle).delay(nil) // it does not look at the journal
}
