package codec

import "time"

// This file exports the functions that encode and decode single values, so that packages graph and
// patch store numbers, strings and times exactly as Marshal does. The Read functions take b, which
// Scan must have accepted, and the index i of a value in b. They return the index after that value
// as next.

// Marshal and Unmarshal reject a value that is nested more than MaxDepth levels deep, or that has
// more than MaxElements elements in total.
const (
	MaxDepth    = maxDepth
	MaxElements = maxElements
)

// A Class is the general type of an encoded value.
type Class uint8

// The classes of encoded values. Other stands for nil, booleans, floats and times.
const (
	Other Class = iota
	Integer
	String
	Binary
	Array
	Map
)

// Nil is the encoding of nil.
const Nil = 0xc0

// ClassOf returns the class of a value that starts with the byte c.
func ClassOf(c byte) Class {
	switch {
	case c < 0x80 || c >= 0xe0 || (c >= 0xcc && c <= 0xd3):
		return Integer
	case c < 0x90 || c >= 0xde:
		return Map
	case c < 0xa0 || c >= 0xdc:
		return Array
	case isText(c):
		return String
	case c >= 0xc4 && c <= 0xc6:
		return Binary
	}
	return Other
}

// AppendBool appends a boolean.
func AppendBool(b []byte, v bool) []byte { return appendBool(b, v) }

// AppendInt appends n in as few bytes as possible.
func AppendInt(b []byte, n int64) []byte {
	if uint64(n) < 0x80 {
		return append(b, byte(n))
	}
	return appendInt(b, n)
}

// AppendUint appends n in as few bytes as possible.
func AppendUint(b []byte, n uint64) []byte { return appendUint(b, n) }

// AppendFloat appends a float in 64 bits.
func AppendFloat(b []byte, f float64) []byte { return appendFloat(b, f) }

// AppendString appends a string.
func AppendString(b []byte, s string) []byte { return appendText(b, s) }

// AppendBinary appends v as a msgpack binary value. If v is nil, it appends the encoding of nil.
func AppendBinary(b, v []byte) []byte { return appendBytes(b, v) }

// AppendTime appends t as a msgpack timestamp, which has no time zone.
func AppendTime(b []byte, t time.Time) []byte { return appendTime(b, t) }

// AppendArray appends the header of an array of n elements.
func AppendArray(b []byte, n int) []byte { return appendCount(b, n, 0x90) }

// AppendMap appends the header of a map of n entries.
func AppendMap(b []byte, n int) []byte { return appendCount(b, n, 0x80) }

// ReadInt reads the number at b[i]. ok is false unless an int64 can represent it exactly.
func ReadInt(b []byte, i int) (n int64, next int, ok bool) { return readInt(b, i) }

// ReadUint reads the number at b[i]. ok is false unless a uint64 can represent it exactly.
func ReadUint(b []byte, i int) (n uint64, next int, ok bool) { return readUint(b, i) }

// ReadFloat reads the number at b[i]. ok is false unless a float64 can represent it exactly.
func ReadFloat(b []byte, i int) (f float64, next int, ok bool) { return readFloat(b, i, 53) }

// ReadString returns the bytes of a string, without copying them.
func ReadString(b []byte, i int) (s []byte, next int, ok bool) { return readText(b, i) }

// ReadBytes returns the bytes of a string or of a binary value, without copying them.
func ReadBytes(b []byte, i int) (s []byte, next int, ok bool) {
	if ClassOf(b[i]) == Binary {
		return readCounted(b, i)
	}
	return readText(b, i)
}

// ReadTime reads the timestamp at b[i] and returns it in UTC.
func ReadTime(b []byte, i int) (t time.Time, next int, ok bool) {
	switch c := b[i]; {
	case (c == 0xd6 || c == 0xd7) && b[i+1] == 0xff, c == 0xc7 && b[i+1] == 12 && b[i+2] == 0xff:
		return readTime(b, i)
	}
	return t, i, false
}

// ReadArray reads the header of the array at b[i]. It returns the number of elements and the index
// of the first element. If the value is not an array, ok is false and n is 0.
func ReadArray(b []byte, i int) (n, next int, ok bool) { return readHeader(b, i, array) }

// ReadMap reads the header of the map at b[i]. It returns the number of entries and the index of
// the first key. If the value is not a map, ok is false and n is 0.
func ReadMap(b []byte, i int) (n, next int, ok bool) { return readHeader(b, i, mapping) }

func readHeader(b []byte, i int, class uint8) (n, next int, ok bool) {
	if n, next, ok = readCount(b, i, class); !ok {
		return 0, i, false
	}
	return n, next, true
}

// Lookup finds a string key in the map at b[i], and returns the index in b of the key's value.
func Lookup(b []byte, i int, key string) (at int, ok bool) {
	n, i, ok := ReadMap(b, i)
	for ; ok && n > 0; n-- {
		if s, next, isString := readText(b, i); isString && string(s) == key {
			return next, true
		}
		i = Skip(b, i, 2)
	}
	return 0, false
}

// fixedSizes maps the first byte of an encoded value to the size of the entire value in bytes. An
// entry is 0 if the first byte alone does not determine the size.
var fixedSizes = func() (t [256]uint8) {
	for c := range t {
		switch l := leads[c]; {
		case c < 0x80 || c >= 0xe0:
			t[c] = 1
		case c >= 0xa0 && (l.class == whole || l.class == fixed || l.class == fixedExt):
			t[c] = 1 + l.width
		}
	}
	return t
}()

// Skip skips n consecutive encoded values, starting at b[i], and returns the index after the last
// one.
func Skip(b []byte, i, n int) int {
	for ; n > 0; n-- {
		switch c := b[i]; {
		case fixedSizes[c] != 0:
			i += int(fixedSizes[c])
		case c < 0x90:
			i, n = i+1, n+2*int(c&0x0f)
		case c < 0xa0:
			i, n = i+1, n+int(c&0x0f)
		default:
			i = skip(b, i)
		}
	}
	return i
}
