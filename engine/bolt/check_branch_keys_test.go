package bolt

import (
	"fmt"
	"log/slog"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/test/pointers"
)

// flipBranchKeys opens a file with the writes. It flips the bits of mask in the last byte of each
// matching branch key, one at a time, and calls check while the bit is flipped.
func flipBranchKeys(t *testing.T, writes []engine.Write, length int, prefix []byte, mask byte, check func(e *Engine, what string)) {
	path := fixedFile(t, 1024, writes)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	keys := pointers.Find(b).BranchKeys(length, prefix)
	require.NotEmpty(t, keys)
	e := openCorrupt(t, path, config{readOnly: true, logger: slog.New(slog.DiscardHandler)})
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer file.Close()
	for _, k := range keys {
		at := k.At + length - 1
		for bit := byte(1); bit != 0; bit <<= 1 {
			if bit&mask == 0 {
				continue
			}
			_, err = file.WriteAt([]byte{b[at] ^ bit}, int64(at))
			require.NoError(t, err)
			check(e, fmt.Sprintf("key %x ends in %02x", k.Key, b[at]^bit))
			_, err = file.WriteAt(b[at:at+1], int64(at))
			require.NoError(t, err)
		}
	}
}

// A scan steps from one leaf to the next by the key between them. If that key is too high, the scan
// must not skip the machines below it.
func TestScan_CorruptBranchKey(t *testing.T) {
	const machines = 40
	var writes []engine.Write
	for i := range machines {
		writes = append(writes, writeOf(machineName(i), 0, 1))
	}
	flipBranchKeys(t, writes, len(machineName(0)), []byte("m0"), 0x03, func(e *Engine, what string) {
		seen := 0
		err := e.Scan(t.Context(), "", "", 0, func(string, engine.Head) error { seen++; return nil })
		if err != nil {
			assert.ErrorIs(t, err, engine.ErrCorrupt, what)
		} else {
			assert.Equal(t, machines, seen, what)
		}
	})
}

// A load must deliver all snapshots or report the corruption, in both directions.
func TestLoad_CorruptBranchKey(t *testing.T) {
	var seqs []uint64
	for seq := range uint64(40) {
		seqs = append(seqs, seq+1)
	}
	writes := []engine.Write{writeOf("a", 0, len(seqs), seqs...)}
	for _, newest := range []bool{false, true} {
		t.Run(fmt.Sprint("newest first: ", newest), func(t *testing.T) {
			want := everything
			want.Events = false
			want.Newest = newest
			flipBranchKeys(t, writes, buckets.ValueKeyLen, buckets.AppendNumberKey(nil, 1), 0x11, func(e *Engine, what string) {
				seen := 0
				_, err := e.Load(t.Context(), "a", want, func(it engine.Item) error { seen++; return it.Err })
				if err != nil {
					assert.ErrorIs(t, err, engine.ErrCorrupt, what)
				} else {
					assert.Equal(t, len(seqs), seen, what)
				}
			})
		})
	}
}
