package budget

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestClaim(t *testing.T) {
	const size, none = 8 << 20, math.MaxInt64
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(none))
	defer func(limit func() int64) { cgroupLimit = limit }(cgroupLimit)
	share := &Share{parts: 4}
	cgroupLimit = func() int64 { return none }
	assert.Nil(t, share.Claim())

	cgroupLimit = func() int64 { return 64 << 20 }
	a, b := share.Claim(), share.Claim()
	a.Hold(size + 1)
	assert.EqualValues(t, size, a.AtMost(none), "beside an empty buffer")
	assert.EqualValues(t, size/2, b.AtMost(none), "beside a full buffer")
	assert.Zero(t, a.Excess())

	b.Hold(100)
	assert.EqualValues(t, size-100, a.AtMost(none))
	assert.EqualValues(t, 7, a.AtMost(7))
	assert.EqualValues(t, 101, b.Excess())

	a.Hold(0)
	assert.EqualValues(t, size, b.AtMost(none))
}
