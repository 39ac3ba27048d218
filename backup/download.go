package backup

import (
	"context"
	"crypto/sha256"
	"os"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// chunkRequests is how many chunks a restore reads concurrently.
const chunkRequests = 32

// A download lists the chunks that must be fetched to write a full copy to a file.
type download struct {
	header *continuous.CopyHeader
	chunks []wantedChunk
}

// A wantedChunk is a chunk to fetch. at lists the indexes at which it occurs in the full copy.
type wantedChunk struct {
	hash [sha256.Size]byte
	at   []int
}

// newDownload lists each chunk of a full copy once. It omits zeros, which are not stored.
func newDownload(h *continuous.CopyHeader, chunks [][sha256.Size]byte) *download {
	d := &download{header: h}
	zeros := h.Zeros()
	index := map[[sha256.Size]byte]int{}
	for i, hash := range chunks {
		if hash == zeros {
			continue
		}
		n, seen := index[hash]
		if !seen {
			n = len(d.chunks)
			index[hash] = n
			d.chunks = append(d.chunks, wantedChunk{hash: hash})
		}
		d.chunks[n].at = append(d.chunks[n].at, i)
	}
	return d
}

// writeTo replaces the contents of a file with the full copy, and syncs it.
func (d *download) writeTo(ctx context.Context, c *continuous.Client, to *os.File) error {
	if err := to.Truncate(0); err != nil {
		return err
	}
	if err := to.Truncate(d.header.Bytes); err != nil { // Holes read as zeros.
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	workers := int(min(chunkRequests, continuous.MaxChunk/d.header.Chunk))
	err := parallel.Do(ctx, workers, len(d.chunks), func(n int) (struct{}, error) {
		chunk := &d.chunks[n]
		b, err := continuous.ReadChunk(ctx, c, chunk.hash, d.header.Length(chunk.at[0]))
		for i := 0; err == nil && i < len(chunk.at); i++ {
			_, err = to.WriteAt(b, int64(chunk.at[i])*d.header.Chunk)
		}
		return struct{}{}, err
	}, func(_ int, _ struct{}, err error) error {
		if err != nil {
			cancel()
		}
		return err
	})
	if err != nil {
		return err
	}
	return atomicfile.Sync(to)
}
