package sorter

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSorter(t *testing.T) {
	for _, memory := range []int{1, 500, 1 << 20} {
		dir := t.TempDir()
		s := Sorter{Memory: memory, Dir: dir}
		r := rand.New(rand.NewPCG(1, uint64(memory)))
		var want [][]byte
		for range 500 {
			rec := make([]byte, r.IntN(20))
			for i := range rec {
				rec[i] = byte(r.IntN(4))
			}
			want = append(want, rec)
			require.NoError(t, s.Add(rec))
		}
		slices.SortFunc(want, bytes.Compare)
		for range 2 {
			var got [][]byte
			require.NoError(t, s.Each(func(rec []byte) error { got = append(got, bytes.Clone(rec)); return nil }))
			require.Len(t, got, len(want))
			for i := range want {
				require.True(t, bytes.Equal(want[i], got[i]), "record %d", i)
			}
		}
		stop := errors.New("enough")
		require.ErrorIs(t, s.Each(func([]byte) error { return stop }), stop)
		require.NoError(t, s.Close())
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		assert.Empty(t, left)
	}
}
