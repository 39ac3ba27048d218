//go:build slow

package leaderboard

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// On a server with 200 moves a second, each game is purged 20 ms after its end. A write takes 0.2 ms.
func TestRun_PurgeSoonAfterTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := faulty.WrapMemory(memory.New(), faulty.Fault{Before: func(c faulty.Call) error {
			if c.Method == "Commit" || c.Method == "SetNote" {
				time.Sleep(200 * time.Microsecond)
			}
			return nil
		}})
		l := setup{options: savepoint.Options{Engine: slow}}.open(t, "games")
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go l.Run(ctx)
		for game := range 20 {
			for range 100 + game {
				l.play("other", "pass")
				time.Sleep(5 * time.Millisecond)
			}
			l.play(fmt.Sprint("kept-", game), "bob")
			l.play(fmt.Sprint(game), "ann")
			time.Sleep(20 * time.Millisecond)
			l.play(fmt.Sprint(game), "purge")
		}
		time.Sleep(time.Minute)
		assert.ElementsMatch(t, []string{"ANN:20", "BOB:20"}, strings.Fields(l.best()))
	})
}
