//go:build unix

package savepoint_test

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
)

// processorTime returns the user and system CPU time that the process has used so far.
func processorTime(tb testing.TB) time.Duration {
	var u syscall.Rusage
	require.NoError(tb, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkGo measures the CPU time per event when one goroutine appends to 2,000 cached machines
// without waiting. The time includes the committer and the engine. To exclude the disk, put TMPDIR
// on a memory file system.
func BenchmarkGo(b *testing.B) { benchmarkGo(b, nil, false) }

// BenchmarkGoRef is BenchmarkGo with a Ref for each machine.
func BenchmarkGoRef(b *testing.B) { benchmarkGo(b, nil, true) }

// BenchmarkGoEncrypted is BenchmarkGo with Options.Encryption.
func BenchmarkGoEncrypted(b *testing.B) {
	benchmarkGo(b, &savepoint.Options{Encryption: encryption.File(keyFile(b, 1))}, false)
}

func benchmarkGo(b *testing.B, o *savepoint.Options, byRef bool) {
	ctx := b.Context()
	db := open(b, filepath.Join(b.TempDir(), "game.db"), o)
	s := counters(b, db)
	ids := make([]string, 2000)
	refs := make([]savepoint.Ref[counter], len(ids))
	for i := range ids {
		ids[i] = fmt.Sprintf("g-%05d", i)
		refs[i] = s.Ref(ids[i])
		refs[i].Go(ctx, counted{1, "7H", longNote})
	}
	require.NoError(b, db.Flush(ctx))
	var last *savepoint.Ack
	b.ReportAllocs()
	b.ResetTimer()
	start := processorTime(b)
	for i := range b.N {
		if byRef {
			last = refs[i%len(refs)].Go(ctx, counted{1, "7H", longNote})
		} else {
			last = s.Go(ctx, ids[i%len(ids)], counted{1, "7H", longNote})
		}
	}
	require.NoError(b, last.Err())
	b.ReportMetric(float64(processorTime(b)-start)/float64(b.N), "cpu-ns/event")
}

// BenchmarkLoadFromFile measures the CPU time of a Load that rebuilds a machine from its initial
// state and 60 records, because nothing is cached.
func BenchmarkLoadFromFile(b *testing.B) {
	ctx := b.Context()
	db := open(b, filepath.Join(b.TempDir(), "game.db"), &savepoint.Options{Cache: savepoint.CacheOptions{Off: true}})
	s := counters(b, db)
	ids := make([]string, 50)
	for i := range ids {
		ids[i] = fmt.Sprintf("g-%05d", i)
		for range 60 {
			s.Go(ctx, ids[i], counted{1, "7H", longNote})
		}
	}
	require.NoError(b, db.Flush(ctx))
	b.ReportAllocs()
	b.ResetTimer()
	start := processorTime(b)
	for i := range b.N {
		if _, err := s.Load(ctx, ids[i%len(ids)]); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(processorTime(b)-start)/float64(b.N), "cpu-ns/load")
}
