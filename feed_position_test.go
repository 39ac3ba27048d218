package savepoint

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// pastFile models the positions of a file: which record is at each of them.
type pastFile struct {
	eras    []engine.Era
	records []int // number of the record at each position, from 1
}

// TestHistory_Parted copies, restores, opens and writes files at random, and parses one file's
// position text in another. The position must be accepted if both files have the same records up to
// it. Otherwise the error must report where to resume, and the files must have the same records up
// to there.
func TestHistory_Parted(t *testing.T) {
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	accepted, refused, known := 0, 0, 0
	for range 2000 {
		records := 0
		files := []pastFile{{}}
		open := func(f *pastFile) {
			n := len(f.eras)
			if n > 0 && f.eras[n-1].After == uint64(len(f.records)) {
				n-- // the era assigned no position
			}
			f.eras = append(f.eras[:n:n], engine.Era{ID: rng.Uint64(), After: uint64(len(f.records))})
			f.records = f.records[:len(f.records):len(f.records)]
			for range rng.IntN(4) {
				records++
				f.records = append(f.records, records)
			}
		}
		open(&files[0])
		most := 10 << rng.IntN(5)
		for range 2 + rng.IntN(most) {
			f := files[rng.IntN(len(files))]
			if rng.IntN(most/3) == 0 {
				last := int(f.eras[len(f.eras)-1].After) // a backup can be taken at any time in an era
				f.records = f.records[:last+rng.IntN(len(f.records)-last+1)]
				files = append(files, f)
			}
			open(&files[rng.IntN(len(files))])
		}
		from, to := files[rng.IntN(len(files))], files[rng.IntN(len(files))]
		pos := uint64(rng.IntN(len(from.records) + 1))
		same := uint64(0)
		for same < pos && int(same) < len(to.records) && from.records[same] == to.records[same] {
			same++
		}
		text := withHistory(t, uint64(len(from.records)), from.eras...).PositionText(pos)
		got, err := withHistory(t, uint64(len(to.records)), to.eras...).ParsePosition(t.Context(), text)
		if same == pos {
			require.NoError(t, err)
			require.Equal(t, pos, got)
			accepted++
			continue
		}
		var he *HistoryError
		require.True(t, errors.As(err, &he), "%v: %d of %+v in %+v", err, pos, from, to)
		require.Equal(t, pos, he.At)
		require.LessOrEqual(t, he.Common, same)
		require.GreaterOrEqual(t, he.Common, commonAtLeast(from.eras, pos, same), "%d, the same up to %d: %+v in %+v", pos, same, from, to)
		refused++
		if he.Common == same {
			known++
		}
	}
	t.Log(accepted, "accepted,", refused, "refused,", known, "with the last common position")
	require.Greater(t, known, refused/4)
	_, err := withHistory(t, 5).ParsePosition(t.Context(), "no text of a position")
	require.ErrorIs(t, err, ErrBadCursor)
}

// commonAtLeast returns a lower bound for HistoryError.Common, for timelines that are identical up
// to position same. The bound comes from one of the eras that assigned positions up to pos: one
// that is at most twice as far back as the latest common era, or else the oldest.
func commonAtLeast(eras []engine.Era, pos, same uint64) uint64 {
	var ends []uint64 // of the eras, latest first
	common := 0       // the number of the latest common era, from 1
	for i := len(eras) - 1; i >= 0; i-- {
		if eras[i].After >= pos {
			continue
		}
		ends = append(ends, pos)
		if pos = eras[i].After; common == 0 && pos < same {
			common = len(ends)
		}
	}
	if common == 0 {
		return 0
	}
	return min(same, ends[min(2*common, len(ends))-1])
}
