package backup

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// A spool is an io.Writer that splits a full copy into chunks and hashes each of them. It saves the
// chunks that may have to be uploaded in a local file. They are uploaded from there later, so that
// a slow target does not hold up the database.
type spool struct {
	file  *os.File
	size  int               // of each chunk but the last
	known map[string]bool   // see knownChunks
	zeros [sha256.Size]byte // the ID of a chunk of zeros, which is not stored

	bytes   int64               // of the copy
	chunks  [][sha256.Size]byte // the IDs of the copy's chunks, in order
	kept    []keptChunk         // the chunks in the local file; chunk i is at offset i*size
	isKept  map[string]bool
	partial []byte // the beginning of the next chunk
}

type keptChunk struct {
	id, hash [sha256.Size]byte // equal if the chunk must not be compressed
	length   int
}

func newSpool(file *os.File, size int, known map[string]bool) *spool {
	return &spool{file: file, size: size, known: known, zeros: sha256.Sum256(make([]byte, size)), isKept: map[string]bool{}}
}

// Write implements io.Writer.
func (s *spool) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		room := s.size - len(s.partial)
		part := p[n:min(len(p), n+room)]
		n += len(part)
		if len(part) == s.size { // Nothing is buffered, so the chunk needs no copy.
			err = s.add(part)
			continue
		}
		s.partial = append(s.partial, part...)
		if len(s.partial) == s.size {
			err = s.flush()
		}
	}
	return n, err
}

// writeFile copies the contents of the file at path to s.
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
	s.partial = chunk[:0]
	if len(chunk) == 0 {
		return nil
	}
	return s.add(chunk)
}

func (s *spool) add(chunk []byte) error {
	hash := sha256.Sum256(chunk)
	id := hash
	if _, plain := s.known[continuous.ChunkName(hash)]; !plain && hash != s.zeros {
		id = continuous.PackedID(hash)
	}
	s.chunks = append(s.chunks, id)
	s.bytes += int64(len(chunk))
	name := continuous.ChunkName(id)
	if id == s.zeros || s.known[name] || s.isKept[name] {
		return nil
	}
	_, err := s.file.WriteAt(chunk, int64(len(s.kept))*int64(s.size))
	s.kept = append(s.kept, keptChunk{id, hash, len(chunk)})
	s.isKept[name] = true
	return diskError(err)
}

// object reads chunk i back from the local file and returns the object to upload. The result is
// newly allocated, so the target may retain it.
func (s *spool) object(i int, codec byte) ([]byte, error) {
	b := make([]byte, s.kept[i].length)
	if _, err := s.file.ReadAt(b, int64(i)*int64(s.size)); err != nil {
		return nil, err
	}
	if sha256.Sum256(b) != s.kept[i].hash {
		return nil, fmt.Errorf("%w: the data read from %s differs from what was written; check the disk", engine.ErrCorrupt, s.file.Name())
	}
	if s.kept[i].id == s.kept[i].hash {
		return b, nil
	}
	return continuous.PackChunk(b, codec), nil
}
