package system

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestFittingMmap(t *testing.T) {
	for left, want := range map[int64]int{0: 0, 512 << 20: 0, 600 << 20: 32 << 20, 800 << 20: 128 << 20, 3 << 30: 1 << 30, 1 << 40: 1 << 30} {
		assert.Equal(t, want, fittingMmap(func(n int64) bool { return n <= left }), "%d bytes left", left)
	}
}
