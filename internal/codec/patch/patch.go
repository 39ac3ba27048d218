// Package patch computes and applies the differences between two msgpack documents whose map keys
// are in ascending order.
//
// A patch is itself a document that mirrors the parts that changed, so any tool that shows
// documents shows it as field changes. It consists of one edit, and an edit is one of these:
//
//	a value other than a map   replaces the old value
//	{"$set": map}              replaces the old value with a map
//	{key: edit, ...}           edits the entries of a map, or the elements of an array by index
//	{"$delete": true}          deletes the map entry under whose key it stands
//	{"$insert": x, "$remove": n}
//	                           removes n elements at the index under which it stands, and inserts
//	                           x's elements. It also applies to the bytes of strings and binary
//	                           values. Either key may be omitted.
//	{"$wrap": [id, edit]}      edits the old value and puts it into {"$id": id, "$value": ...}
//	{"$unwrap": [edit]}        takes the value out of such a wrapper and edits it
//
// Indexes refer to the old value. The edit of $wrap and $unwrap may be omitted. The documents must
// not have keys that are the names of these operators.
package patch

import (
	"bytes"
	"cmp"

	"github.com/liap-tui/savepoint/internal/codec"
)

const (
	opSet    = "$set"
	opDelete = "$delete"
	opInsert = "$insert"
	opRemove = "$remove"
	opWrap   = "$wrap"
	opUnwrap = "$unwrap"
)

// The keys of a wrapper, which is the map {"$id": id, "$value": value}. A wrapper attaches an ID to
// a value that has no fields in which to store one.
const (
	IDKey    = "$id"
	ValueKey = codec.ValueKey
)

// Empty is the patch that changes nothing.
var Empty = []byte{0x80}

// appendOperator appends the start of a map whose only key is op.
func appendOperator(b []byte, op string) []byte {
	return codec.AppendString(codec.AppendMap(b, 1), op)
}

// unwrap returns the offsets of the ID and of the value in the {"$id": ..., "$value": ...} wrapper
// at b[i]. ok is false if the value at b[i] is not a wrapper.
func unwrap(b []byte, i int) (id, value int, ok bool) {
	if b[i] != 0x82 {
		return 0, 0, false
	}
	key, id, _ := codec.ReadString(b, i+1)
	if string(key) != IDKey {
		return 0, 0, false
	}
	key, value, _ = codec.ReadString(b, codec.Skip(b, id, 1))
	return id, value, string(key) == ValueKey
}

// compareKeys compares the map keys at a[i] and b[j], and returns their order like cmp.Compare. ok
// is false unless both keys are strings or both are integers.
func compareKeys(a []byte, i int, b []byte, j int) (order int, ok bool) {
	if x, _, ok := codec.ReadString(a, i); ok {
		y, _, ok := codec.ReadString(b, j)
		return bytes.Compare(x, y), ok
	}
	if codec.ClassOf(a[i]) != codec.Integer || codec.ClassOf(b[j]) != codec.Integer {
		return 0, false
	}
	x, _, xSigned := codec.ReadInt(a, i)
	y, _, ySigned := codec.ReadInt(b, j)
	switch {
	case xSigned == ySigned:
		return cmp.Compare(x, y), true
	case xSigned:
		return -1, true
	}
	return 1, true
}

// setHeader replaces the msgpack header at b[from:to] with header, and returns the updated slice.
// If the lengths differ, it moves the bytes that follow.
func setHeader(b []byte, from, to int, header []byte) []byte {
	if grow := len(header) - (to - from); grow != 0 {
		end := len(b)
		b = append(b, header[:max(grow, 0)]...)
		copy(b[to+grow:], b[to:end])
		b = b[:end+grow]
	}
	copy(b[from:], header)
	return b
}

// appendLike appends s to b as a msgpack string if class is codec.String, and otherwise as a binary
// value.
func appendLike(b []byte, class codec.Class, s []byte) []byte {
	if class == codec.String {
		return codec.AppendString(b, string(s))
	}
	if s == nil {
		s = []byte{}
	}
	return codec.AppendBinary(b, s)
}
