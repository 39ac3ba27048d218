package journal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Align is the size of a block, the unit of writing. Each record is padded to a multiple of Align,
// and starts at a multiple of Align, both within the record area and within the file.
const Align = 4096

// HeadSize is the number of bytes that Head.Append appends.
const HeadSize = 64

// The formats of a ring. formatPlain, which is used in files of format 1, is read but never
// written.
const (
	formatPlain = 1
	formatRing  = 2
)

// MaxSegment is the maximum size of a segment, in bytes. ReadHead rejects larger ones, so raising
// it would produce files that older builds reject.
const MaxSegment = 1 << 28

// Upper limits on the page size and on the length of a ring. Like MaxSegment, they limit the memory
// that a corrupt head can make this package allocate.
const (
	maxPage = 1 << 28
	maxRing = 1 << 36
)

const headMagic = "svpring\n"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ID is the identity of the file that a ring belongs to.
type ID [16]byte

// Range is the byte range of the file that holds the ring, including its head. The engine stores
// those bytes as a bbolt value.
type Range struct {
	Offset, Length int64
	Page           int64 // page size of the file, a multiple of Align; 0 = Align
}

func (r Range) page() int64 {
	if r.Page == 0 {
		return Align
	}
	return r.Page
}

func (r Range) validate() error {
	if r.Offset < 0 || r.Length < HeadSize || r.Length > maxRing || r.Offset > 1<<62 {
		return fmt.Errorf("journal: invalid range of %d bytes at offset %d", r.Length, r.Offset)
	}
	if r.Page < 0 || r.Page%Align != 0 || r.Page > maxPage {
		return fmt.Errorf("journal: page size %d is not a multiple of %d", r.Page, Align)
	}
	return nil
}

// Head is the header at the start of a ring, and describes the ring's layout. The layout is stored
// rather than recomputed (rule R2 in docs/internals/DESIGN.md), because the start of the record area depends
// on the file's page size, which may differ in a copy of the file.
type Head struct {
	Format   uint32 // 1 in older files: such a ring can only be read
	ID       ID
	Length   int64 // length of the entire ring, including the head
	Start    int64 // offset of the record area from the start of the head
	Segment  int64 // bytes of a segment, a multiple of Align
	Segments int64
}

// NewHead returns the head for a new ring in r, with segments of the given size. The record area
// starts at the first page boundary after the head. The result depends only on r.Offset modulo the
// page size, so NewHead can be called before it is known which pages will hold the ring.
func NewHead(r Range, segment int64, id ID) (Head, error) {
	if err := r.validate(); err != nil {
		return Head{}, err
	}
	h := Head{Format: formatRing, ID: id, Length: r.Length, Segment: segment}
	h.Start = roundUp(r.Offset+HeadSize, r.page()) - r.Offset
	if segment > 0 {
		h.Segments = (r.Length - h.Start) / segment
	}
	if err := h.validate(r); err != nil {
		return Head{}, fmt.Errorf("journal: divide the range into segments: %w", err)
	}
	return h, nil
}

// validate returns an error if the layout in h is invalid or does not fit the range r.
func (h *Head) validate(r Range) error {
	switch {
	case h.Length != r.Length:
		return fmt.Errorf("the head specifies a journal length of %d bytes, but the journal's range in the file has %d", h.Length, r.Length)
	case h.Segment < Align || h.Segment > MaxSegment || h.Segment%Align != 0:
		return fmt.Errorf("invalid segment size of %d bytes", h.Segment)
	case h.Start < HeadSize || h.Start > h.Length:
		return fmt.Errorf("invalid start offset %d for the records in a journal of %d bytes", h.Start, h.Length)
	case h.Segments < 2 || h.Segments > (h.Length-h.Start)/h.Segment:
		return fmt.Errorf("invalid layout: %s of %d bytes in %d bytes", plural.Count(h.Segments, "segment"), h.Segment, h.Length-h.Start)
	}
	return nil
}

// aligned reports whether the record area starts at a page boundary of the file. An unaligned area
// must not be written, because it shares a page with the bytes before it.
func (h *Head) aligned(r Range) bool { return (r.Offset+h.Start)%r.page() == 0 }

// Append appends the encoded head to dst. The encoding takes HeadSize bytes, and is big-endian:
//
//	0       8        12         16      24       32        40   56     60    64
//	+-------+--------+----------+-------+--------+---------+----+------+-----+
//	| magic | format | segments | start | length | segment | id | zero | crc |
//	+-------+--------+----------+-------+--------+---------+----+------+-----+
//
// crc is the CRC-32C of the preceding 60 bytes. The magic, the format and the checksum have the
// same offsets in every format.
func (h *Head) Append(dst []byte) []byte {
	from := len(dst)
	dst = append(dst, headMagic...)
	dst = binary.BigEndian.AppendUint32(dst, h.Format)
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.Segments))
	dst = binary.BigEndian.AppendUint64(dst, uint64(h.Start))
	dst = binary.BigEndian.AppendUint64(dst, uint64(h.Length))
	dst = binary.BigEndian.AppendUint64(dst, uint64(h.Segment))
	dst = append(dst, h.ID[:]...)
	dst = append(dst, 0, 0, 0, 0)
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[from:], castagnoli))
}

// ReadHead reads and checks the head of the ring in r. Its errors match ErrCorrupt or ErrNewer,
// unless they come from reading f.
func ReadHead(f io.ReaderAt, r Range) (Head, error) {
	if err := r.validate(); err != nil { // r comes from the file
		return Head{}, corruptf("%v", err)
	}
	b := make([]byte, HeadSize)
	if err := readFull(f, b, r.Offset); err != nil {
		return Head{}, fmt.Errorf("journal: read head: %w", err)
	}
	if string(b[:8]) != headMagic {
		return Head{}, corruptf("no journal header at offset %d", r.Offset)
	}
	if crc32.Checksum(b[:60], castagnoli) != binary.BigEndian.Uint32(b[60:]) {
		return Head{}, corruptf("checksum mismatch in the head at offset %d", r.Offset)
	}
	h := Head{
		Format:   binary.BigEndian.Uint32(b[8:]),
		Segments: int64(binary.BigEndian.Uint32(b[12:])),
		Start:    int64(binary.BigEndian.Uint64(b[16:])),
		Length:   int64(binary.BigEndian.Uint64(b[24:])),
		Segment:  int64(binary.BigEndian.Uint64(b[32:])),
		ID:       ID(b[40:56]),
	}
	if h.Format != formatRing && h.Format != formatPlain {
		return Head{}, fmt.Errorf("%w: journal format %d", ErrNewer, h.Format)
	}
	if err := h.validate(r); err != nil {
		return Head{}, corruptf("%v", err)
	}
	return h, nil
}

// FindID returns the ID in the first intact head that starts anywhere in b.
func FindID(b []byte) (ID, bool) {
	for {
		i := bytes.Index(b, []byte(headMagic))
		if i < 0 || len(b)-i < HeadSize {
			return ID{}, false
		}
		b = b[i:]
		if crc32.Checksum(b[:60], castagnoli) == binary.BigEndian.Uint32(b[60:]) {
			return ID(b[40:56]), true
		}
		b = b[1:]
	}
}

// ring holds what is needed to recognize a record: the head, the offset of the
// record area and the salt.
type ring struct {
	Head
	base int64 // offset of the record area in the file
	seed uint32
	lap  uint64 // number of times that the writer has wrapped around

	older uint32 // checksum seed of the records with an LSN up to until
	until uint64 // 0 = all records use seed

	held, pin uint64 // header fields for the next record; see Kept

	written uint64 // the highest LSN that walk has seen in a stamp
}

func readRing(f io.ReaderAt, r Range, id ID, salt Salt) (ring, error) {
	h, err := ReadHead(f, r)
	if err != nil {
		return ring{}, err
	}
	if h.ID != id {
		return ring{}, fmt.Errorf("%w: %x, want %x", ErrForeign, h.ID, id)
	}
	return ring{Head: h, base: r.Offset + h.Start, seed: seed(salt.Own), older: seed(salt.Older), until: salt.Until}, nil
}

// readFull reads len(b) bytes at offset off into b. If the file is too short, the error matches
// ErrCorrupt.
func readFull(f io.ReaderAt, b []byte, off int64) error {
	n, err := f.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == io.EOF || err == nil {
		return corruptf("the file is truncated: it ends at %d, inside the journal", off+int64(n))
	}
	return err
}

// Writable reports whether records can be written to a ring with this head.
func (h *Head) Writable() bool { return h.Format == formatRing }

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }
