package heads

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// known is the model's entry for a machine.
type known struct {
	Head
	unsure bool
}

func (m *known) matches(q *Query) bool {
	if !strings.HasPrefix(m.ID, q.Prefix) {
		return false
	}
	return m.unsure || ((q.Label == "" || m.Unasked || slices.Contains(m.Labels, q.Label)) && (q.Phase == "" || m.Phase == q.Phase) &&
		(q.Deleted || !m.Deleted) && q.Since <= m.Updated && m.Updated <= q.Until)
}

// machines generates random heads and queries. Their times are multiples of the unit of a stamp, so
// that an Index returns exactly the machines that match.
type machines struct {
	*rand.Rand
	ids int
}

func (r machines) id() string { return fmt.Sprintf("%x", r.IntN(r.ids)) }

func (r machines) time() int64 { return int64(r.IntN(50)) << unit }

func (r machines) label() string {
	if r.IntN(3) == 0 {
		return fmt.Sprint("player", r.IntN(r.ids))
	}
	return []string{"open", "closed", "fast"}[r.IntN(3)]
}

func (r machines) phase() string {
	return []string{"waiting", "playing", "over", "lost"}[min(r.IntN(90)/29, 3)]
}

func (r machines) head() Head {
	h := Head{ID: r.id(), Phase: r.phase(), Deleted: r.IntN(9) == 0, Updated: r.time(), Unasked: r.IntN(50) == 0}
	for range r.IntN(4) {
		h.Labels = append(h.Labels, r.label())
	}
	slices.Sort(h.Labels)
	h.Labels = slices.Compact(h.Labels)
	if h.Unasked {
		h.Labels = nil
	}
	return h
}

func (r machines) query() *Query {
	q := &Query{Deleted: r.IntN(2) == 0, Since: math.MinInt64, Until: math.MaxInt64}
	if r.IntN(2) == 0 {
		q.Label = r.label()
	}
	if r.IntN(2) == 0 {
		q.Phase = r.phase()
	}
	if r.IntN(3) == 0 {
		q.Since = r.time()
	}
	if r.IntN(3) == 0 {
		q.Until = r.time()
	}
	if r.IntN(4) == 0 {
		q.Prefix = r.id()[:1]
	}
	return q
}

// change applies a random change to a machine, in both the index and the model.
func (r machines) change(x *Index, all map[string]*known) {
	h := r.head()
	old := all[h.ID]
	switch n := r.IntN(20); {
	case n == 0:
		x.Remove(h.ID)
		delete(all, h.ID)
	case n == 1:
		x.Doubt(h.ID)
		all[h.ID] = &known{Head: Head{ID: h.ID}, unsure: true}
		if old != nil {
			all[h.ID].Head = old.Head
		}
	case n < 5 && old != nil:
		x.Asked(h.ID, h.Labels)
		if old.Unasked && !old.unsure {
			asked := *old
			asked.Labels, asked.Unasked = h.Labels, false
			all[h.ID] = &asked
		}
	default:
		x.Put(&h)
		all[h.ID] = &known{Head: h}
	}
}

// TestIndex compares the pages of random queries with a filter over all heads, while machines
// change.
func TestIndex(t *testing.T) {
	for seed := range long.Seeds(t, 1) {
		r := machines{rand.New(rand.NewPCG(seed, 1)), 3000}
		x, all := New(25<<unit), map[string]*known{}
		for range 6000 {
			r.change(x, all)
		}
		for range long.N(t, 60, 1000) {
			for range 100 {
				r.change(x, all)
			}
			q, n := r.query(), 1+r.IntN(300)
			var want, got []string
			for id, m := range all {
				if m.matches(q) {
					want = append(want, id)
				}
			}
			slices.Sort(want)
			for from, after, more := "", false, true; more; after = true {
				page := x.Find(q, from, after, n)
				if more = len(page) == n; more {
					from = page[n-1]
				}
				got = append(got, page...)
			}
			require.Equal(t, want, got, "%+v", q)
			require.Equal(t, len(all), x.Len())
		}
		assert.Greater(t, len(x.all.pieces), 4)
		for id := range all {
			x.Remove(id)
		}
		assert.Empty(t, x.all.pieces)
		assert.Empty(t, x.labels)
	}
}

// million returns an index of a million machines. Each has two labels: a player who is in ten
// games, and either "open" or "closed".
func million() *Index {
	x := New(0)
	phases := []string{"waiting", "playing", "over"}
	for i := range 1_000_000 {
		h := Head{ID: fmt.Sprintf("game-%08d", i), Phase: phases[i%3], Updated: int64(i%3600) * 1e6, Labels: []string{[]string{"open", "closed"}[i%2], fmt.Sprint("player:", i%100_000)}}
		if i == 900_000 {
			h.Phase = "lost"
		}
		x.Put(&h)
	}
	return x
}

// BenchmarkRead builds an index of a million machines, and reports its memory use.
func BenchmarkRead(b *testing.B) {
	memory := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for b.Loop() {
		before := memory()
		x := million()
		b.ReportMetric((memory()-before)/1e6, "B/machine")
		runtime.KeepAlive(x)
	}
}

// BenchmarkFind looks up 20 of a million machines, with queries that match all, some, few or none
// of them.
func BenchmarkFind(b *testing.B) {
	x := million()
	for name, q := range map[string]Query{
		"all": {}, "player": {Label: "player:77"}, "rare phase": {Phase: "lost"}, "label and rare phase": {Label: "open", Phase: "lost"}, "label and no phase": {Label: "closed", Phase: "lost"},
		"none is idle": {Until: -1}, "none is busy": {Since: 1e12}, "label, phase and few times": {Label: "open", Phase: "over", Since: 3599e6, Until: 3599e6},
	} {
		if q.Since == 0 && q.Until == 0 {
			q.Since, q.Until = math.MinInt64, math.MaxInt64
		}
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				x.Find(&q, "", false, 20)
			}
		})
	}
}

// BenchmarkPut updates the time of machines that have two labels.
func BenchmarkPut(b *testing.B) {
	x, r := million(), rand.New(rand.NewPCG(1, 1))
	for n := int64(0); b.Loop(); n++ {
		i := r.IntN(1_000_000)
		x.Put(&Head{ID: fmt.Sprintf("game-%08d", i), Phase: "playing", Updated: 1e11 + n<<unit, Labels: []string{[]string{"open", "closed"}[i%2], fmt.Sprint("player:", i%100_000)}})
	}
}
