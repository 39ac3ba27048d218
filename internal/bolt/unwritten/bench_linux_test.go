package unwritten

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkReset measures what Reset adds to opening a file. Written and unwritten extents
// alternate in it, as in a restored file, and a reserve of 16 MiB follows. In the case "cached", a
// program has read that reserve.
func BenchmarkReset(b *testing.B) {
	const step, reserve = 64 << 10, 16 * mib
	for _, extents := range []int64{2, 10_000} {
		if testing.Short() && extents > 2 {
			continue
		}
		f := allocated(b, extents*step+reserve)
		for at := int64(0); at < extents*step; at += 2 * step {
			_, err := f.WriteAt(make([]byte, step), at)
			require.NoError(b, err)
		}
		require.NoError(b, f.Sync())
		for _, state := range []string{"uncached", "cached"} {
			b.Run(fmt.Sprint(extents, "-extents/", state), func(b *testing.B) {
				buf := make([]byte, reserve)
				for b.Loop() {
					if state == "cached" {
						b.StopTimer()
						_, err := f.ReadAt(buf, extents*step)
						require.NoError(b, err)
						b.StartTimer()
					}
					_, err := Reset(f)
					require.NoError(b, err)
				}
			})
		}
	}
}
