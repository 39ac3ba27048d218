package latency

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHistogram(t *testing.T) {
	var l Histogram
	for i := range 1000 {
		l.Add(time.Duration(i+1) * time.Microsecond)
	}
	require.InEpsilon(t, 500e3, float64(l.Quantile(0.5)), 0.04)
	require.InEpsilon(t, 990e3, float64(l.Quantile(0.99)), 0.04)
	var m Histogram
	m.Merge(&l)
	require.Equal(t, l.Quantile(0.9), m.Quantile(0.9))
	require.EqualValues(t, 1000, m.Count())
}
