package codec

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Document decodes b, which must be exactly one msgpack value, into a document. It scans b first,
// and the document shares no memory with it. The keys of a map must be all strings or all int64,
// and no key may occur twice; other maps are an error. An empty map becomes an empty
// map[string]any.
func Document(b []byte) (any, error) {
	if _, err := scan(b, maxDepth, maxElements, false); err != nil {
		return nil, fmt.Errorf("document: %w", err)
	}
	p := newParser(b)
	v, err := p.value()
	if err != nil {
		return nil, fmt.Errorf("document: %w", err)
	}
	return v, nil
}

// Fields represents a map in a document with its keys in encoding order. For a struct, that is the
// order of declaration.
type Fields []Field

// A Field is one key and value in Fields.
type Field struct {
	Name  string
	Value any
}

// Ordered is like Document, but returns Fields in place of each map[string]any.
func Ordered(b []byte) (any, error) {
	if _, err := scan(b, maxDepth, maxElements, false); err != nil {
		return nil, fmt.Errorf("document: %w", err)
	}
	p := newParser(b)
	p.ordered = true
	return p.value()
}

// A parser decodes documents. It checks every length itself, even if the input has been scanned.
// The reason is that a type's own decoding method may stop in the middle of a value and decode a
// map from there (see libraryReader.mapping). The scan has not checked the bytes at that offset as
// the start of a value.
type parser struct {
	b     []byte
	i     int
	depth int
	texts string // if not empty, a copy of b that the document's strings are sliced from

	ordered bool // maps become Fields

	// If typed is set, a map that is the stored form of a registered type is decoded as a value of
	// that type. In that case b must have been scanned.
	typed  bool
	object bool // the outermost map is a map[string]any, whatever its keys are
	armed  bool // see extensions
	drop   func(path string) bool
}

// shared is the size limit, in bytes, for an input whose decoded strings are all sliced from a
// single copy of the input. Sharing the copy halves the number of allocations, but a string that
// outlives its document keeps the entire copy in memory.
var shared = threshold.New("codec.shared", 4<<10, 4)

func newParser(b []byte) parser {
	if len(b) > shared {
		return parser{b: b}
	}
	return parser{b: b, texts: string(b)}
}

func (p *parser) value() (any, error) {
	c, err := p.byte()
	if err != nil {
		return nil, err
	}
	switch {
	case c < 0x80:
		return int64(c), nil
	case c >= 0xe0:
		return int64(int8(c)), nil
	case c < 0x90:
		return p.mapping(int(c&0x0f), p.i-1)
	case c < 0xa0:
		return p.array(int(c & 0x0f))
	case c < 0xc0:
		return p.text(int(c & 0x1f))
	}
	switch c {
	case 0xc0:
		return nil, nil
	case 0xc2:
		return false, nil
	case 0xc3:
		return true, nil
	}
	l := leads[c]
	w := int(l.width)
	if l.class == unknown {
		return nil, fmt.Errorf("byte %d: 0x%02x does not start a value in msgpack", p.i-1, c)
	}
	body, err := p.take(w)
	if err != nil {
		return nil, err
	}
	switch l.class {
	case fixed: // fixstr is handled above
		return fixedNumber(c, body), nil
	case fixedExt:
		return p.extension(int8(body[0]), body[1:])
	}
	n := length(body, w)
	switch l.class {
	case array:
		return p.array(n)
	case mapping:
		return p.mapping(n, p.i-1-w)
	case extension:
		rest, err := p.take(n + 1)
		if err != nil {
			return nil, err
		}
		return p.extension(int8(rest[0]), rest[1:])
	}
	if c >= 0xd9 {
		return p.text(n)
	}
	raw, err := p.take(n)
	if err != nil {
		return nil, err
	}
	return append(make([]byte, 0, n), raw...), nil
}

func (p *parser) byte() (byte, error) {
	if p.i >= len(p.b) {
		return 0, fmt.Errorf("byte %d: unexpected end of data", p.i)
	}
	p.i++
	return p.b[p.i-1], nil
}

// take returns the next n bytes of the input, not a copy.
func (p *parser) take(n int) ([]byte, error) {
	if n > len(p.b)-p.i {
		return nil, fmt.Errorf("byte %d: a value is truncated: the length is %d, but the data ends after %s", p.i, n, plural.Count(len(p.b)-p.i, "more byte"))
	}
	p.i += n
	return p.b[p.i-n : p.i : p.i], nil
}

// fixedNumber decodes a fixed-size number whose first byte c is in the range 0xca to 0xd3.
func fixedNumber(c byte, body []byte) any {
	switch c {
	case 0xca:
		return float64(math.Float32frombits(binary.BigEndian.Uint32(body)))
	case 0xcb:
		return math.Float64frombits(binary.BigEndian.Uint64(body))
	case 0xcc:
		return int64(body[0])
	case 0xcd:
		return int64(binary.BigEndian.Uint16(body))
	case 0xce:
		return int64(binary.BigEndian.Uint32(body))
	case 0xcf:
		return number(binary.BigEndian.Uint64(body))
	case 0xd0:
		return int64(int8(body[0]))
	case 0xd1:
		return int64(int16(binary.BigEndian.Uint16(body)))
	case 0xd2:
		return int64(int32(binary.BigEndian.Uint32(body)))
	}
	return int64(binary.BigEndian.Uint64(body))
}

// text reads a string of n bytes.
func (p *parser) text(n int) (string, error) {
	s, err := p.take(n)
	if err != nil {
		return "", err
	}
	if p.texts != "" {
		return p.texts[p.i-n : p.i], nil
	}
	return string(s), nil
}

func isText(c byte) bool { return (c >= 0xa0 && c < 0xc0) || (c >= 0xd9 && c <= 0xdb) }

func (p *parser) array(n int) (any, error) {
	if err := p.enter(n); err != nil {
		return nil, err
	}
	list := make([]any, n)
	for i := range list {
		v, err := p.value()
		if err != nil {
			return nil, err
		}
		list[i] = v
	}
	p.depth--
	return list, nil
}

// enter starts a map or array of n values. It fails if the nesting is too deep, or if fewer than n
// bytes remain, since each value occupies at least one byte.
func (p *parser) enter(n int) error {
	p.depth++
	if p.depth > maxDepth {
		return fmt.Errorf("byte %d: nested deeper than %d levels of maps and arrays", p.i-1, maxDepth)
	}
	if n > len(p.b)-p.i {
		return fmt.Errorf("byte %d: %s %s declared, but the data ends after %s", p.i-1, plural.Count(n, "value"), plural.Pick(n, "is", "are"), plural.Count(len(p.b)-p.i, "more byte"))
	}
	return nil
}

// mapping reads the n entries of the map that starts at b[start].
func (p *parser) mapping(n, start int) (any, error) {
	if p.typed && n == 2 && !(p.object && start == 0) {
		if v, ok, err := p.variant(start); ok {
			return v, err
		}
	}
	if err := p.enter(2 * n); err != nil {
		return nil, err
	}
	if n == 0 {
		p.depth--
		if p.ordered {
			return Fields{}, nil
		}
		return map[string]any{}, nil
	}
	at := p.i
	if p.ordered && isText(p.b[p.i]) {
		return p.fields(n)
	}
	if isText(p.b[p.i]) {
		m := make(map[string]any, n)
		for range n {
			at := p.i
			s, ok, err := p.textKey()
			if err != nil {
				return nil, err
			}
			if !ok {
				k, err := p.value()
				if err != nil {
					return nil, err
				}
				return nil, keyError(at, k)
			}
			if m[s], err = p.value(); err != nil {
				return nil, err
			}
		}
		if len(m) != n {
			return nil, fmt.Errorf("byte %d: a map has the same key twice", at)
		}
		p.depth--
		return m, nil
	}
	m := numbered{small: make(map[int64]any, n)}
	for range n {
		at := p.i
		k, err := p.value()
		if err != nil {
			return nil, err
		}
		v, err := p.value()
		if err != nil {
			return nil, err
		}
		if !m.set(k, v) {
			return nil, keyError(at, k)
		}
	}
	if len(m.small)+len(m.large) != n {
		return nil, fmt.Errorf("byte %d: a map has the same key twice", at)
	}
	p.depth--
	return m.document(), nil
}

// fields reads n fields, preserving their order.
func (p *parser) fields(n int) (any, error) {
	fields := make(Fields, n)
	for i := range fields {
		f, at := &fields[i], p.i
		var ok bool
		var err error
		if f.Name, ok, err = p.textKey(); err == nil && !ok {
			err = keyError(at, nil)
		}
		if err == nil {
			f.Value, err = p.value()
		}
		if err != nil {
			return nil, err
		}
	}
	p.depth--
	return fields, nil
}

// textKey reads a string. If the next value is not a string, ok is false and nothing is read.
func (p *parser) textKey() (s string, ok bool, err error) {
	if p.i >= len(p.b) || !isText(p.b[p.i]) {
		return "", false, nil
	}
	c := p.b[p.i]
	p.i++
	n := int(c & 0x1f)
	if c >= 0xd9 {
		w := int(leads[c].width)
		l, err := p.take(w)
		if err != nil {
			return "", false, err
		}
		n = length(l, w)
	}
	s, err = p.text(n)
	return s, true, err
}

func keyError(at int, key any) error {
	return fmt.Errorf("byte %d: a map in a document must have only string keys or only int64 keys, but this one has a key that is %s", at, kindName(key))
}

func kindName(v any) string {
	switch v.(type) {
	case nil:
		return "nil"
	case []any:
		return "an array"
	case map[string]any:
		return "a map"
	case map[int64]any, map[uint64]any:
		return "a map with integer keys"
	case []byte:
		return "bytes"
	case uint64:
		return "an integer above the largest int64"
	}
	return fmt.Sprintf("of type %T", v)
}

// numbered builds a document map with integer keys. It is a map[int64]any until a key exceeds the
// largest int64, and a map[uint64]any from then on.
type numbered struct {
	small map[int64]any
	large map[uint64]any
}

// set adds an entry. It returns false if k is not an integer, or if no integer type can hold all
// the keys.
func (m *numbered) set(k, v any) bool {
	switch k := k.(type) {
	case int64:
		if m.large == nil {
			m.small[k] = v
			return true
		}
		m.large[uint64(k)] = v
		return k >= 0
	case uint64:
		if m.large == nil {
			m.large = make(map[uint64]any, len(m.small)+1)
			for k, v := range m.small {
				if k < 0 {
					return false
				}
				m.large[uint64(k)] = v
			}
			m.small = nil
		}
		m.large[k] = v
		return true
	}
	return false
}

func (m *numbered) document() any {
	if m.large != nil {
		return m.large
	}
	return m.small
}

// isLarge reports whether m is valid in a document, which requires at least one key above the
// largest int64.
func isLarge(m map[uint64]any) bool {
	for k := range m {
		if k > math.MaxInt64 {
			return true
		}
	}
	return false
}

func (p *parser) extension(kind int8, body []byte) (any, error) {
	if t, ok := timeOf(kind, body); ok {
		return t, nil
	}
	return nil, fmt.Errorf("byte %d: a document cannot hold an extension of type %d with %s: times are the only supported msgpack extension", p.i-len(body), kind, plural.Count(len(body), "byte"))
}

// The extension types for times: the one in the msgpack specification, and the one that
// tinylib/msgp uses.
const (
	timeExtension     = -1
	timeExtensionMsgp = 5
)

// timeOf returns the time in an extension; ok is false if the extension is not a time.
func timeOf(kind int8, body []byte) (t time.Time, ok bool) {
	switch {
	case kind == timeExtension && len(body) == 4:
		return time.Unix(int64(binary.BigEndian.Uint32(body)), 0).UTC(), true
	case kind == timeExtension && len(body) == 8:
		n := binary.BigEndian.Uint64(body)
		return time.Unix(int64(n&(1<<34-1)), int64(n>>34)).UTC(), true
	case kind == timeExtension && len(body) == 12:
		return time.Unix(int64(binary.BigEndian.Uint64(body[4:])), int64(binary.BigEndian.Uint32(body))).UTC(), true
	case kind == timeExtensionMsgp && len(body) == 12:
		return time.Unix(int64(binary.BigEndian.Uint64(body)), int64(int32(binary.BigEndian.Uint32(body[8:])))).UTC(), true
	}
	return t, false
}

// checkKeys returns an error if the value at b[i] contains a map whose keys are not valid in a
// document. Marshal needs this check because whatever it writes for an any must decode into a
// document. b must have been scanned. end is the index after the value.
func checkKeys(b []byte, i int) (end int, err error) {
	c := b[i]
	i++
	n, pairs := 0, false
	switch {
	case c < 0x80 || c >= 0xe0:
		return i, nil
	case c < 0xa0:
		n, pairs = int(c&0x0f), c < 0x90
	default:
		l := leads[c]
		w := int(l.width)
		switch l.class {
		case whole:
			return i, nil
		case fixed, fixedExt:
			return i + w, nil
		}
		n = length(b[i:], w)
		i += w
		switch l.class {
		case counted:
			return i + n, nil
		case extension:
			return i + n + 1, nil
		}
		pairs = l.class == mapping
	}
	var kinds keyKind // of all keys so far
	for range n {
		if pairs {
			kind := keyKindOf(b[i:])
			kinds |= kind
			if kind == noKey || (kinds&textKey != 0 && kinds != textKey) || kinds&(negativeKey|largeKey) == negativeKey|largeKey {
				return i, fmt.Errorf("byte %d: a map in an any (interface{}) value must have only string keys or only int64 keys: %s", i, useDocumentKeys)
			}
			if i, err = checkKeys(b, i); err != nil {
				return i, err
			}
		}
		if i, err = checkKeys(b, i); err != nil {
			return i, err
		}
	}
	return i, nil
}

// A keyKind is a bit set of the kinds of map keys.
type keyKind uint8

const (
	textKey keyKind = 1 << iota
	intKey
	negativeKey
	largeKey // above the largest int64

	noKey keyKind = 0
)

func keyKindOf(b []byte) keyKind {
	switch c := b[0]; {
	case isText(c):
		return textKey
	case c == 0xcf && b[1] >= 0x80:
		return largeKey
	case c >= 0xe0 || (c >= 0xd0 && c <= 0xd3 && b[1] >= 0x80):
		return negativeKey
	case c < 0x80 || (c >= 0xcc && c <= 0xd3):
		return intKey
	}
	return noKey
}
