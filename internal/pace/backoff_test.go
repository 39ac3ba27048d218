package pace

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestBackoff_Next(t *testing.T) {
	for name, c := range map[string]struct {
		backoff Backoff
		want    []time.Duration
	}{
		"doubles":         {Backoff{First: 5, Max: 30}, []time.Duration{5, 10, 20, 30, 30}},
		"triples":         {Backoff{First: 5, Max: 100, Factor: 3}, []time.Duration{5, 15, 45, 100}},
		"first above max": {Backoff{First: 50, Max: 30}, []time.Duration{30, 30}},
		"continues":       {Backoff{First: 5, Max: 30, Last: 7}, []time.Duration{14, 28, 30}},
	} {
		var got []time.Duration
		for range c.want {
			got = append(got, c.backoff.Next())
		}
		assert.Equal(t, c.want, got, name)
	}
}

func TestBackoff_StaysAtMax(t *testing.T) {
	b := Backoff{First: time.Second, Max: time.Hour}
	for range 1000 {
		b.Next()
	}
	assert.Equal(t, time.Hour, b.Last)
	b.Max = time.Minute
	assert.Equal(t, time.Minute, b.Next())
	b.Reset()
	assert.Equal(t, time.Second, b.Next())
}

func TestBackoff_Rest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := Backoff{First: time.Second, Max: time.Hour}, time.Now()
		require.NoError(t, b.Rest(t.Context()))
		require.NoError(t, b.Rest(t.Context()))
		why := errors.New("enough")
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(why)
		assert.Equal(t, why, b.Rest(ctx))
		assert.Equal(t, 3*time.Second, time.Since(began))
	})
}
