// Package sorter sorts more records than fit into memory.
package sorter

import (
	"bufio"
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// Sorter sorts records bytewise. It keeps up to Memory bytes of them in memory, and spills the rest
// to a temporary file as sorted runs. It is not safe for concurrent use. The caller must call
// Close.
type Sorter struct {
	Memory int    // bytes of records in memory; 0 = 32 MiB
	Dir    string // directory for the temporary file

	arena []byte
	spans []span
	file  *os.File
	runs  []run
	end   int64 // length of the file
}

// span is the byte range of one record in Sorter.arena.
type span struct{ from, to uint32 }

// run is a byte range of the temporary file that holds sorted records.
type run struct{ from, to int64 }

var defaultMemory = threshold.New("sorter.defaultMemory", 32<<20, 256)

// spanBytes is the size of a span in memory.
const spanBytes = 8

// Add adds a copy of a record.
func (s *Sorter) Add(rec []byte) error {
	needed := len(s.arena) + len(rec) + (len(s.spans)+1)*spanBytes
	if needed > cmp.Or(s.Memory, defaultMemory) && len(s.spans) > 0 {
		if err := s.flush(); err != nil {
			return err
		}
	}
	from := uint32(len(s.arena))
	s.arena = append(s.arena, rec...)
	s.spans = append(s.spans, span{from, uint32(len(s.arena))})
	return nil
}

func (s *Sorter) sort() {
	slices.SortFunc(s.spans, func(a, b span) int { return bytes.Compare(s.arena[a.from:a.to], s.arena[b.from:b.to]) })
}

// flush sorts the records in memory, and moves them to the temporary file as a new run.
func (s *Sorter) flush() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.Dir, ".savepoint-sort-*"); err != nil {
			return err
		}
		os.Remove(s.file.Name()) // if the system does not allow this, Close removes it
	}
	s.sort()
	w := bufio.NewWriterSize(io.NewOffsetWriter(s.file, s.end), 1<<20)
	var n [binary.MaxVarintLen64]byte
	from := s.end
	for _, sp := range s.spans {
		length := binary.PutUvarint(n[:], uint64(sp.to-sp.from))
		if _, err := w.Write(n[:length]); err != nil {
			return err
		}
		if _, err := w.Write(s.arena[sp.from:sp.to]); err != nil {
			return err
		}
		s.end += int64(length) + int64(sp.to-sp.from)
	}
	s.runs = append(s.runs, run{from, s.end})
	s.arena = s.arena[:0]
	s.spans = s.spans[:0]
	return w.Flush()
}

// Each calls fn for every record, in sorted order. rec is valid only until fn returns. Each may be
// called more than once.
func (s *Sorter) Each(fn func(rec []byte) error) error {
	if len(s.runs) == 0 {
		s.sort()
		for _, sp := range s.spans {
			if err := fn(s.arena[sp.from:sp.to]); err != nil {
				return err
			}
		}
		return nil
	}
	if len(s.spans) > 0 {
		if err := s.flush(); err != nil {
			return err
		}
	}
	var m merge
	buffer := min(256<<10, max(4<<10, defaultMemory/len(s.runs)))
	for _, r := range s.runs {
		c := &cursor{r: bufio.NewReaderSize(io.NewSectionReader(s.file, r.from, r.to-r.from), buffer)}
		if err := c.next(); err != nil {
			return err
		}
		m = append(m, c)
	}
	heap.Init(&m)
	for len(m) > 0 {
		if err := fn(m[0].rec); err != nil {
			return err
		}
		err := m[0].next()
		switch {
		case errors.Is(err, io.EOF):
			heap.Pop(&m)
		case err != nil:
			return err
		default:
			heap.Fix(&m, 0)
		}
	}
	return nil
}

// Close releases the memory and removes the temporary file.
func (s *Sorter) Close() error {
	s.arena = nil
	s.spans = nil
	s.runs = nil
	if s.file == nil {
		return nil
	}
	err := s.file.Close()
	os.Remove(s.file.Name())
	s.file = nil
	return err
}

// cursor reads the records of one run in order. rec is the current record.
type cursor struct {
	r   *bufio.Reader
	rec []byte
}

func (c *cursor) next() error {
	n, err := binary.ReadUvarint(c.r)
	if err != nil {
		return err
	}
	c.rec = slices.Grow(c.rec[:0], int(n))[:n]
	_, err = io.ReadFull(c.r, c.rec)
	return err
}

// merge is a min-heap of cursors, ordered by their current records. It is used to merge the runs.
type merge []*cursor

func (m merge) Len() int           { return len(m) }
func (m merge) Less(i, j int) bool { return bytes.Compare(m[i].rec, m[j].rec) < 0 }
func (m merge) Swap(i, j int)      { m[i], m[j] = m[j], m[i] }
func (m *merge) Push(x any)        { *m = append(*m, x.(*cursor)) }
func (m *merge) Pop() any {
	old := *m
	last := old[len(old)-1]
	*m = old[:len(old)-1]
	return last
}
