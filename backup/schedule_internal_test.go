package backup

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestMaxCopyAge(t *testing.T) {
	const day = 24 * time.Hour
	for _, test := range []struct {
		o    Options
		want time.Duration
	}{
		{Options{}, day},
		{Options{Every: time.Minute}, 24 * time.Minute},
		{Options{Every: 6 * time.Hour, KeepFor: 30 * day}, day},
		{Options{Every: 3 * day}, 3 * day},
		{Options{Every: math.MaxInt64}, math.MaxInt64},
		{Options{KeepFor: 14 * time.Hour}, 2 * time.Hour},
		{Options{KeepFor: time.Nanosecond}, time.Hour},
		{Options{Keep: 28}, 6 * time.Hour},
	} {
		o := test.o.WithDefaults("games.db")
		assert.Equal(t, test.want, o.maxCopyAge(), "%+v", test.o)
	}
}
