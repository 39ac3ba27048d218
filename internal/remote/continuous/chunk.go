package continuous

import (
	"bytes"
	"compress/flate"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/golang/snappy"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// The minimum and maximum chunk size, and the size used for writing.
const (
	MinChunk = 4 << 10
	MaxChunk = 64 << 20
)

var ChunkSize = threshold.New("backup.chunkSize", 128<<10, MinChunk)

// ChunkName returns the name of the object that stores a chunk.
func ChunkName(id [sha256.Size]byte) string {
	text := hex.EncodeToString(id[:])
	return ChunksIn + text[:2] + "/" + text
}

// IsChunkName reports whether name is a result of ChunkName. Other objects under ChunksIn belong to
// the owner of the bucket.
func IsChunkName(name string) bool {
	id, err := hex.DecodeString(name[strings.LastIndexByte(name, '/')+1:])
	return err == nil && len(id) == sha256.Size && name == ChunkName([sha256.Size]byte(id))
}

// PackedID returns the ID of a chunk that may be stored compressed, given the hash of its content.
// Format 1 uses that hash itself as the ID. The IDs differ because a manifest of that format
// needs its chunks uncompressed.
func PackedID(hash [sha256.Size]byte) [sha256.Size]byte { return sha256.Sum256(hash[:]) }

// PackChunk returns a chunk compressed with a codec, or unchanged if it does not shrink.
func PackChunk(chunk []byte, codec byte) []byte {
	z := compressors.Get().(*compressor)
	defer compressors.Put(z)
	if b, err := z.compress(chunk, codec); err == nil && 1+len(b) < len(chunk) {
		return append([]byte{codec}, b...)
	}
	return chunk
}

// UnpackChunk decompresses the stored object b if necessary, and returns its content. ok reports
// whether the content has the given ID and length. It never decompresses more than length bytes.
func UnpackChunk(b []byte, id [sha256.Size]byte, length int64) (chunk []byte, ok bool) {
	var err error
	switch {
	case int64(len(b)) == length:
		hash := sha256.Sum256(b)
		return b, hash == id || PackedID(hash) == id
	case bytes.HasPrefix(b, []byte{CodecDeflate}):
		chunk = make([]byte, length)
		_, err = io.ReadFull(flate.NewReader(bytes.NewReader(b[1:])), chunk)
	case bytes.HasPrefix(b, []byte{CodecSnappy}):
		if n, _ := snappy.DecodedLen(b[1:]); int64(n) != length {
			return nil, false
		}
		chunk, err = snappy.Decode(nil, b[1:])
	default:
		return nil, false
	}
	return chunk, err == nil && PackedID(sha256.Sum256(chunk)) == id
}

// ReadChunk reads, decompresses and verifies a chunk whose content has the given length.
func ReadChunk(ctx context.Context, c *Client, id [sha256.Size]byte, length int64) (chunk []byte, err error) {
	err = c.Read(ctx, ChunkName(id), length, func(b []byte) error {
		var ok bool
		if chunk, ok = UnpackChunk(b, id, length); !ok {
			return fmt.Errorf("%w: the chunk's content (%d bytes) does not match its checksum", engine.ErrCorrupt, len(b))
		}
		return nil
	})
	return chunk, err
}

// Stored yields the index and the ID of each chunk of a full copy that is stored in the target. It
// skips chunks of zeros, which are not stored.
func (h *CopyHeader) Stored(chunks [][sha256.Size]byte) iter.Seq2[int, [sha256.Size]byte] {
	return func(yield func(int, [sha256.Size]byte) bool) {
		zeros := h.Zeros()
		for i, id := range chunks {
			if id != zeros && !yield(i, id) {
				return
			}
		}
	}
}

// MissingChunk returns the name of a chunk that the full copy needs but the target lacks, or "" if
// none is missing. there is the set of the chunk names in the target.
func (h *CopyHeader) MissingChunk(chunks [][sha256.Size]byte, there map[string]bool) string {
	for _, id := range h.Stored(chunks) {
		if name := ChunkName(id); !there[name] {
			return name
		}
	}
	return ""
}

// ReadChunks returns the names of the chunks in a target.
func ReadChunks(ctx context.Context, c *Client) (map[string]bool, error) {
	names, err := c.List(ctx, ChunksIn)
	there := map[string]bool{}
	for _, name := range names {
		if IsChunkName(name) {
			there[name] = true
		}
	}
	return there, err
}
