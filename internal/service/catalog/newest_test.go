package catalog

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (f *fake) newest(filter Filter) (ids []string) {
	filter.Newest = true
	require.NoError(f.t, f.kind.List(f.t.Context(), filter, func(e *Entry) bool {
		ids = append(ids, e.ID)
		return true
	}))
	return ids
}

func TestNewest_ReadsOnlyItsPage(t *testing.T) {
	for _, shared := range []bool{false, true} {
		f := newFake(t, config{shared: shared, large: 10_000})
		for i := range 1000 {
			f.store(f.next(fmt.Sprint("g", i), &game{phase: "over", label: fmt.Sprint("p", i%10), updated: int64(i) * 1e6}))
		}
		require.Equal(t, []string{"g999"}, f.newest(Filter{Limit: 1}))
		reads := 0
		f.onHead = func(string) error { reads++; return nil }
		require.Equal(t, []string{"g493", "g483"}, f.newest(Filter{Label: "p3", Limit: 2, Until: time.Unix(503, 0), After: "g503"}))
		require.Equal(t, 3, reads)
	}
}

// The index distinguishes only the times within four years of its creation.
func TestNewest_DistantTimes(t *testing.T) {
	f := newFake(t, config{large: 1000})
	const year = 365 * 24 * 3600e6
	for i, years := range []int64{-30, -20, -10, 0, 10, 20, 30} {
		f.store(f.next(fmt.Sprint(i), &game{phase: "over", label: "p", updated: years * year}))
	}
	want := []string{"6", "5", "4", "3", "2", "1", "0"}
	for n := 1; n <= len(want); n++ {
		require.Equal(t, want[:n], f.newest(Filter{Limit: n}))
	}
}

func TestNewest_AfterNeedsUntil(t *testing.T) {
	err := newFake(t, config{large: 1000}).kind.List(t.Context(), Filter{Newest: true, After: "g"}, nil)
	require.ErrorContains(t, err, "set Until and After")
}
