package budget

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestShare_AtMost(t *testing.T) {
	const none, most = math.MaxInt64, 512 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	defer func(limit func() int64) { cgroupLimit = limit }(cgroupLimit)
	for name, c := range map[string]struct{ runtime, cgroup, want int64 }{
		"no limit":            {none, none, most},
		"a generous limit":    {8 << 30, 4 << 30, most},
		"GOMEMLIMIT":          {256 << 20, none, 72 << 20},
		"a container":         {none, 256 << 20, 72 << 20},
		"the lower of both":   {128 << 20, 256 << 20, 36 << 20},
		"a limit of zero":     {0, none, 18 << 20},
		"an impossible limit": {none, 1 << 20, 18 << 20},
	} {
		debug.SetMemoryLimit(c.runtime)
		cgroupLimit = func() int64 { return c.cgroup }
		assert.Equal(t, c.want, Cache.AtMost(most), name)
	}
}

func TestLimitHeap(t *testing.T) {
	const none = math.MaxInt64
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	defer func(limit func() int64) { cgroupLimit = limit }(cgroupLimit)
	defer ownHeapLimit.Store(0)
	for name, c := range map[string]struct {
		variable                     string
		runtime, cgroup, want, cache int64
	}{
		"a small container": {"", none, 256 << 20, 192 << 20, 72 << 20},
		"a large container": {"", none, 2 << 30, none, 512 << 20},
		"no container":      {"", none, none, none, 512 << 20},
		"a limit in code":   {"", 224 << 20, 256 << 20, 224 << 20, 63 << 20},
		"turned off":        {"off", none, 256 << 20, none, 72 << 20},
	} {
		ownHeapLimit.Store(0)
		t.Setenv("GOMEMLIMIT", c.variable)
		debug.SetMemoryLimit(c.runtime)
		cgroupLimit = func() int64 { return c.cgroup }
		assert.Equal(t, c.want != c.runtime, LimitHeap() > 0, name)
		assert.Zero(t, LimitHeap(), "%s: a second database", name)
		assert.Equal(t, c.want, debug.SetMemoryLimit(-1), name)
		assert.Equal(t, c.cache, Cache.AtMost(512<<20), name)
		if c.want != c.runtime {
			debug.SetMemoryLimit(none)
			assert.Zero(t, LimitHeap(), "the application has removed the limit")
		}
	}
}
