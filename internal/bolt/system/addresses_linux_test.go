package system

import (
	"math"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestAddresses checks that mappings are small when address space is limited; see InitialMapSize.
func TestAddresses(t *testing.T) {
	require.True(t, hasAddressSpace(1<<30))
	require.False(t, hasAddressSpace(math.MaxInt/2))
	require.GreaterOrEqual(t, InitialMapSize(), smallMmap)
}

// TestAddresses_CountsMaps checks that a map reduces the address space that is left.
func TestAddresses_CountsMaps(t *testing.T) {
	const size = 256 << 20
	left := int64(0)
	for step := int64(1) << 56; step >= size/4; step /= 2 {
		if hasAddressSpace(left + step) {
			left += step
		}
	}
	b, err := syscall.Mmap(-1, 0, size, syscall.PROT_NONE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	require.NoError(t, err)
	defer func() { assert.NoError(t, syscall.Munmap(b)) }()
	assert.Positive(t, left)
	assert.False(t, hasAddressSpace(left))
}
