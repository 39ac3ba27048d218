package bolt

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// BenchmarkLoad reads machines from the buckets, after a full check of the file and without one.
func BenchmarkLoad(b *testing.B) {
	const machines = 20_000
	var writes []engine.Write
	for i := range machines {
		writes = append(writes, writeOf(machineName(i), 0, 3, 2))
	}
	path := filepath.Join(b.TempDir(), "test.db")
	e, err := openWith(path, config{})
	require.NoError(b, err)
	for some := range slices.Chunk(writes, 1000) {
		require.NoError(b, commitSteps(e, stepOf(some...)))
	}
	require.NoError(b, e.Close())
	state := engine.LoadRange{Snapshot: engine.NewestSnapshot, SnapshotTo: engine.All, Events: true, To: engine.All}
	for name, c := range map[string]config{"small": {}, "large": asLarge} {
		b.Run(name, func(b *testing.B) {
			c.readOnly = true
			e := openAt(b, path, c)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if _, err := e.Load(b.Context(), writes[i%machines*7919%machines].Machine, state, func(engine.Item) error { return nil }); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
