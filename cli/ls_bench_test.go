package cli_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// BenchmarkLs_Server prints a column of the state for 10,000 machines of a running server.
func BenchmarkLs_Server(b *testing.B) {
	machines := size(10_000)
	path := playedFile(b, machines, 1)
	db, err := savepoint.Open(path, &savepoint.Options{Admin: true, NoVerify: true})
	require.NoError(b, err)
	defer db.Close()
	must(savepoint.Register(db, scores))
	b.ReportAllocs()
	for b.Loop() {
		runs(b, io.Discard, "ls", path, scores.Name, "-columns", "id,state.Points")
	}
	b.ReportMetric(float64(machines)*float64(b.N)/b.Elapsed().Seconds(), "rows/s")
}
