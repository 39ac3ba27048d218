//go:build slow

package bolt

import (
	"bytes"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// storedBit is a bit of a key in a file.
type storedBit struct {
	bucket string // "" if the key is the name of a bucket
	key    string
	at     int64 // offset of the byte in the file
	bit    byte
}

// keyBits returns all bits of all keys of a closed file, those of the buckets' names too.
func keyBits(t testing.TB, path string) (bits []storedBit) {
	t.Helper()
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	add := func(bucket string, key, rest []byte) {
		whole := append(bytes.Clone(key), rest...)
		found := 0
		for at := 0; ; at++ {
			i := bytes.Index(raw[at:], whole)
			if i < 0 {
				break
			}
			found++
			at += i
			for n := range len(key) * 8 {
				bits = append(bits, storedBit{bucket, string(key), int64(at + n/8), 1 << (n % 8)})
			}
		}
		require.Positive(t, found, "%s %x", bucket, key)
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(k, v []byte) error {
				add(string(name), k, v[:min(len(v), 200)])
				return nil
			})
		})
	}))
	return bits
}

// TestKeys_EachBit flips a bit of a key in a closed file, opens the file, reads everything,
// appends, and reads again. Anything incorrect must be reported.
func TestKeys_EachBit(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	path, want := featuresFile(t, config{journalBytes: 64 << 10})
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	bits := keyBits(t, path)
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	rng.Shuffle(len(bits), func(i, j int) { bits[i], bits[j] = bits[j], bits[i] })
	n := long.N(t, 150, len(bits))
	t.Logf("%d of %d bits, seed %d", n, len(bits), seed)
	bad := t.TempDir() + "/bad.db"
	for _, b := range bits[:n] {
		changed := bytes.Clone(raw)
		changed[b.at] ^= b.bit
		require.NoError(t, os.WriteFile(bad, changed, 0o600))
		for _, o := range []config{{readOnly: true}, {journalBytes: 64 << 10}} {
			silent := useDamaged(t, bad, o, want)
			require.Empty(t, silent, "seed %d: bit %#x of byte %d, in key %x of %q", seed, b.bit, b.at, b.key, b.bucket)
		}
	}
}

// TestKeys_Mended checks that opening for writing recovers a value whose key has a flipped bit. The
// value is intact, and its header identifies the correct key.
func TestKeys_Mended(t *testing.T) {
	path, want := featuresFile(t, config{})
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	bits := slices.DeleteFunc(keyBits(t, path), func(b storedBit) bool {
		return !slices.Contains([]string{"machines", "events", "snapshots"}, b.bucket)
	})
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	bad := t.TempDir() + "/bad.db"
	repairedKeys := 0
	for i := 0; i < long.N(t, 30, 3000) || (repairedKeys == 0 && i < 3000); i++ { // few bits can be repaired
		b := bits[rng.IntN(len(bits))]
		changed := bytes.Clone(raw)
		changed[b.at] ^= b.bit
		require.NoError(t, os.WriteFile(bad, changed, 0o600))
		e, err := openWith(bad, config{})
		if err != nil { // the keys are out of order now
			require.ErrorIs(t, err, pagecheck.ErrDamaged)
			continue
		}
		have, reported := factsOf(e, featureNotes...)
		require.Empty(t, reported, "seed %d: bit %#x of byte %d, in key %x of %q", seed, b.bit, b.at, b.key, b.bucket)
		require.Empty(t, want.lacks(have), "seed %d: bit %#x of byte %d, in key %x of %q", seed, b.bit, b.at, b.key, b.bucket)
		require.NoError(t, e.Close())
		if e.report.Content.Damaged > 0 { // else the bit is in a page that is free
			require.True(t, reportOf(t, bad, config{}).Content.OK())
			repairedKeys++
		}
	}
	require.Positive(t, repairedKeys)
}
