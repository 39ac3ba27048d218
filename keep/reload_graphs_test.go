//go:build slow

//lint:file-ignore U1000 The fields of the test types are used through reflection.

package keep_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
)

type friend struct {
	Name   string
	N      int
	Hits   atomic.Int64
	Hand   []int
	Friend *friend
}

type bench struct {
	Name string
	N    int
	Hits atomic.Int64
	Who  *friend
	conn chan int
}

type circle struct {
	A      *friend
	All    []*friend
	Boxed  []any
	Chairs []bench
	Cur    *bench
	Deck   []int
	Part   []int
	Cell   *int
	M      map[string]*friend
	Round  int
	Z      *friend
}

func init() { savepoint.RegisterType("friend", &friend{}) }

func (w *circle) String() string {
	var b strings.Builder
	seen := map[*friend]int{}
	var node func(n *friend)
	node = func(n *friend) {
		if k, ok := seen[n]; ok || n == nil {
			fmt.Fprint(&b, "#", k, " ")
			return
		}
		seen[n] = len(seen) + 1
		fmt.Fprint(&b, "(", n.Name, " ", n.N, n.Hits.Load(), n.Hand)
		node(n.Friend)
		b.WriteString(")")
	}
	for _, n := range slices.Concat(w.All, []*friend{w.A, w.Z, w.M["a"], w.M["b"], w.Boxed[0].(*friend)}) {
		node(n)
	}
	for i := range w.Chairs {
		c := &w.Chairs[i]
		fmt.Fprint(&b, "\n", c.Name, " ", c.N, c.Hits.Load(), c == w.Cur)
		node(c.Who)
	}
	fmt.Fprint(&b, "\n", w.Deck, w.Part, *w.Cell, w.Round)
	return b.String()
}

// After a repair, the room is either the stored game and the log says so, or what it was before
// with only the repaired value changed.
func TestRepaired_RandomGraphs(t *testing.T) {
	for seed := range long.Seeds(t, long.N(t, long.Pick(1, 4), 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r, count := rand.New(rand.NewPCG(seed, 1)), 0
			fresh := func() *friend { count++; return &friend{Name: fmt.Sprint("n", count), Hand: []int{count, 1}} }
			w := &circle{A: fresh(), Z: fresh(), All: []*friend{fresh(), fresh(), fresh()}, Boxed: []any{fresh()}, Deck: []int{1, 2, 3, 4}, Cell: new(int),
				M: map[string]*friend{"a": fresh(), "b": fresh()}, Chairs: []bench{{Name: "x", conn: make(chan int)}, {Name: "y", conn: make(chan int)}}}
			paths := []string{"A", "Z", "All[0]", "All[1]", "All[2]", "M[a]", "M[b]", "Boxed[0]"}
			nodes := func(w *circle) []*friend {
				return []*friend{w.A, w.Z, w.All[0], w.All[1], w.All[2], w.M["a"], w.M["b"], w.Boxed[0].(*friend)}
			}
			pick := func() *friend {
				if r.IntN(5) == 0 {
					return fresh()
				}
				return nodes(w)[r.IntN(8)]
			}
			moves := []func(){
				func() { w.A = pick() }, func() { w.Z = pick() }, func() { w.All[r.IntN(3)] = pick() }, func() { w.M["a"] = pick() },
				func() { w.Boxed[0] = pick() }, func() { pick().Friend = pick() }, func() { pick().Friend = nil }, func() { pick().N++ },
				func() { pick().Hits.Add(1) }, func() { pick().Hand[0]++ }, func() { w.Chairs[r.IntN(2)].Who = pick() }, func() { w.Cur = &w.Chairs[r.IntN(2)] },
				func() { w.Chairs[r.IntN(2)].Hits.Add(1) }, func() { w.Part = w.Deck[r.IntN(2) : 2+r.IntN(3)] }, func() { w.Cell = &w.Deck[r.IntN(4)] },
				func() { w.Cell = &pick().N }, func() { w.Deck[r.IntN(4)]++ }, func() { w.Part = pick().Hand },
			}
			h := hostOf(t, w)
			for step := range 12 {
				var done []int
				play := func(n int) {
					for range n {
						done = append(done, r.IntN(len(moves)))
						moves[done[len(done)-1]]()
					}
					done = append(done, -1)
				}
				play(3)
				w.Round++
				h.save()
				if r.IntN(5) == 0 {
					require.Empty(t, h.undo(), "step %d %v", step, done)
					require.Equal(t, load(t, h.store, "r").String(), w.String(), "step %d %v", step, done)
				}
				stored, dirty := nodes(w), false
				for range 1 + r.IntN(2) {
					n := r.IntN(3)
					play(n)
					dirty = dirty || n > 0
					k, value := r.IntN(8), 1000+r.IntN(1e6)
					expect := func(p *int) string { was := *p; *p = value; defer func() { *p = was }(); return w.String() }
					var want, logged, what string
					switch r.IntN(5) {
					case 0:
						what, want = "redact "+paths[k], expect(&stored[k].N)
						logged = h.redact(func(w *circle) { nodes(w)[k].N = value })
					case 1:
						what, want = paths[k]+".Hand[1]", expect(&stored[k].Hand[1])
					case 2:
						what, want = "Chairs[1].N", expect(&w.Chairs[1].N)
					case 3:
						what, want = "Deck[2]", expect(&w.Deck[2])
					default:
						what, want = paths[k]+".N", expect(&stored[k].N)
					}
					if !strings.HasPrefix(what, "redact") {
						logged = h.set(fmt.Sprint(what, "=", value))
					}
					where := fmt.Sprintf("step %d %v %s: %s", step, done, what, logged)
					require.True(t, dirty || logged == "", where)
					if logged != "" {
						want, dirty = load(t, h.store, "r").String(), false
					}
					require.Equal(t, want, w.String(), where)
					require.True(t, w.Chairs[0].conn != nil && w.Chairs[1].conn != nil, where)
					if logged != "" {
						for i, n := range nodes(w) {
							require.True(t, n == stored[i] || n.Name == stored[i].Name, where)
						}
						stored = nodes(w)
					}
				}
			}
		})
	}
}
