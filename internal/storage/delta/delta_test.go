package delta

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// roundTrip returns the delta from base to result, after checking that it leads there.
func roundTrip(t *testing.T, base, result []byte) []byte {
	t.Helper()
	d := Append(nil, base, result)
	for _, apply := range []func(base, d []byte) ([]byte, error){Apply, new(Follower).Next} {
		got, err := apply(base, d)
		require.NoError(t, err)
		require.True(t, bytes.Equal(result, got))
	}
	return d
}

func TestApply_StoredFormat(t *testing.T) {
	d := []byte{0xe3, 0x06, 0x92, 0x83, 2, '1', '2', 8, 3, 0, 13, 3, 1, '9'}
	got, err := Apply([]byte("678-345"), d)
	require.NoError(t, err)
	require.Equal(t, "123456789", string(got))
	require.False(t, Standalone(d))
}

func TestAppend_SizeFollowsTheChange(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var units [][]byte
	for i := range 20_000 {
		units = append(units, fmt.Appendf(nil, "{ID:%d,Health:%d,Place:%d}", i, random.IntN(100), random.Uint32()))
	}
	var thinned [][]byte
	for chunk := range slices.Chunk(units, 100) {
		thinned = append(thinned, chunk[10:]...)
	}
	for name, c := range map[string]struct {
		units [][]byte
		most  int
	}{
		"unchanged":     {units, 16},
		"inserted":      {slices.Insert(slices.Clone(units), 9000, []byte("{new}")), 32},
		"rotated":       {slices.Concat(units[7000:], units[:7000]), 128},
		"many removals": {thinned, 200 * 64},
	} {
		d := roundTrip(t, bytes.Join(units, nil), bytes.Join(c.units, nil))
		require.LessOrEqual(t, len(d), c.most, name)
	}
}

func TestApply_RejectsAnyDamage(t *testing.T) {
	base := []byte("Seats: Ann, Bob; Score: 12; Turn: Ann")
	d := roundTrip(t, base, []byte("Seats: Ann, Bob; Score: 345; Turn: Bob"))
	for i := range d {
		flipped := bytes.Clone(d)
		flipped[i] ^= 4
		for _, damaged := range [][]byte{flipped, d[:i]} {
			_, err := Apply(base, damaged)
			require.ErrorIs(t, err, ErrMisfit)
		}
	}
	_, err := Apply(bytes.ToUpper(base), d)
	require.ErrorIs(t, err, ErrMisfit)
}

func TestApply_LimitsRepetition(t *testing.T) {
	base := bytes.Repeat([]byte("abcdefgh"), MaxRepeated)
	twice := bytes.Repeat(base, 2)
	d := binary.BigEndian.AppendUint32(nil, crc32.Checksum(twice, castagnoli))
	for _, distance := range []int{0, -len(base)} {
		d = binary.AppendVarint(append(d, 0), int64(distance))
		d = binary.AppendUvarint(d, uint64(len(base)))
	}
	d = append(d, 0)
	var err error
	require.Zero(t, testing.AllocsPerRun(10, func() { _, err = Apply(base, d) }))
	require.ErrorIs(t, err, ErrMisfit)
	roundTrip(t, base, twice)
}

func TestFollower_KeepsTheLatestResult(t *testing.T) {
	var f Follower
	var state []byte
	for i := range 5 {
		want := fmt.Appendf(nil, "Seats: Ann, Bob; Score: %d; Turn: Ann", i)
		d := Append(nil, state, want)
		next, err := f.Next(state, d)
		require.NoError(t, err)
		state = next

		for range 2 {
			_, err = f.Next(state, append([]byte("crc!\x28"), make([]byte, 40)...))
			require.ErrorIs(t, err, ErrMisfit)
		}
		require.Equal(t, want, state)
	}
}

func FuzzApply(f *testing.F) {
	base := []byte("Seats: Ann, Bob; Score: 12; Turn: Ann")
	f.Add(base, Append(nil, base, []byte("Turn: Ann; Seats: Ann, Bob, Cy")))
	f.Add(base, bytes.Repeat(base, 40))
	f.Fuzz(func(t *testing.T, base, input []byte) {
		size := 0 // what Apply allocates, even if the checksum is wrong
		eachPiece(base, input, func(piece []byte) { size += len(piece) })
		require.LessOrEqual(t, size, len(base)+len(input)+MaxRepeated)
		if got, err := Apply(base, input); err == nil {
			require.Equal(t, size, cap(got))
		}
		roundTrip(t, base, input)
		require.True(t, Standalone(roundTrip(t, nil, input)))
	})
}
