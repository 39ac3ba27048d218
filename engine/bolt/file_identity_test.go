//go:build slow

package bolt

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/sys/fileid"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestHistory_Eras opens a file many times, mostly without a write, and sometimes after its last
// positions were lost. Each position stays in the era that assigned it, and no number of opens
// without a write displaces an era.
func TestHistory_Eras(t *testing.T) {
	seed := long.Seed(t)
	for _, writes := range long.Pick([]int{10}, []int{0, 1, 10, 100}) { // per 100 opens
		rng := rand.New(rand.NewPCG(seed, uint64(writes)))
		e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{})
		var gave []uint64 // the ID of the era that assigned each position
		var latest engine.Era
		open := func(tx *buckets.Tx) (eras []engine.Era, err error) {
			if eras, err = layout.BeginEra(tx, uint64(len(gave))); err == nil {
				latest = eras[len(eras)-1]
			}
			return eras, err
		}
		// A test must not stop inside of the transaction: closing the file would wait for it.
		require.NoError(t, e.update(func(tx *buckets.Tx) error {
			seen := map[uint64]bool{}
			for range 3 * layout.MaxEras {
				eras, err := open(tx)
				switch {
				case err != nil:
					return err
				case seen[latest.ID]:
					return errors.New("two openings of copies must differ")
				case latest.After != uint64(len(gave)):
					return fmt.Errorf("the era begins after %d, the last position is %d", latest.After, len(gave))
				case len(eras) > layout.MaxEras:
					return fmt.Errorf("%d eras are kept", len(eras))
				}
				seen[latest.ID] = true
				if rng.IntN(100) < writes {
					for range 1 + rng.IntN(3) {
						gave = append(gave, latest.ID)
					}
				}
				if rng.IntN(50) == 0 {
					gave = gave[:max(0, len(gave)-rng.IntN(5))]
				}
			}
			return nil
		}))
		var eras []engine.Era
		require.NoError(t, e.update(func(tx *buckets.Tx) (err error) {
			eras, err = open(tx)
			return err
		}))
		if writes < 30 {
			require.Zero(t, eras[0].After, "all eras that gave positions are there")
		} else {
			require.Equal(t, layout.MaxEras, len(eras))
		}
		for i, id := range gave {
			at := -1
			for k := range eras {
				if eras[k].After <= uint64(i) {
					at = k
				}
			}
			if at >= 0 {
				require.Equal(t, id, eras[at].ID, "position %d", i+1)
			}
		}
	}
}

// TestMark_Original checks that only the file that was closed is opened without a check of all
// pages. A new file in its place, which may have the same inode number, is checked. So is a file
// whose mark lacks the creation time, as in the first released version.
func TestMark_Original(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	whole := func() bool {
		e, err := openWith(path, config{fullCheckBytes: 1})
		require.NoError(t, err)
		defer func() { require.NoError(t, e.Close()) }()
		return e.report.Check.Whole
	}
	require.True(t, whole(), "new")
	if id := fileid.At(path); id.Number == 0 || id.Born == 0 {
		t.Skip("this file system does not tell when a file was made")
	}
	require.False(t, whole())
	for range 3 {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, os.Remove(path))
		require.NoError(t, os.WriteFile(path, b, 0o600))
		require.True(t, whole(), "a copy in its place")
		require.False(t, whole())
	}
	change(t, path, func(tx *bbolt.Tx) error {
		h, payload, err := format.ParseValue(tx.Bucket(buckets.Meta).Get(buckets.MarkKey), layout.LongestMeta)
		require.NoError(t, err)
		h.Seq = 0
		return tx.Bucket(buckets.Meta).Put(buckets.MarkKey, format.AppendValue(nil, &h, slices.Clone(payload), nil))
	})
	require.True(t, whole(), "an older mark")
}

// TestIdentity_LongestStrings checks the two strings in a file's identity at 255 bytes, the most
// that their length byte can hold.
func TestIdentity_LongestStrings(t *testing.T) {
	longest := strings.Repeat("x", 255)
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{version: longest + "cut off"})
	require.Equal(t, longest, e.report.Identity.Library)

	payload := append([]byte{255}, longest...) // another application's ID
	payload = append(payload, make([]byte, 28)...)
	value := format.AppendValue(nil, &format.Header{Type: format.TypeFile, Raw: uint32(len(payload))}, payload, nil)
	_, err := layout.ParseIdentity(value, func() bool { return true })
	require.ErrorIs(t, err, engine.ErrForeign)
}
