//go:build unix

package keep_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// BenchmarkRedact measures the CPU time for each save of a game of 200 units. The game is locked
// for that time.
func BenchmarkRedact(b *testing.B) {
	const saves = 500
	armies := register(b, open(b, savepoint.Memory, nil), keep.Kind[army]{Name: "army"})
	var cpu time.Duration
	for i := range b.N {
		id := fmt.Sprint(i)
		a, units := newArmy("pointers", 200*unitSize)
		for n := range saves {
			units[n%len(units)].X++
			_, err := armies.Save(b.Context(), id, a)
			require.NoError(b, err)
		}
		start := cpuTime(b)
		require.NoError(b, armies.Redact(b.Context(), id, func(a *army, _ *savepoint.Meta) error {
			a.Pointers[100].Name = ""
			return nil
		}))
		cpu += cpuTime(b) - start
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(cpu.Microseconds())/float64(b.N*saves), "cpu-µs/save")
}
