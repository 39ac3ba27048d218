package codec

import "time"

// This file exports the rules for single values, so that packages graph and patch store leaf values
// exactly as Marshal does. The functions that read take an index into bytes that Scan has accepted,
// and return the index of what follows.

// The limits of Marshal and Unmarshal.
const (
	MaxDepth    = maxDepth
	MaxElements = maxElements
)

// A Class is the general type of an encoded value.
type Class uint8

// The classes. Other stands for nil, booleans, floats and times.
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
	case c < 0x80 || c >= 0xe0 || c >= 0xcc && c <= 0xd3:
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

// AppendBinary appends bytes, or nil for a nil slice.
func AppendBinary(b, v []byte) []byte { return appendBytes(b, v) }

// AppendTime appends an instant.
func AppendTime(b []byte, t time.Time) []byte { return appendTime(b, t) }

// AppendArray appends the header of an array of n elements.
func AppendArray(b []byte, n int) []byte { return appendCount(b, n, 0x90) }

// AppendMap appends the header of a map of n entries.
func AppendMap(b []byte, n int) []byte { return appendCount(b, n, 0x80) }

// ReadInt reads a number that an int64 holds exactly.
func ReadInt(b []byte, i int) (n int64, next int, ok bool) { return readInt(b, i) }

// ReadUint reads a number that a uint64 holds exactly.
func ReadUint(b []byte, i int) (n uint64, next int, ok bool) { return readUint(b, i) }

// ReadFloat reads a number that a float64 holds exactly.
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

// ReadTime reads an instant, in UTC.
func ReadTime(b []byte, i int) (t time.Time, next int, ok bool) {
	switch c := b[i]; {
	case (c == 0xd6 || c == 0xd7) && b[i+1] == 0xff, c == 0xc7 && b[i+1] == 12 && b[i+2] == 0xff:
		return readTime(b, i)
	}
	return t, i, false
}

// ReadArray reads the header of an array. For any other value, n is 0.
func ReadArray(b []byte, i int) (n, next int, ok bool) { return readHeader(b, i, array) }

// ReadMap reads the header of a map. For any other value, n is 0.
func ReadMap(b []byte, i int) (n, next int, ok bool) { return readHeader(b, i, mapping) }

func readHeader(b []byte, i int, class uint8) (n, next int, ok bool) {
	if n, next, ok = readCount(b, i, class); !ok {
		return 0, i, false
	}
	return n, next, true
}

// Lookup returns the index of the value that the map at b[i] has under a string key.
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

// fixedSizes maps the first byte of a value to its size, or to 0 if that byte does not determine
// it.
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

// Skip returns the index after n values.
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
