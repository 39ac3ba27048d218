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
)

// Contains reports whether any object contains the text, also in compressed form.
func (m *Memory) Contains(t *testing.T, text string) bool {
	m = m.Copied()
	var all [][]byte
	for name, b := range m.Objects {
		if plain, err := decompressSegment(b); err == nil && strings.HasPrefix(name, chunksIn) {
			b = plain
		}
		all = append(all, b)
	}
	c := newClient(m)
	generations, err := listGenerations(t.Context(), c)
	require.NoError(t, err)
	for _, g := range generations {
		for i := range g.Log {
			_, changes, err := g.ReadSegment(t.Context(), c, &g.Log[i])
			require.NoError(t, err)
			for _, change := range changes {
				all = append(all, change.Bytes)
			}
		}
	}
	return slices.ContainsFunc(all, func(b []byte) bool { return bytes.Contains(b, []byte(text)) })
}

func randomChunk() []byte {
	b := make([]byte, minChunk)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestChunk_Stored(t *testing.T) {
	text, random := bytes.Repeat([]byte("move"), minChunk/4), randomChunk()
	target := &Memory{}
	c := copierTo(target)
	s, stored, err := storeFile(t, c, slices.Concat(text, make([]byte, minChunk), random))
	require.NoError(t, err)
	require.Len(t, target.Objects, 2, "zeros are not stored")
	assert.Less(t, stored, int64(minChunk+minChunk/10))
	assert.Equal(t, random, target.Objects[chunkName(s.chunks[2])])
	for i, want := range map[int][]byte{0: text, 2: random} {
		got, err := readChunk(t.Context(), c.client, s.chunks[i], minChunk)
		require.NoError(t, err)
		assert.Equal(t, want, got)
		assert.NotContains(t, target.Objects, chunkName(sha256.Sum256(want)), "format 1 must not find it")
	}
}

// TestChunk_Deflated reads a chunk that was encoded with zlib, following the package documentation.
func TestChunk_Deflated(t *testing.T) {
	id, err := hex.DecodeString("44be58b181d58eb1eee730ddf21b03906cf5a935fc2749087c1a1c800c0cab88")
	require.NoError(t, err)
	object, err := hex.DecodeString("64edc3b10900000803b06b1d8b5beff70f4920d94e545555d5d70f")
	require.NoError(t, err)
	chunk, ok := unpackChunk(object, [sha256.Size]byte(id), 4096)
	assert.True(t, ok)
	assert.Equal(t, strings.Repeat("move", 1024), string(chunk))
}

func TestChunk_Corrupt(t *testing.T) {
	text := bytes.Repeat([]byte("move"), minChunk/4)
	hash := sha256.Sum256(text)
	id := packedID(hash)
	read := func(b []byte) ([]byte, error) {
		return readChunk(t.Context(), newClient(&Memory{Objects: map[string][]byte{chunkName(id): b}}), id, minChunk)
	}
	for _, codec := range []byte{codecDeflate, codecSnappy} {
		packed := packChunk(text, codec)
		require.Equal(t, codec, packed[0])
		got, err := read(packed)
		require.NoError(t, err)
		assert.Equal(t, text, got)
		for name, b := range map[string][]byte{
			"empty":         {},
			"truncated":     packed[:len(packed)/2],
			"unknown codec": append([]byte{'x'}, packed[1:]...),
			"other content": packChunk(bytes.Repeat([]byte("pass"), minChunk/4), codec),
			"other length":  packChunk(text[4:], codec),
			"uncompressed":  packChunk(randomChunk(), codec),
		} {
			_, err := read(b)
			assert.ErrorIs(t, err, engine.ErrCorrupt, "%c: %s", codec, name)
		}
		_, ok := unpackChunk(packed, hash, minChunk)
		assert.False(t, ok, "a chunk of format 1 is never compressed")
		chunk, _ := unpackChunk(packChunk(make([]byte, 8*minChunk), codec), id, minChunk)
		assert.LessOrEqual(t, len(chunk), minChunk)
	}
}

// TestChunk_Format1 continues a copy of format 1. Its chunks are reused, and repaired in the form
// that it can be restored from.
func TestChunk_Format1(t *testing.T) {
	target := &Memory{}
	c := copierTo(target)
	var file []byte
	var ids [][sha256.Size]byte
	for _, b := range []byte("ab") {
		chunk := bytes.Repeat([]byte{b}, minChunk)
		file, ids = append(file, chunk...), append(ids, sha256.Sum256(chunk))
	}
	manifest, err := encodeObject(&copyHeader{Object: objectFor + "copy" + format, Time: firstTime, Bytes: 2 * minChunk, Chunk: minChunk}, appendHashes(nil, ids))
	require.NoError(t, err)
	g, at := generation{Name: generationName(1, 1)}, full{Time: firstTime}
	require.NoError(t, c.client.Put(t.Context(), g.Object(at.Name()), manifest))
	require.NoError(t, c.client.Put(t.Context(), chunkName(ids[0]), file[:minChunk]))

	s, stored, err := storeFile(t, c, file)
	require.NoError(t, err)
	assert.Equal(t, ids, s.chunks)
	assert.EqualValues(t, minChunk, stored)
	assert.Equal(t, file[minChunk:], target.Objects[chunkName(ids[1])])
}

func TestManifest_Newer(t *testing.T) {
	b, err := encodeObject(&copyHeader{Object: objectFor + "copy 3"}, nil)
	require.NoError(t, err)
	_, err = decodeObject(b, "copy", new(copyHeader))
	assert.ErrorIs(t, err, engine.ErrNewer)
}

func TestReadChunks_Paged(t *testing.T) {
	target := &Bucket{Memory: Memory{Objects: map[string][]byte{}}}
	for i := range 2500 {
		target.Objects[fmt.Sprintf("%s00/%064x", chunksIn, i)] = nil
	}
	used := target.During(func() {
		there, err := readChunks(t.Context(), newClient(target))
		require.NoError(t, err)
		assert.Len(t, there, 2500)
	})
	assert.Equal(t, 3, used.List)
}
