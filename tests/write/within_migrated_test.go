package write_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// The first write of a new version stores a snapshot of the older one, and is still queued when a
// tick is due for the next snapshot.
func TestWithin_AQueuedUpgradeDoesNotHoldUpAGame(t *testing.T) {
	for _, name := range []string{"a move without Within", "a deleted ID"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, ctx := faulty.New(faulty.KeepOpen()), t.Context()
				dbtest.Use(t, dbtest.OnEngine(disk), tally.Plain(), func(s tallies) {
					tally.Add(t, s, "a", 5)
					if name == "a deleted ID" {
						dbtest.Must(t)(s.Delete(ctx, "a"))
					}
				})
				dbtest.Use(t, dbtest.OnEngine(disk), tally.V2(func(savepoint.Doc) {}), func(s tallies) {
					resume := suspendCommits(disk)
					played := make(chan struct{}, 1)
					go func() {
						if name != "a deleted ID" {
							s.Go(ctx, "a", oneTick)
						}
						for range 600 {
							s.Go(ctx, "a", oneTick, savepoint.Within(time.Second))
							time.Sleep(time.Second)
						}
						played <- struct{}{}
					}()
					time.Sleep(11 * time.Minute)
					assert.Len(t, played, 1)
					resume()
					<-played
					assert.Greater(t, dbtest.Load(t, s, "a").Seq, uint64(600))
				})
			})
		})
	}
}
