package scheduler

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOutages_Ended(t *testing.T) {
	earlier := Outages{{10, 20, Stopped}, {30, 40, Stopped}}
	for name, c := range map[string]struct {
		now  int64
		ran  []int64
		want Outages
	}{
		"the latest time counts":   {70, []int64{60, 50}, Outages{{10, 20, Stopped}, {30, 40, Stopped}, {60, 70, Stopped}}},
		"no known time":            {70, []int64{0, 0}, earlier},
		"no gap":                   {70, []int64{70}, earlier},
		"a time in the future":     {70, []int64{80, 50}, Outages{{10, 20, Stopped}, {30, 40, Stopped}, {50, 70, Stopped}}},
		"back into an outage":      {35, []int64{50}, Outages{{10, 20, Stopped}, {30, 35, Stopped}}},
		"back before every outage": {5, []int64{50}, Outages{}},
	} {
		assert.Equal(t, c.want, earlier.Ended(Stopped, c.now, c.ran...), name)
	}
}

// When there are more outages than the limit, the sum stays exact for recent times, and never
// underestimates for earlier ones.
func TestOutages_Limit(t *testing.T) {
	const n = 3 * MaxOutages
	var all Outages
	for i := int64(1); i <= n; i++ {
		all = all.Ended(Stopped, 100*i+7, 100*i)
	}
	require.Len(t, all, MaxOutages)
	recent, since := all.Exact()
	assert.Equal(t, Outage{since + 93, since + 100, Stopped}, recent[0])
	for i := int64(1); i <= n; i++ {
		got, exact := duration(all.Between(100*i, math.MaxInt64)), time.Duration(n-i+1)*7*time.Microsecond
		require.GreaterOrEqual(t, got, exact)
		if i == 1 || i > n-MaxOutages+1 {
			require.Equal(t, exact, got)
		}
	}
}

func TestOutages_SumDoesNotOverflow(t *testing.T) {
	assert.Positive(t, duration(Outages{{1, math.MaxInt64 / 2, Stopped}}.Between(Micros(time.Time{}), math.MaxInt64)))
}
