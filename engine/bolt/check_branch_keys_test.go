package bolt

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/pointers"
)

// A branchKey is a key in a branch page, and its offset in the file.
type branchKey struct {
	key []byte
	at  int
}

// branchKeys returns the keys in the branch pages of a file that have the given length and prefix.
func branchKeys(f *pointers.File, length int, prefix []byte) (all []branchKey) {
	ne := binary.NativeEndian
	page := pageSizeIn(f.Bytes)
	for _, p := range f.Pointers {
		if inBranch := ne.Uint16(f.Bytes[int(p.Above[len(p.Above)-1])*page+8:]) == 1; !inBranch {
			continue
		}
		element := p.At - 8
		at := element + int(ne.Uint32(f.Bytes[element:]))
		key := f.Bytes[at:][:ne.Uint32(f.Bytes[element+4:])]
		if len(key) == length && bytes.HasPrefix(key, prefix) {
			all = append(all, branchKey{key, at})
		}
	}
	return all
}

// flipBranchKeys opens a file with the writes. It flips the bits of mask in the last byte of each
// matching branch key, one at a time, and calls check while the bit is flipped.
func flipBranchKeys(t *testing.T, writes []engine.Write, length int, prefix []byte, mask byte, check func(e *Engine, what string)) {
	path := fixedFile(t, 1024, writes)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	keys := branchKeys(pointers.Find(b), length, prefix)
	require.NotEmpty(t, keys)
	e := openCorrupt(t, path, config{readOnly: true, logger: slog.New(slog.DiscardHandler)})
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer file.Close()
	for _, k := range keys {
		at := k.at + length - 1
		for bit := byte(1); bit != 0; bit <<= 1 {
			if bit&mask == 0 {
				continue
			}
			_, err = file.WriteAt([]byte{b[at] ^ bit}, int64(at))
			require.NoError(t, err)
			check(e, fmt.Sprintf("key %x ends in %02x", k.key, b[at]^bit))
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
			flipBranchKeys(t, writes, valueKeyLen, appendNumberKey(nil, 1), 0x11, func(e *Engine, what string) {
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

// A cursor that is already in a leaf must check the next leaf too, if a search ends after its last
// key.
func TestProof_BranchKeysSecondSeek(t *testing.T) {
	f, keys := deepTree(t, 16)
	path := filepath.Join(t.TempDir(), "test.db")
	for _, k := range branchKeys(f, len(keys[0]), nil) {
		first := slices.IndexFunc(keys, func(key []byte) bool { return bytes.Equal(key, k.key) })
		if first == 0 {
			continue
		}
		file := bytes.Clone(f.Bytes)
		copy(file[k.at:], keys[first+1])
		for _, write := range []bool{false, true} {
			err := runRaw(t, path, file, true, write, func(tx *txn) error {
				cur := tx.events.cursor()
				cur.seek(keys[first-1])
				if got, _ := cur.seek(keys[first]); !bytes.Equal(got, keys[first]) {
					return fmt.Errorf("key %d is silently missing", first)
				}
				return nil
			})
			if err != nil {
				assert.ErrorIs(t, err, engine.ErrCorrupt, "write: %t", write)
			}
		}
	}
}
