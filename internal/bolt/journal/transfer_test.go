package journal

import (
	"errors"
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/require"
)

// TestTransfer checks that a transfer writes the same bytes as a sequence of Appends, and stops at
// the same group when the ring is full. The same holds for a transfer in two consecutive parts.
func TestTransfer(t *testing.T) {
	full := 0
	for seed := range long.Seeds(t, 100) {
		one, many := newWorld(t, seed, seed%2 == 0), newWorld(t, seed, seed%2 == 0)
		var payloads []string
		for range 5 + one.rng.IntN(30) {
			payloads = append(payloads, one.payload())
		}
		n := 0
		var err error
		for ; n < len(payloads) && err == nil; n++ {
			if err = one.append(payloads[n]); err != nil {
				break
			}
		}
		transfer := func(from, to int) error {
			var g Group
			return many.j.Transfer(func() *Group {
				if from == to {
					return nil
				}
				g.Reset()
				_, _ = g.Write([]byte(payloads[from]))
				from++
				return &g
			})
		}
		half := n / 2
		require.NoError(t, transfer(0, half))
		if got := transfer(half, len(payloads)); err == nil {
			require.NoError(t, got)
		} else {
			full++
			require.ErrorIs(t, got, err)
		}
		require.Equal(t, one.j.State(), many.j.State())
		require.Equal(t, one.disk.cache, many.disk.cache)
		require.Equal(t, one.disk.plate, many.disk.plate)
	}
	require.Greater(t, full, 10)
}

// TestTransfer_Fails: an error of the disk stops the journal.
func TestTransfer_Fails(t *testing.T) {
	for _, at := range []string{"write", "sync"} {
		w := newWorld(t, 1, false)
		once := true
		w.disk.fault = func(_ int, name string) bool { return name == at }
		err := w.j.Transfer(func() *Group {
			if !once {
				return nil
			}
			once = false
			g := new(Group)
			_, _ = g.Write([]byte("group"))
			return g
		})
		require.ErrorIs(t, err, ErrStopped, at)
		require.True(t, errors.Is(w.j.Err(), ErrStopped))
	}
}
