package core

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestSpacing_Budget(t *testing.T) {
	for _, c := range []struct {
		size       int
		took, want time.Duration
	}{
		{30_000, time.Millisecond, 25 * time.Millisecond},
		{10 << 20, 100 * time.Millisecond, 250 * time.Millisecond},
		{1 << 20, 40 * time.Millisecond, 40 * time.Millisecond}, // an overloaded host
		{1 << 20, time.Minute, 50 * time.Millisecond},           // a suspended one
	} {
		s := spacing{encodeTook: c.took / 2, digestTook: c.took / 2}
		assert.Equal(t, c.want, s.budget(c.size), "%+v", c)
	}
}
