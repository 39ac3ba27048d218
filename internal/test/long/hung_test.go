package long_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/test/long"
)

type deadline time.Time

func (d deadline) Deadline() (time.Time, bool) { return time.Time(d), !time.Time(d).IsZero() }

func TestHung(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		assert.Nil(t, long.Hung(deadline{}))
		for left, spare := range map[time.Duration]time.Duration{time.Hour: 10 * time.Second, 10 * time.Second: time.Second} {
			end := time.Now().Add(left)
			assert.Equal(t, spare, end.Sub(<-long.Hung(deadline(end))))
		}
	})
}

func TestContext(t *testing.T) {
	var ctx context.Context
	t.Run("running", func(t *testing.T) {
		ctx = long.Context(t)
		assert.NoError(t, ctx.Err())
	})
	assert.ErrorIs(t, ctx.Err(), context.Canceled)
}
