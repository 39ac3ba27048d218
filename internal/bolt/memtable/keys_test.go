package memtable

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// addKey records a write to a machine in the memtable.
func addKey(t *Table, key string) { t.Add(Entry{}, []Span{{Machine: key}}) }

// Pages of keys match a sorted set while keys are added and generations are frozen.
func TestMemtableKeys_Model(t *testing.T) {
	r := rand.New(rand.NewPCG(long.Seed(t), 0))
	key := func() string { return fmt.Sprintf("%c/%03d", 'a'+r.IntN(3), r.IntN(200)) }
	m := New()
	model := map[string]bool{}
	defer m.Reset()
	for i := range 300 {
		for range r.IntN(6) {
			k := key()
			addKey(m, k)
			model[k] = true
		}
		if i%70 == 69 {
			m.Freeze()
		}
		prefix := key()[:r.IntN(4)]
		from := key()[:r.IntN(6)]
		limit := 1 + r.IntN(40)
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(k string) bool { return k < from || !strings.HasPrefix(k, prefix) })
		got := m.Keys(prefix, from).First(from, limit)
		require.Equal(t, strings.Join(want[:min(limit, len(want))], " "), strings.Join(got, " "), "prefix %q from %q", prefix, from)
	}
}

// A page does not copy all keys, even during a checkpoint and with new machines between pages.
func TestMemtableKeys_PageCost(t *testing.T) {
	const machines, pages = 20_000, 200
	m := New()
	defer m.Reset()
	for i := range machines {
		addKey(m, fmt.Sprint("m", i))
		if i == machines/2 {
			m.Freeze()
		}
	}
	m.Keys("", "")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range pages {
		addKey(m, fmt.Sprint("m", i, "+"))
		require.Len(t, m.Keys("m", "").First("", 20), 20)
	}
	runtime.ReadMemStats(&after)
	require.Less(t, (after.TotalAlloc-before.TotalAlloc)/pages, uint64(machines), "bytes per page")
}
