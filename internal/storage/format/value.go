package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/golang/snappy"
	"github.com/liap-tui/savepoint/engine"
)

// Every stored value has this layout, with big-endian numbers:
//
//	 0        4      5    6     7     8    12      20  28     36     40  44  48
//	+--------+------+----+-----+-----+----+-------+---+------+------+---+---+---------+
//	| magic  |format|type|codec|flags|kind|machine|seq|schema|stored|raw|crc| payload |
//	+--------+------+----+-----+-----+----+-------+---+------+------+---+---+---------+
//
// stored is the length of the payload, and raw is its length before compression. crc is the CRC-32C
// of bytes 0 to 43 and the payload.
//
// Every later format keeps magic, format, stored and crc at these offsets. A value with a higher
// format and a correct checksum is therefore known to be newer, and a value with a wrong checksum
// is known to be corrupt, whatever its format.

// HeaderLen is the length of a value's header.
const HeaderLen = 48

// Type is the type of a value. The numbers are part of the format and are never reused.
type Type uint8

// The types of values.
const (
	TypeHead        Type = 1
	TypeBlock       Type = 2
	TypeSnapshot    Type = 3
	TypeNote        Type = 4
	TypeFile        Type = 5 // the file's application, format and ID
	TypeMark        Type = 6 // whether the file was closed
	TypeCounters    Type = 7
	TypeJournal     Type = 8 // the journal's state: the checkpointed LSN and the salt
	TypeIndexPage   Type = 9
	TypeNumber      Type = 10 // maps a machine number to the machine's key
	typeVersions    Type = 11 // the number of heads per kind and version, in format 1 files
	TypePageSummary Type = 12
	TypeDictionary  Type = 13
	TypeCounts      Type = 14 // the number of heads per kind, version and phase
	TypeSums        Type = 15 // the checksums of the buckets
	TypeEra         Type = 16 // written when the file is opened for writing
	typeGroup       Type = 17 // never stored as a value; authenticated with an encrypted journal group
)

func (t Type) String() string {
	names := [...]string{"nothing", "head", "block", "snapshot", "note", "file", "mark", "counters", "journal", "index page", "number", "versions", "page summary", "dictionary", "counts", "sums", "era", "group"}
	if int(t) < len(names) {
		return names[t]
	}
	return fmt.Sprintf("type %d", uint8(t))
}

// Codec identifies how a payload is compressed.
type Codec uint8

// The codecs.
const (
	Raw    Codec = 0
	Snappy Codec = 1
	Shared Codec = 2 // with a dictionary, which package dictionary reads; never written
)

// The bits of Header.Flags. flagMasked is reserved: no release writes it yet.
const (
	FlagPiece     = 1 << 0 // the payload is one piece of a longer one
	flagMasked    = 1 << 1
	FlagEncrypted = 1 << 2 // the payload is encrypted, see [Keyring]
	flagsKnown    = FlagPiece | FlagEncrypted
)

// ErrNewer indicates data in a format that only a newer release can read. The data is not corrupt.
var ErrNewer = engine.ErrNewer

// ErrTooLong indicates a length that exceeds the reader's limit.
var ErrTooLong = errors.New("longer than allowed")

// Header holds the fields of a stored value's header, except those that AppendValue fills in
// itself, such as the payload's stored length and the checksum.
type Header struct {
	Type   Type
	Codec  Codec
	Flags  uint8
	Kind   uint32
	Number uint64 // machine number
	Seq    uint64 // for a block, the seq of its first event
	Schema uint64
	Raw    uint32 // payload length before compression; for a piece, of the entire payload
}

const (
	magic  = "SvPt"
	format = 1
)

// AppendValue appends a stored value to dst: the header h with its checksum, and then the
// concatenation of payload and more. Those bytes must already be encoded with h.Codec.
func AppendValue(dst []byte, h *Header, payload, more []byte) []byte {
	at := len(dst)
	b := append(dst, magic...)
	b = append(b, format, byte(h.Type), byte(h.Codec), h.Flags)
	b = binary.BigEndian.AppendUint32(b, h.Kind)
	b = binary.BigEndian.AppendUint64(b, h.Number)
	b = binary.BigEndian.AppendUint64(b, h.Seq)
	b = binary.BigEndian.AppendUint64(b, h.Schema)
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload)+len(more)))
	b = binary.BigEndian.AppendUint32(b, h.Raw)
	sum := crc32.Update(crc32.Update(crc32.Checksum(b[at:], castagnoli), castagnoli, payload), castagnoli, more)
	b = binary.BigEndian.AppendUint32(b, sum)
	return append(append(b, payload...), more...)
}

// shortest is the minimum length of a payload that is compressed. Snappy saves nothing on shorter
// ones.
const shortest = 32

// Checksum returns the checksum that the header of a stored value should have. b must
// have at least HeaderLen bytes.
func Checksum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:HeaderLen-4], castagnoli), castagnoli, b[HeaderLen:])
}

// ParseValue verifies a stored value and splits it into header and payload. The payload aliases b
// and is still compressed; see [Decode]. The error matches ErrTooLong if Header.Raw exceeds limit,
// and ErrKey if the payload is encrypted.
func ParseValue(b []byte, limit int) (Header, []byte, error) {
	h, payload, err := ParseSealed(b, limit)
	if err == nil && h.Flags&FlagEncrypted != 0 {
		return h, nil, fmt.Errorf("%w: the value is encrypted, but an unencrypted value was expected", ErrKey)
	}
	return h, payload, err
}

// ParseSealed is like ParseValue, but also accepts an encrypted payload, in which case the header
// has FlagEncrypted set. See [Keyring.Open].
func ParseSealed(b []byte, limit int) (Header, []byte, error) {
	if len(b) < HeaderLen {
		return Header{}, nil, fmt.Errorf("value of %d bytes is shorter than its header", len(b))
	}
	if string(b[:4]) != magic {
		return Header{}, nil, fmt.Errorf("value starts with %x, not with the magic number %x", b[:4], magic)
	}
	h, payload := PeekHeader(b), b[HeaderLen:]
	if stored := binary.BigEndian.Uint32(b[36:]); uint64(stored) != uint64(len(payload)) {
		return h, nil, fmt.Errorf("payload has %d bytes, the header says %d", len(payload), stored)
	}
	sum := Checksum(b)
	if want := binary.BigEndian.Uint32(b[44:]); sum != want {
		return h, nil, fmt.Errorf("value has checksum %08x, the header says %08x", sum, want)
	}
	switch {
	case b[4] != format:
		return h, nil, fmt.Errorf("%w: value has unknown format %d", ErrNewer, b[4])
	case h.Flags&flagMasked != 0:
		return h, nil, fmt.Errorf("%w: value has the \"masked\" flag, which marks an encoding that this version cannot read", ErrNewer)
	case h.Flags&^flagsKnown != 0:
		return h, nil, fmt.Errorf("%w: value has unknown flags %#x", ErrNewer, h.Flags)
	case h.Codec > Shared:
		return h, nil, fmt.Errorf("%w: value has unknown compression codec %d", ErrNewer, h.Codec)
	case uint64(h.Raw) > uint64(limit):
		return h, nil, fmt.Errorf("%w: value of %d bytes, the limit is %d", ErrTooLong, h.Raw, limit)
	}
	return h, payload, nil
}

// PeekHeader decodes a header without verifying it, for use in reports about corrupt values. b must
// have at least HeaderLen bytes.
func PeekHeader(b []byte) Header {
	_ = b[HeaderLen-1]
	return Header{
		Type:   Type(b[5]),
		Codec:  Codec(b[6]),
		Flags:  b[7],
		Kind:   binary.BigEndian.Uint32(b[8:]),
		Number: binary.BigEndian.Uint64(b[12:]),
		Seq:    binary.BigEndian.Uint64(b[20:]),
		Schema: binary.BigEndian.Uint64(b[28:]),
		Raw:    binary.BigEndian.Uint32(b[40:]),
	}
}

// Magic returns the bytes with which every value starts.
func Magic() []byte { return []byte(magic) }

// Start returns the start of a payload after decompression: at least n bytes, or the entire payload
// if it is shorter. raw is the payload's decompressed length. If the first snappy element is a long
// enough literal, Start returns that literal without decompressing anything.
func Start(codec Codec, payload []byte, raw uint32, n int) ([]byte, error) {
	if codec == Snappy {
		if _, at := binary.Uvarint(payload); at > 0 && at < len(payload) && payload[at]&3 == 0 {
			literal := int(payload[at]>>2) + 1
			if literal <= 60 && literal >= min(n, int(raw)) && at+1+literal <= len(payload) {
				return payload[at+1:][:literal], nil
			}
		}
	}
	b, _, err := Decode(nil, codec, payload, raw)
	return b, err
}

// Encode compresses payload into scratch and returns the codec used. If compression does not
// shorten the payload, Encode returns payload itself with codec Raw. newScratch is the buffer to
// pass to the next call: scratch or a larger replacement. encoded may alias it.
func Encode(scratch, payload []byte) (encoded []byte, codec Codec, newScratch []byte) {
	if len(payload) < shortest {
		return payload, Raw, scratch
	}
	if n := snappy.MaxEncodedLen(len(payload)); cap(scratch) < n {
		scratch = make([]byte, n)
	}
	scratch = scratch[:cap(scratch)]
	if out := snappy.Encode(scratch, payload); len(out) < len(payload) {
		return out, Snappy, scratch
	}
	return payload, Raw, scratch
}

// densest is an upper bound on snappy's compression ratio: a copy element of 3 bytes decodes to at
// most 64 bytes. It is used to reject impossible lengths before memory is allocated.
const densest = 64

// Decode reverses [Encode]. raw is the decompressed length from the header, which ParseValue has
// already checked against its limit. The result is either payload itself or aliases newScratch, the
// buffer to pass to the next call. If the payload is too short to produce a result of length raw,
// Decode fails without allocating the buffer.
func Decode(scratch []byte, codec Codec, payload []byte, raw uint32) (decoded, newScratch []byte, err error) {
	switch codec {
	case Raw:
		if uint64(len(payload)) != uint64(raw) {
			return nil, scratch, fmt.Errorf("payload has %d bytes, the header says %d", len(payload), raw)
		}
		return payload, scratch, nil
	case Snappy:
		n, err := snappy.DecodedLen(payload)
		if err != nil {
			return nil, scratch, err
		}
		if uint64(n) != uint64(raw) {
			return nil, scratch, fmt.Errorf("payload decodes to %d bytes, the header says %d", n, raw)
		}
		if n/densest > len(payload) {
			return nil, scratch, fmt.Errorf("payload of %d bytes cannot decode to %d bytes", len(payload), n)
		}
		if cap(scratch) < n {
			scratch = make([]byte, n)
		}
		scratch = scratch[:cap(scratch)]
		decoded, err = snappy.Decode(scratch, payload)
		return decoded, scratch, err
	case Shared:
		return nil, scratch, errors.New("payload needs a dictionary to be decompressed, and none was given")
	}
	return nil, scratch, fmt.Errorf("%w: codec %d", ErrNewer, codec)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
