package codec

import (
	"encoding/binary"
	"math"
	"math/bits"
	"time"
)

// readInt reads an integer that fits in an int64, even if it is stored as a float. It reads nil as
// 0. b must have been scanned.
func readInt(b []byte, i int) (n int64, next int, ok bool) {
	switch c := b[i]; {
	case c < 0x80 || c >= 0xe0:
		return int64(int8(c)), i + 1, true
	case c == 0xc0:
		return 0, i + 1, true
	case c == 0xca || c == 0xcb:
		f, next := readFloatBits(b, i)
		return int64(f), next, f == math.Trunc(f) && f >= -(1<<63) && f < 1<<63
	case c >= 0xcc && c <= 0xcf:
		u, next := readBits(b, i+1, 1<<(c-0xcc))
		return int64(u), next, u <= math.MaxInt64
	case c >= 0xd0 && c <= 0xd3:
		width := 1 << (c - 0xd0)
		u, next := readBits(b, i+1, width)
		shift := 64 - 8*width
		return int64(u<<shift) >> shift, next, true
	}
	return 0, i, false
}

// readUint is like readInt, for a uint64.
func readUint(b []byte, i int) (n uint64, next int, ok bool) {
	switch c := b[i]; {
	case c < 0x80:
		return uint64(c), i + 1, true
	case c >= 0xcc && c <= 0xcf:
		n, next = readBits(b, i+1, 1<<(c-0xcc))
		return n, next, true
	case c == 0xca || c == 0xcb:
		f, next := readFloatBits(b, i)
		if f < 0 || f != math.Trunc(f) || f >= 1<<64 {
			return 0, i, false
		}
		return uint64(f), next, true
	}
	s, next, ok := readInt(b, i)
	return uint64(s), next, ok && s >= 0
}

// readFloat reads a float, or an integer that a float can hold exactly. precision is the size of
// that float's mantissa in bits. It reads nil as 0.
func readFloat(b []byte, i, precision int) (f float64, next int, ok bool) {
	if c := b[i]; c == 0xca || c == 0xcb {
		f, next = readFloatBits(b, i)
		return f, next, true
	}
	var u uint64
	s, next, ok := readInt(b, i)
	switch {
	case ok && s < 0:
		f, u = float64(s), -uint64(s)
	case ok:
		f, u = float64(s), uint64(s)
	default:
		if u, next, ok = readUint(b, i); !ok {
			return 0, i, false
		}
		f = float64(u)
	}
	return f, next, bits.Len64(u)-bits.TrailingZeros64(u) <= precision
}

// readFloatBits reads a float of either size.
func readFloatBits(b []byte, i int) (f float64, next int) {
	if b[i] == 0xca {
		return float64(math.Float32frombits(binary.BigEndian.Uint32(b[i+1:]))), i + 5
	}
	return math.Float64frombits(binary.BigEndian.Uint64(b[i+1:])), i + 9
}

// readBits reads a number of 1, 2, 4 or 8 bytes.
func readBits(b []byte, i, width int) (n uint64, next int) {
	switch width {
	case 1:
		n = uint64(b[i])
	case 2:
		n = uint64(binary.BigEndian.Uint16(b[i:]))
	case 4:
		n = uint64(binary.BigEndian.Uint32(b[i:]))
	default:
		n = binary.BigEndian.Uint64(b[i:])
	}
	return n, i + width
}

// readTime reads a time. It assumes that any msgpack extension at b[i] is a time, so the caller
// must have rejected other extensions after scanning b.
func readTime(b []byte, i int) (t time.Time, next int, ok bool) {
	switch b[i] {
	case 0xd6:
		return time.Unix(int64(binary.BigEndian.Uint32(b[i+2:])), 0).UTC(), i + 6, true
	case 0xd7:
		n := binary.BigEndian.Uint64(b[i+2:])
		return time.Unix(int64(n&(1<<34-1)), int64(n>>34)).UTC(), i + 10, true
	case 0xc7:
		return time.Unix(int64(binary.BigEndian.Uint64(b[i+7:])), int64(binary.BigEndian.Uint32(b[i+3:]))).UTC(), i + 15, true
	}
	return t, i, false
}

// readText returns the bytes of a string.
func readText(b []byte, i int) (text []byte, next int, ok bool) {
	c := b[i]
	switch {
	case c >= 0xa0 && c < 0xc0:
		next = i + 1 + int(c&0x1f)
		return b[i+1 : next], next, true
	case isText(c):
		return readCounted(b, i)
	}
	return nil, i, false
}

// readCounted returns the contents of the string or byte string at b[i], which must be in a format
// with a length field of 1, 2 or 4 bytes.
func readCounted(b []byte, i int) (body []byte, next int, ok bool) {
	w := int(leads[b[i]].width)
	from := i + 1 + w
	next = from + length(b[i+1:], w)
	return b[from:next], next, true
}

// readCount reads the header of an array or map at b[i], and returns the number of its elements or
// entries. class is the expected container, array or mapping. If b[i] starts anything else, ok is
// false and the other results are meaningless.
func readCount(b []byte, i int, class uint8) (n, next int, ok bool) {
	c, short := b[i], uint8(mapping)
	if c >= 0x90 {
		short = array
	}
	switch {
	case c >= 0x80 && c < 0xa0:
		return int(c & 0x0f), i + 1, short == class
	case c >= 0xdc && c <= 0xdf && leads[c].class == class:
		w := int(leads[c].width)
		return length(b[i+1:], w), i + 1 + w, true
	}
	return 0, i, false
}

// skip returns the index after the value at b[i]. b has been scanned.
func skip(b []byte, i int) int {
	for left := 1; left > 0; left-- {
		c := b[i]
		i++
		switch {
		case c < 0x80 || c >= 0xe0:
		case c < 0x90:
			left += 2 * int(c&0x0f)
		case c < 0xa0:
			left += int(c & 0x0f)
		default:
			w := int(leads[c].width)
			switch leads[c].class {
			case counted:
				i += length(b[i:], w)
			case extension:
				i += length(b[i:], w) + 1
			case array:
				left += length(b[i:], w)
			case mapping:
				left += 2 * length(b[i:], w)
			}
			i += w
		}
	}
	return i
}

func appendText(b []byte, s string) []byte {
	switch n := len(s); {
	case n < 32:
		b = append(b, 0xa0|byte(n))
	case n < 1<<8:
		b = append(b, 0xd9, byte(n))
	case n < 1<<16:
		b = binary.BigEndian.AppendUint16(append(b, 0xda), uint16(n))
	default:
		b = binary.BigEndian.AppendUint32(append(b, 0xdb), uint32(n))
	}
	return append(b, s...)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 0xc3)
	}
	return append(b, 0xc2)
}

// appendUint appends n in as few bytes as possible.
func appendUint(b []byte, n uint64) []byte {
	switch {
	case n < 0x80:
		return append(b, byte(n))
	case n < 1<<8:
		return append(b, 0xcc, byte(n))
	case n < 1<<16:
		return binary.BigEndian.AppendUint16(append(b, 0xcd), uint16(n))
	case n < 1<<32:
		return binary.BigEndian.AppendUint32(append(b, 0xce), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xcf), n)
}

// appendInt appends n in as few bytes as possible.
func appendInt(b []byte, n int64) []byte {
	switch {
	case n >= 0:
		return appendUint(b, uint64(n))
	case n >= -32:
		return append(b, byte(n))
	case n >= math.MinInt8:
		return append(b, 0xd0, byte(n))
	case n >= math.MinInt16:
		return binary.BigEndian.AppendUint16(append(b, 0xd1), uint16(n))
	case n >= math.MinInt32:
		return binary.BigEndian.AppendUint32(append(b, 0xd2), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xd3), uint64(n))
}

func appendFloat32(b []byte, f float32) []byte {
	return binary.BigEndian.AppendUint32(append(b, 0xca), math.Float32bits(f))
}

func appendFloat(b []byte, f float64) []byte {
	return binary.BigEndian.AppendUint64(append(b, 0xcb), math.Float64bits(f))
}

// appendBytes appends bytes, or nil for a nil slice.
func appendBytes(b, v []byte) []byte {
	switch n := len(v); {
	case v == nil:
		return append(b, 0xc0)
	case n < 1<<8:
		b = append(b, 0xc4, byte(n))
	case n < 1<<16:
		b = binary.BigEndian.AppendUint16(append(b, 0xc5), uint16(n))
	default:
		b = binary.BigEndian.AppendUint32(append(b, 0xc6), uint32(n))
	}
	return append(b, v...)
}

// appendCount appends the header of a container with n elements or entries: a map if short is 0x80,
// or an array if it is 0x90.
func appendCount(b []byte, n int, short byte) []byte {
	long := byte(0xde)
	if short == 0x90 {
		long = 0xdc
	}
	switch {
	case n < 16:
		return append(b, short|byte(n))
	case n < 1<<16:
		return binary.BigEndian.AppendUint16(append(b, long), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(b, long+1), uint32(n))
}

// appendTime appends an instant in 4, 8 or 12 bytes.
func appendTime(b []byte, t time.Time) []byte {
	sec, nsec := uint64(t.Unix()), uint64(t.Nanosecond())
	switch {
	case sec>>34 != 0:
		b = binary.BigEndian.AppendUint32(append(b, 0xc7, 12, 0xff), uint32(nsec))
		return binary.BigEndian.AppendUint64(b, sec)
	case nsec == 0 && sec < 1<<32:
		return binary.BigEndian.AppendUint32(append(b, 0xd6, 0xff), uint32(sec))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xd7, 0xff), nsec<<34|sec)
}
