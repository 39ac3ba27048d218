//go:build unix

package write_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// BenchmarkGo measures the CPU time per event when one goroutine appends to 2,000 cached machines
// without waiting. The time includes the committer and the engine. To exclude the disk, put TMPDIR
// on a memory file system.
func BenchmarkGo(b *testing.B) { benchmarkGo(b, nil, false) }

// BenchmarkGoRef is BenchmarkGo with a Ref for each machine.
func BenchmarkGoRef(b *testing.B) { benchmarkGo(b, nil, true) }

// BenchmarkGoEncrypted is BenchmarkGo with Options.Encryption.
func BenchmarkGoEncrypted(b *testing.B) {
	benchmarkGo(b, &savepoint.Options{Encryption: encryption.File(dbtest.KeyFile(b, 1))}, false)
}

func benchmarkGo(b *testing.B, o *savepoint.Options, byRef bool) {
	ctx := b.Context()
	db := dbtest.Open(b, filepath.Join(b.TempDir(), "game.db"), o)
	s := counter.Register(b, db)
	ids := make([]string, 2000)
	refs := make([]savepoint.Ref[counter.State], len(ids))
	for i := range ids {
		ids[i] = fmt.Sprintf("g-%05d", i)
		refs[i] = s.Ref(ids[i])
		refs[i].Go(ctx, counter.Counted{By: 1, Card: "7H", Note: counter.LongNote})
	}
	require.NoError(b, db.Flush(ctx))
	var last *savepoint.Ack
	b.ReportAllocs()
	b.ResetTimer()
	start := dbtest.ProcessorTime(b)
	for i := range b.N {
		if byRef {
			last = refs[i%len(refs)].Go(ctx, counter.Counted{By: 1, Card: "7H", Note: counter.LongNote})
		} else {
			last = s.Go(ctx, ids[i%len(ids)], counter.Counted{By: 1, Card: "7H", Note: counter.LongNote})
		}
	}
	require.NoError(b, last.Err())
	b.ReportMetric(float64(dbtest.ProcessorTime(b)-start)/float64(b.N), "cpu-ns/event")
}
