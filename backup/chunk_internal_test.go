package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

func randomChunk() []byte {
	b := make([]byte, continuous.MinChunk)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestChunk_Stored(t *testing.T) {
	text := bytes.Repeat([]byte("move"), continuous.MinChunk/4)
	random := randomChunk()
	target := &fakestore.Memory{}
	c := copierTo(target)
	s, stored, err := storeFile(t, c, slices.Concat(text, make([]byte, continuous.MinChunk), random))
	require.NoError(t, err)
	require.Len(t, target.Objects, 2, "zeros are not stored")
	assert.Less(t, stored, int64(continuous.MinChunk+continuous.MinChunk/10))
	assert.Equal(t, random, target.Objects[continuous.ChunkName(s.chunks[2])])
	for i, want := range map[int][]byte{0: text, 2: random} {
		got, err := continuous.ReadChunk(t.Context(), c.client, s.chunks[i], continuous.MinChunk)
		require.NoError(t, err)
		assert.Equal(t, want, got)
		assert.NotContains(t, target.Objects, continuous.ChunkName(sha256.Sum256(want)), "format 1 must not find it")
	}
}

// TestChunk_Deflated reads a chunk that was encoded with zlib, following the package documentation.
func TestChunk_Deflated(t *testing.T) {
	id, err := hex.DecodeString("44be58b181d58eb1eee730ddf21b03906cf5a935fc2749087c1a1c800c0cab88")
	require.NoError(t, err)
	object, err := hex.DecodeString("64edc3b10900000803b06b1d8b5beff70f4920d94e545555d5d70f")
	require.NoError(t, err)
	chunk, ok := continuous.UnpackChunk(object, [sha256.Size]byte(id), 4096)
	assert.True(t, ok)
	assert.Equal(t, strings.Repeat("move", 1024), string(chunk))
}

func TestChunk_Corrupt(t *testing.T) {
	text := bytes.Repeat([]byte("move"), continuous.MinChunk/4)
	hash := sha256.Sum256(text)
	id := continuous.PackedID(hash)
	read := func(b []byte) ([]byte, error) {
		return continuous.ReadChunk(t.Context(), continuous.NewClient(&fakestore.Memory{Objects: map[string][]byte{continuous.ChunkName(id): b}}), id, continuous.MinChunk)
	}
	for _, codec := range []byte{continuous.CodecDeflate, continuous.CodecSnappy} {
		packed := continuous.PackChunk(text, codec)
		require.Equal(t, codec, packed[0])
		got, err := read(packed)
		require.NoError(t, err)
		assert.Equal(t, text, got)
		for name, b := range map[string][]byte{
			"empty":         {},
			"truncated":     packed[:len(packed)/2],
			"unknown codec": append([]byte{'x'}, packed[1:]...),
			"other content": continuous.PackChunk(bytes.Repeat([]byte("pass"), continuous.MinChunk/4), codec),
			"other length":  continuous.PackChunk(text[4:], codec),
			"uncompressed":  continuous.PackChunk(randomChunk(), codec),
		} {
			_, err := read(b)
			assert.ErrorIs(t, err, engine.ErrCorrupt, "%c: %s", codec, name)
		}
		_, ok := continuous.UnpackChunk(packed, hash, continuous.MinChunk)
		assert.False(t, ok, "a chunk of format 1 is never compressed")
		chunk, _ := continuous.UnpackChunk(continuous.PackChunk(make([]byte, 8*continuous.MinChunk), codec), id, continuous.MinChunk)
		assert.LessOrEqual(t, len(chunk), continuous.MinChunk)
	}
}

// TestChunk_Format1 continues a copy of format 1. Its chunks are reused, and repaired in the form
// that it can be restored from.
func TestChunk_Format1(t *testing.T) {
	target := &fakestore.Memory{}
	c := copierTo(target)
	var file []byte
	var ids [][sha256.Size]byte
	for _, b := range []byte("ab") {
		chunk := bytes.Repeat([]byte{b}, continuous.MinChunk)
		file = append(file, chunk...)
		ids = append(ids, sha256.Sum256(chunk))
	}
	manifest, err := continuous.EncodeObject(&continuous.CopyHeader{Object: continuous.ObjectPrefix + "copy" + continuous.Format1, Time: continuous.FirstTime, Bytes: 2 * continuous.MinChunk, Chunk: continuous.MinChunk}, continuous.AppendHashes(nil, ids))
	require.NoError(t, err)
	g := continuous.Generation{Name: continuous.GenerationName(1, 1)}
	at := continuous.FullCopy{Time: continuous.FirstTime}
	require.NoError(t, c.client.Put(t.Context(), g.Object(at.Name()), manifest))
	require.NoError(t, c.client.Put(t.Context(), continuous.ChunkName(ids[0]), file[:continuous.MinChunk]))

	s, stored, err := storeFile(t, c, file)
	require.NoError(t, err)
	assert.Equal(t, ids, s.chunks)
	assert.EqualValues(t, continuous.MinChunk, stored)
	assert.Equal(t, file[continuous.MinChunk:], target.Objects[continuous.ChunkName(ids[1])])
}

func TestManifest_Newer(t *testing.T) {
	b, err := continuous.EncodeObject(&continuous.CopyHeader{Object: continuous.ObjectPrefix + "copy 3"}, nil)
	require.NoError(t, err)
	_, err = continuous.DecodeObject(b, "copy", new(continuous.CopyHeader))
	assert.ErrorIs(t, err, engine.ErrNewer)
}

func TestReadChunks_Paged(t *testing.T) {
	target := &fakestore.Bucket{Memory: fakestore.Memory{Objects: map[string][]byte{}}}
	for i := range 2500 {
		target.Objects[fmt.Sprintf("%s00/%064x", continuous.ChunksIn, i)] = nil
	}
	used := target.During(func() {
		there, err := continuous.ReadChunks(t.Context(), continuous.NewClient(target))
		require.NoError(t, err)
		assert.Len(t, there, 2500)
	})
	assert.Equal(t, 3, used.List)
}
