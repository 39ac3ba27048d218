package pace_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/pace"
)

func TestInBubble(t *testing.T) {
	assert.False(t, pace.InBubble())
	synctest.Test(t, func(t *testing.T) { assert.True(t, pace.InBubble()) })
}

func TestMutex_HolderSleeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m pace.Mutex
		var order []int
		var holders sync.WaitGroup
		start := time.Now()
		for i := range 4 {
			holders.Go(func() {
				m.Lock()
				defer m.Unlock()
				time.Sleep(time.Hour)
				order = append(order, i)
			})
			synctest.Wait()
			assert.False(t, m.TryLock())
		}
		holders.Wait()
		assert.Equal(t, []int{0, 1, 2, 3}, order)
		assert.Equal(t, 4*time.Hour, time.Since(start))
		assert.True(t, m.TryLock())
		m.Unlock()
		assert.Panics(t, m.Unlock)
	})
}
