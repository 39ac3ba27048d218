package task

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/engine"
)

// newGroup returns a Group whose tasks must not be reported as failed.
func newGroup(t *testing.T) *Group {
	return NewGroup(t.Context(), func(what string, err error) { t.Errorf("%s failed: %v", what, err) })
}

func TestGroup_Request_Coalesces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, start := newGroup(t), time.Now()
		var runs [3]int
		request := func(i int, owner any, what string) {
			g.Request(owner, what, func(context.Context) error {
				runs[i]++
				time.Sleep(time.Second)
				return nil
			})
		}
		for range 5 {
			request(0, "a", "save")
		}
		request(1, "b", "save")
		request(2, "a", "survey")
		g.Wait()
		assert.Equal(t, [3]int{2, 1, 1}, runs)
		assert.Equal(t, 2*time.Second, time.Since(start), "only different tasks run concurrently")

		request(0, "a", "save")
		g.Wait()
		assert.Equal(t, 3, runs[0], "a task that has ended can be requested again")
	})
}

func TestGroup_Request_Errors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failures []string
		g := NewGroup(t.Context(), func(what string, err error) { failures = append(failures, what+": "+err.Error()) })
		start, runs := time.Now(), 0
		g.Request(nil, "save", func(context.Context) error {
			if runs++; runs <= 2 {
				return fmt.Errorf("dial: %w", engine.ErrUnavailable)
			}
			return errors.New("broken")
		})
		g.Wait()
		assert.Equal(t, 3, runs)
		assert.Equal(t, 2*retryAfter, time.Since(start))
		assert.Equal(t, []string{"save: broken"}, failures)
	})
}

func TestGroup_Stop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, start, runs := newGroup(t), time.Now(), 0
		blocked := func(ctx context.Context) error {
			runs++
			<-ctx.Done()
			return ctx.Err()
		}
		g.Request(nil, "blocked", blocked)
		g.Request(nil, "blocked", blocked)
		g.Request(nil, "retrying", func(context.Context) error { return engine.ErrUnavailable })
		synctest.Wait()
		g.Stop()
		g.Wait()
		g.Request(nil, "late", blocked)
		g.Wait()
		assert.Equal(t, 1, runs)
		assert.Zero(t, time.Since(start))
	})
}
