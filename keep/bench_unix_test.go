//go:build unix

package keep_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/stretchr/testify/require"
)

// An army holds its units in one of four ways. Its fields are exported for encoding/json.
type army struct {
	Tick     int
	Values   []unit           `json:",omitempty"`
	Pointers []*unit          `json:",omitempty"`
	ByName   map[string]*unit `json:",omitempty"`
	Any      []any            `json:",omitempty"`
	Selected *unit            `json:"-"`
}

type unit struct {
	ID, HP int
	Name   string
	X, Y   float64
	Alive  bool
	Items  []int
	Army   *army `json:"-"`
}

func init() { savepoint.RegisterType("unit", &unit{}) }

// unitSize is about the size of a unit in JSON.
const unitSize = 88

// newArmy returns an army of about size bytes in JSON, and pointers to its units.
func newArmy(shape string, size int) (*army, []*unit) {
	a, r, n := new(army), rand.New(rand.NewPCG(1, 2)), size/unitSize
	values, units := make([]unit, n), make([]*unit, n)
	for i := range n {
		u := unit{ID: i, HP: 100, Name: fmt.Sprint("unit-", i), X: float64(r.IntN(9999)) / 8, Y: float64(r.IntN(9999)) / 8, Alive: true, Items: r.Perm(3)}
		if values[i], units[i] = u, &values[i]; shape != "values" {
			u.Army, units[i] = a, &u
		}
	}
	switch shape {
	case "values":
		a.Values = values
	case "pointers", "selecting":
		a.Pointers, a.Selected = units, units[0]
	case "any":
		for _, u := range units {
			a.Any = append(a.Any, u)
		}
	case "map":
		a.ByName = map[string]*unit{}
		for _, u := range units {
			a.ByName[u.Name] = u
		}
	}
	return a, units
}

type counter struct{ N int }

type counted struct{ By int }

func (e counted) Apply(c *counter, _ savepoint.Meta) error { c.N += e.By; return nil }

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkSave compares the CPU time of saving a small change with the time for json.Marshal of
// the same struct plus one append of an event to a tiny state. Both write to a file, and they
// alternate. One operation is 100 of each, which includes one snapshot.
func BenchmarkSave(b *testing.B) {
	const batch = 100
	for _, size := range []int{10_000, 1_000_000} {
		for _, shape := range []string{"values", "pointers", "any", "map", "selecting"} {
			b.Run(fmt.Sprintf("%dKB/%s", size/1000, shape), func(b *testing.B) {
				armies := register(b, open(b, filepath.Join(b.TempDir(), "keep.db"), nil), keep.Kind[army]{Name: "army"})
				counters, err := savepoint.Register(open(b, filepath.Join(b.TempDir(), "events.db"), nil),
					savepoint.Kind[counter]{Name: "counter", Events: savepoint.Events[counter]{"counted": counted{}}, Unrecorded: true})
				require.NoError(b, err)
				a, units := newArmy(shape, size)
				r := rand.New(rand.NewPCG(3, 4))
				measure := func(n int, fn func() error) time.Duration {
					start := cpuTime(b)
					for range n {
						a.Tick++
						units[r.IntN(len(units))].HP--
						if err := fn(); err != nil {
							b.Fatal(err)
						}
					}
					return cpuTime(b) - start
				}
				save := func() error {
					if shape == "selecting" { // Each save changes which values are shared.
						a.Selected = units[a.Tick%len(units)]
					}
					_, err := armies.Save(b.Context(), "a", a)
					return err
				}
				peer := func() error {
					if _, err := json.Marshal(a); err != nil {
						return err
					}
					_, err := counters.Append(b.Context(), "c", counted{1})
					return err
				}
				measure(20, save) // The first writes of a kind get extra checks.
				measure(20, peer)
				var saving, marshaling time.Duration
				for b.Loop() {
					saving += measure(batch, save)
					tick, hp := a.Tick, make([]int, len(units))
					for i, u := range units {
						hp[i] = u.HP
					}
					marshaling += measure(batch, peer)
					for i, u := range units {
						a.Tick, u.HP = tick, hp[i]
					}
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(saving.Microseconds())/float64(b.N*batch), "cpu-µs/save")
				b.ReportMetric(float64(marshaling.Microseconds())/float64(b.N*batch), "cpu-µs/json+append")
				b.ReportMetric(float64(saving)/float64(marshaling), "ratio")
				b.ReportMetric(float64(len(lastPatch(b, armies, "a"))), "B/patch")
			})
		}
	}
}

// BenchmarkReload measures the CPU time of taking back a small move, with Reload if it is unsaved
// and with Revert if it is saved.
func BenchmarkReload(b *testing.B) {
	for _, undo := range []string{"Reload", "Revert"} {
		for _, shape := range []string{"values", "pointers", "any", "map"} {
			b.Run(undo+"/"+shape, func(b *testing.B) {
				armies := inMemory(b, keep.Kind[army]{})
				a, _ := newArmy(shape, 10_000)
				save(b, armies, "a", a)
				var spent time.Duration
				for b.Loop() {
					a.Tick++
					a.last().HP--
					if undo == "Revert" {
						save(b, armies, "a", a)
					}
					start := cpuTime(b)
					if undo == "Revert" {
						must(armies.Revert(b.Context(), "a", a, savepoint.BeforeLast()))
					} else {
						must(armies.Reload(b.Context(), "a", a))
					}
					spent += cpuTime(b) - start
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(float64(spent.Microseconds())/float64(b.N), "cpu-µs/op")
			})
		}
	}
}

// last returns one of the army's units.
func (a *army) last() *unit {
	switch {
	case a.Values != nil:
		return &a.Values[len(a.Values)-1]
	case a.Pointers != nil:
		return a.Pointers[len(a.Pointers)-1]
	case a.Any != nil:
		return a.Any[len(a.Any)-1].(*unit)
	}
	return a.ByName[fmt.Sprint("unit-", len(a.ByName)-1)]
}
