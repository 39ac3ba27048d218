//go:build slow

package write_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// With Shared, a server loads a machine for its timer only if another one has written to it last.
func TestStore_RunTimers_OwnMoves(t *testing.T) {
	for _, off := range []bool{false, true} {
		t.Run(fmt.Sprint("cache off=", off), func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				var loads atomic.Int64
				store, start := memory.New(), time.Now()
				counted := faulty.WrapMemory(store.Share(), faulty.Fault{Before: func(c faulty.Call) error {
					if c.Method == "Load" {
						loads.Add(1)
					}
					return nil
				}})
				o := savepoint.Options{Engine: counted, Shared: true, Cache: savepoint.CacheOptions{Off: off}}
				own := dbtest.OpenKind(t, "own", o, alarmKind)
				o.Engine = store.Share()
				other := dbtest.OpenKind(t, "other", o, alarmKind)
				set := func(s *savepoint.Store[alarm], id string, seconds time.Duration) {
					dbtest.AppendAll(t, s, id, alarmSet{start.Add(seconds * time.Second)})
				}
				go own.RunTimers(ctx)

				// Each series of writes falls between two reads of the feed.
				time.Sleep(time.Second / 2)
				set(own, "own", 20)
				set(other, "own last", 500)
				set(own, "own last", 21)
				loads.Store(0)
				time.Sleep(time.Second)
				assert.Zero(t, loads.Load())

				set(own, "other last", 500)
				set(other, "other last", 22)
				set(other, "snapshot", 23)
				_, err := own.Snapshot(ctx, "snapshot")
				require.NoError(t, err)
				set(own, "purged", 500)
				set(own, "purged", 600)
				require.NoError(t, other.Purge(ctx, "purged"))
				set(other, "purged", 24)
				time.Sleep(time.Minute)
				want := map[string]int{"own": 20, "own last": 21, "other last": 22, "snapshot": 23, "purged": 24}
				assert.Equal(t, want, rings(t, own, start))
			})
		})
	}
}
