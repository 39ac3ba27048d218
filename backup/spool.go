package backup

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"

	"github.com/liap-tui/savepoint/engine"
)

// A spool is an io.Writer that splits a full copy into chunks. It hashes all of them, and keeps in a
// local file only those that may have to be stored, so a slow target does not hold up the store.
type spool struct {
	file  *os.File
	size  int             // of each chunk but the last
	known map[string]bool // see knownChunks

	bytes   int64               // of the copy
	chunks  [][sha256.Size]byte // of the copy, in order
	kept    []keptChunk         // in the file, each at its index times size
	isKept  map[string]bool
	partial []byte // the beginning of the next chunk
}

type keptChunk struct {
	hash   [sha256.Size]byte
	length int
}

func newSpool(file *os.File, size int, known map[string]bool) *spool {
	return &spool{file: file, size: size, known: known, isKept: map[string]bool{}}
}

// Write implements io.Writer.
func (s *spool) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		part := p[n:min(len(p), n+s.size-len(s.partial))]
		n += len(part)
		if len(part) == s.size {
			err = s.add(part)
		} else if s.partial = append(s.partial, part...); len(s.partial) == s.size {
			err = s.flush()
		}
	}
	return n, err
}

// writeFile writes the contents of the file at path.
func (s *spool) writeFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(s, f)
	return err
}

// flush ends the current chunk.
func (s *spool) flush() error {
	chunk := s.partial
	if s.partial = chunk[:0]; len(chunk) == 0 {
		return nil
	}
	return s.add(chunk)
}

func (s *spool) add(chunk []byte) error {
	hash := sha256.Sum256(chunk)
	s.chunks = append(s.chunks, hash)
	s.bytes += int64(len(chunk))
	name := chunkName(hash)
	if s.known[name] || s.isKept[name] {
		return nil
	}
	_, err := s.file.WriteAt(chunk, int64(len(s.kept))*int64(s.size))
	s.kept, s.isKept[name] = append(s.kept, keptChunk{hash, len(chunk)}), true
	return diskError(err)
}

// read returns the bytes of kept chunk i in new memory, which the target may keep.
func (s *spool) read(i int) ([]byte, error) {
	b := make([]byte, s.kept[i].length)
	if _, err := s.file.ReadAt(b, int64(i)*int64(s.size)); err != nil {
		return nil, err
	}
	if sha256.Sum256(b) != s.kept[i].hash {
		return nil, fmt.Errorf("%w: %s returned other bytes than were written; check the disk", engine.ErrCorrupt, s.file.Name())
	}
	return b, nil
}
