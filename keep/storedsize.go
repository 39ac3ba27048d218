package keep

import (
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// storedSizeFor returns the function that estimates how many bytes a part of a patch takes in a
// database. Only the default engine is known to compress.
func storedSizeFor(o *savepoint.Options) func([]byte) int {
	if o.Engine != nil || o.NoCompression {
		return func(b []byte) int { return len(b) }
	}
	return compressedSize
}

var compressionBuffers = sync.Pool{New: func() any { return new([]byte) }}

func compressedSize(b []byte) int {
	buf := compressionBuffers.Get().(*[]byte)
	defer compressionBuffers.Put(buf)
	b, _, *buf = format.Encode(*buf, b)
	return len(b)
}
