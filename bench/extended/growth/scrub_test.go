package growth

import (
	"fmt"
	"testing"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/stretchr/testify/require"
)

// BenchmarkScrub runs one scrub of an aged file without pauses. It reports the bytes read as a
// multiple of the file's size, and of its pages in use, which include the journal.
func BenchmarkScrub(b *testing.B) {
	for _, finished := range agedSizes() {
		b.Run(fmt.Sprint("finished=", finished), func(b *testing.B) {
			e, err := bolt.Open(agedFile(b, finished), nil)
			require.NoError(b, err)
			defer func() { require.NoError(b, e.Close()) }()
			size, err := e.Size(b.Context())
			require.NoError(b, err)
			pass := engine.Pass{
				Rest:  func(string, int64) error { return nil },
				Found: func(d *engine.Damage, _ []byte) { b.Error(d) },
			}
			var c cost
			for b.Loop() {
				c = costOf(b, func() {
					report, err := e.Scrub(b.Context(), pass)
					require.NoError(b, err)
					require.True(b, report.OK())
				})
			}
			reportCost(b, "scrub", c)
			b.ReportMetric(float64(c.read)/float64(size.FileBytes), "read/file")
			b.ReportMetric(float64(c.read)/float64(size.FileBytes-size.FileFree), "read/used")
		})
	}
}
