package bolt

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// BenchmarkBoltFullLoad commits groups to machines at random, as fast as possible, and reports the
// slowest two. Use it with -benchtime 15s.
func BenchmarkBoltFullLoad(b *testing.B) {
	for _, machines := range []int{10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint("machines=", machines), func(b *testing.B) { fullLoad(b, machines) })
	}
}

func fullLoad(b *testing.B, machines int) {
	const size = 57 // as 64 writers make them
	e, err := Open(filepath.Join(b.TempDir(), "test.db"), nil)
	require.NoError(b, err)
	defer func() { require.NoError(b, e.Close()) }()
	keys := make([]string, machines)
	memos := make([]engine.Memo, machines)
	seqs := make([]uint64, machines)
	for i := range keys {
		keys[i] = fmt.Sprintf("game/g-%06d", i)
	}
	steps := make([]engine.Step, size)
	out := make([]engine.Result, size)
	took := make([]time.Duration, 0, b.N+2)
	rng := rand.New(rand.NewPCG(1, 2))
	head := make([]byte, 60)
	base := make([]byte, 300)
	b.ResetTimer()
	for range b.N {
		for i := range steps {
			m := rng.IntN(machines)
			seqs[m]++
			w := engine.Write{Machine: keys[m], Memo: &memos[m], Kind: 1, Schema: 1, Expect: seqs[m] - 1, Seq: seqs[m], Head: head}
			w.Events = []engine.Event{{Bytes: fmt.Appendf(nil, `{"type":"played","seat":%d,"pieces":[%d,%d],"x":%d}`, rng.IntN(4), rng.IntN(32), rng.IntN(32), rng.IntN(1000))}}
			if seqs[m] == 1 {
				w.Snapshots = []engine.Snapshot{{Bytes: base}}
			}
			steps[i] = stepOf(w)
			out[i] = engine.Result{}
		}
		began := time.Now()
		require.NoError(b, e.Commit(context.Background(), steps, out))
		took = append(took, time.Since(began))
		for i := range out {
			require.NoError(b, out[i].Err)
		}
	}
	b.StopTimer()
	slices.Sort(took)
	b.ReportMetric(float64(size*b.N)/b.Elapsed().Seconds(), "events/s")
	b.ReportMetric(took[len(took)-1].Seconds()*1e3, "slowest-ms")
	b.ReportMetric(took[max(len(took)-2, 0)].Seconds()*1e3, "second-ms")
	b.ReportMetric(took[len(took)*999/1000].Seconds()*1e3, "p99.9-ms")
}
