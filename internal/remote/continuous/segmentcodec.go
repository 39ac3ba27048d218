package continuous

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/golang/snappy"

	"github.com/liap-tui/savepoint/engine"
)

// The object type and the header line of a segment in format 2, which is compressed. Such a segment
// still has a JSON header line and a checksum line like other objects, so that a release that knows
// only format 1 reports ErrNewer. The fields of LogHeader are stored in binary to save space,
// because a segment often holds just one change.
const (
	CompressedLog  = ObjectPrefix + "log 2"
	compressedLine = `{"object":"` + CompressedLog + `"}` + "\n"
)

// The first byte of the body of a compressed segment.
const (
	CodecDeflate = 'd' // smaller
	CodecSnappy  = 's' // about ten times faster
)

// A compressor holds the memory for compressing a segment.
type compressor struct {
	buffer  []byte
	deflate *flate.Writer
}

var compressors = sync.Pool{New: func() any { return new(compressor) }}

// EncodeSegment returns the object that stores a segment. body must consist of HeaderRoom spare
// bytes followed by the encoded changes. EncodeSegment overwrites the spare bytes. The result does
// not share memory with body.
func EncodeSegment(h *LogHeader, body []byte, codec byte) ([]byte, error) {
	var header []byte
	for _, n := range []uint64{h.First, h.Last, h.LSN, h.Pos} {
		header = binary.AppendUvarint(header, n)
	}
	header = binary.AppendVarint(binary.AppendVarint(header, h.From.UnixMicro()), h.To.UnixMicro())
	plain := body[HeaderRoom-len(header):]
	copy(plain, header)

	z := compressors.Get().(*compressor)
	defer compressors.Put(z)
	compressed, err := z.compress(plain, codec)
	if err != nil {
		return nil, err
	}
	object := make([]byte, HeaderRoom, HeaderRoom+1+len(compressed)+endLen)
	return encodeInPlace(map[string]string{"object": CompressedLog}, append(append(object, codec), compressed...))
}

// compress returns the compressed form of plain, which is valid until the next call.
func (c *compressor) compress(plain []byte, codec byte) (_ []byte, err error) {
	if codec == CodecSnappy {
		c.buffer = slices.Grow(c.buffer[:0], snappy.MaxEncodedLen(len(plain)))
		return snappy.Encode(c.buffer[:cap(c.buffer)], plain), nil
	}
	if c.deflate == nil {
		if c.deflate, err = flate.NewWriter(nil, flate.DefaultCompression); err != nil {
			return nil, err
		}
	}
	out := bytes.NewBuffer(c.buffer[:0])
	c.deflate.Reset(out)
	_, err = c.deflate.Write(plain)
	err = errors.Join(err, c.deflate.Close())
	c.buffer = out.Bytes()
	return c.buffer, err
}

// DecodeSegment checks the object of a segment in either format, and returns its header and its
// encoded changes.
func DecodeSegment(object []byte) (h LogHeader, changes []byte, err error) {
	changes, err = DecodeObject(object, "log", &h) // It verifies the checksum before the format.
	if !errors.Is(err, engine.ErrNewer) || !bytes.HasPrefix(object[:len(object)-endLen], []byte(compressedLine)) {
		return h, changes, err
	}
	plain, err := DecompressSegment(object[len(compressedLine) : len(object)-endLen])
	if err != nil {
		return h, nil, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	r := bytes.NewReader(plain)
	for _, n := range []*uint64{&h.First, &h.Last, &h.LSN, &h.Pos} {
		if err == nil {
			*n, err = binary.ReadUvarint(r)
		}
	}
	for _, t := range []*time.Time{&h.From, &h.To} {
		if err == nil {
			var micros int64
			micros, err = binary.ReadVarint(r)
			*t = time.UnixMicro(micros).UTC()
		}
	}
	if err != nil {
		return h, nil, fmt.Errorf("%w: segment header: %w", engine.ErrCorrupt, err)
	}
	return h, plain[len(plain)-r.Len():], nil
}

var errLongSegment = fmt.Errorf("the segment decompresses to more than %d bytes", maxLog)

// DecompressSegment decompresses the body of a segment in format 2.
func DecompressSegment(body []byte) ([]byte, error) {
	if data, ok := bytes.CutPrefix(body, []byte{CodecSnappy}); ok {
		if n, err := snappy.DecodedLen(data); err == nil && n > maxLog {
			return nil, errLongSegment
		}
		return snappy.Decode(nil, data)
	}
	data, ok := bytes.CutPrefix(body, []byte{CodecDeflate})
	if !ok {
		return nil, errors.New("the segment uses an unknown compression format")
	}
	plain, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(data)), maxLog+1))
	if len(plain) > maxLog {
		return nil, errLongSegment
	}
	return plain, err
}
