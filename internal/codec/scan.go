package codec

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Limits bounds what Scan accepts. A zero field means the default.
type Limits struct {
	// Depth is the maximum nesting depth of maps and arrays. The default is 64.
	Depth int
	// Elements is the maximum total number of elements in all maps and arrays, where a map entry
	// counts as two. The default is 4,000,000.
	Elements int
}

// Scan returns an error unless b is exactly one msgpack value within lim: every declared length
// fits in the remaining bytes, nothing follows the value, and no value starts with the unused byte
// 0xc1. Scan does not recurse, and does not allocate based on the lengths that b declares. It
// allocates only if lim.Depth exceeds 64, and then 8 bytes for each further level in b.
func Scan(b []byte, lim Limits) error {
	if lim.Depth <= 0 {
		lim.Depth = maxDepth
	}
	if lim.Elements <= 0 {
		lim.Elements = maxElements
	}
	_, err := scan(b, lim.Depth, lim.Elements, false)
	return err
}

// The default limits. Marshal and Unmarshal use them.
const (
	maxDepth    = 64
	maxElements = 4_000_000
)

// These are the classes of the first byte of a msgpack value. The comment on each class says what
// follows that byte. In those comments, width is a number of bytes that depends on the first byte;
// see the table leads.
const (
	whole     = iota // nothing
	fixed            // width bytes of body
	fixedExt         // width bytes, of which the first is the extension's type
	counted          // a length of width bytes, then that many bytes
	extension        // a length of width bytes, a type, then that many bytes
	array            // a count of width bytes, then that many values
	mapping          // a count of width bytes, then twice that many values
	unknown          // 0xc1, which starts no value
)

type lead struct{ class, width uint8 }

// leads maps the first byte of a msgpack value to its class and width. It is meaningful only for
// the bytes 0xa0 to 0xdf. Any other first byte is a small integer or the entire header of a short
// array or map.
var leads = func() (t [256]lead) {
	t[0xc1] = lead{unknown, 0}
	t[0xc4], t[0xc5], t[0xc6] = lead{counted, 1}, lead{counted, 2}, lead{counted, 4}
	t[0xc7], t[0xc8], t[0xc9] = lead{extension, 1}, lead{extension, 2}, lead{extension, 4}
	t[0xca], t[0xcb] = lead{fixed, 4}, lead{fixed, 8}
	t[0xcc], t[0xcd], t[0xce], t[0xcf] = lead{fixed, 1}, lead{fixed, 2}, lead{fixed, 4}, lead{fixed, 8}
	t[0xd0], t[0xd1], t[0xd2], t[0xd3] = lead{fixed, 1}, lead{fixed, 2}, lead{fixed, 4}, lead{fixed, 8}
	t[0xd4], t[0xd5], t[0xd6], t[0xd7], t[0xd8] = lead{fixedExt, 2}, lead{fixedExt, 3}, lead{fixedExt, 5}, lead{fixedExt, 9}, lead{fixedExt, 17}
	t[0xd9], t[0xda], t[0xdb] = lead{counted, 1}, lead{counted, 2}, lead{counted, 4}
	t[0xdc], t[0xdd] = lead{array, 2}, lead{array, 4}
	t[0xde], t[0xdf] = lead{mapping, 2}, lead{mapping, 4}
	for c := 0xa0; c <= 0xbf; c++ {
		t[c] = lead{fixed, uint8(c & 0x1f)}
	}
	return t
}()

// An ElementsError reports a value that exceeds Limits.Elements.
type ElementsError struct{ at, limit int }

func (e *ElementsError) Error() string {
	return fmt.Sprintf("byte %d: more than %d elements in total, which is the limit", e.at, e.limit)
}

// Elements returns the number of elements in b, a result of Marshal, as Limits counts them.
func Elements(b []byte) int {
	n := -1 // The outermost value is not an element.
	for i := 0; i < len(b); n++ {
		i++
		if leads[b[i-1]].class != whole {
			i, _, _, _ = scanRest(b, i, new(extensions))
		}
	}
	return n
}

// trailingError reports extra bytes after a value.
type trailingError struct{ at, more int }

func (e *trailingError) Error() string {
	return fmt.Sprintf("byte %d: the value is followed by %s", e.at, plural.Count(e.more, "byte"))
}

// scan implements Scan for explicit limits. If partial is set, b may be truncated, and only the
// bytes that are present must be within the limits.
//
// pending is the number of values that all open containers have declared and that have not been
// seen yet. Each value takes at least one byte, so pending must never exceed the number of bytes
// left. This stops nested containers from claiming the same bytes twice.
func scan(b []byte, depth, elements int, partial bool) (exts extensions, err error) {
	var (
		array   [maxDepth]int
		open    = array[:0] // values remaining in each open container except the innermost
		left    = 1         // values remaining in the innermost container
		pending = 1
		total   = 0
		i       = 0
	)
	for {
		for left == 0 {
			if len(open) == 0 {
				if i != len(b) {
					return exts, &trailingError{i, len(b) - i}
				}
				return exts, nil
			}
			left = open[len(open)-1]
			open = open[:len(open)-1]
		}
		if i >= len(b) {
			if partial {
				return exts, nil
			}
			return exts, fmt.Errorf("byte %d: unexpected end of data, expected %s", i, plural.Count(pending, "more value"))
		}
		left--
		pending--
		c := b[i]
		i++

		if c < 0x80 || c >= 0xe0 {
			continue
		}
		var n int // values that a container claims
		switch {
		case c < 0x90:
			n = 2 * int(c&0x0f)
		case c < 0xa0:
			n = int(c & 0x0f)
		case c < 0xc0 && int(c&0x1f) <= len(b)-i:
			i += int(c & 0x1f)
			continue
		case leads[c].class == whole:
			continue
		default:
			next, claimed, short, err := scanRest(b, i, &exts)
			if err != nil {
				if short && partial {
					err = nil
				}
				return exts, err
			}
			i = next
			if claimed < 0 {
				continue
			}
			n = claimed
		}
		pending += n
		total += n
		if len(open) >= depth {
			return exts, fmt.Errorf("byte %d: nested deeper than %d levels of maps and arrays", i-1, depth)
		}
		if pending > len(b)-i && !partial {
			return exts, fmt.Errorf("byte %d: %s %s declared, but the data ends after %s", i-1, plural.Count(pending, "value"), plural.Pick(pending, "is", "are"), plural.Count(len(b)-i, "more byte"))
		}
		if total > elements {
			return exts, &ElementsError{i - 1, elements}
		}
		open = append(open, left)
		left = n
	}
}

// scanRest reads the rest of the value that starts with b[i-1]; for a container, it reads only the
// header. It must not be called for a value or header that is only one byte long and has the class
// `whole` in leads.
//
// next is the index of the next byte. claimed is the number of values that a container declares, or
// -1 for any other value. short reports that the error is due to b ending early.
func scanRest(b []byte, i int, exts *extensions) (next, claimed int, short bool, err error) {
	c := b[i-1]
	l := leads[c]
	w := int(l.width)
	switch {
	case l.class == unknown:
		return i, -1, false, fmt.Errorf("byte %d: 0x%02x does not start a value in msgpack", i-1, c)
	case w > len(b)-i:
		return i, -1, true, fmt.Errorf("byte %d: 0x%02x needs %s, but the data ends after %d: the msgpack value is truncated", i-1, c, plural.Count(w, "more byte"), len(b)-i)
	case l.class == fixed:
		return i + w, -1, false, nil
	case l.class == fixedExt:
		exts.note(i-1, c, b[i], b[i+1:i+w])
		return i + w, -1, false, nil
	}
	n := length(b[i:], w)
	i += w
	switch l.class {
	case array:
		return i, n, false, nil
	case mapping:
		return i, 2 * n, false, nil
	case extension:
		n++ // its type
	}
	if n > len(b)-i {
		return i, -1, true, fmt.Errorf("byte %d: a value is truncated: the length is %d, but the data ends after %s", i-1-w, n, plural.Count(len(b)-i, "more byte"))
	}
	if l.class == extension {
		exts.note(i-1-w, c, b[i], b[i+1:i+n])
	}
	return i + n, -1, false, nil
}

// length reads a big-endian number of w bytes: 1, 2 or 4. On 32-bit platforms, a number too large
// for any slice is capped, so that sums and products of it do not overflow.
func length(b []byte, w int) int {
	switch w {
	case 1:
		return int(b[0])
	case 2:
		return int(binary.BigEndian.Uint16(b))
	}
	return int(min(uint64(binary.BigEndian.Uint32(b)), math.MaxInt/4))
}

// extensions records which msgpack extensions a scan has found, so that the decoder can avoid a
// flaw in package msgpack.
//
// When that package expects a map and finds an extension, it skips the extension's header and
// decodes the body as the map. If a field's type has changed from time.Time to a map, the stored
// time may then look like a map with billions of entries, which causes a fatal out-of-memory error.
// This happens for one in 250 time values that have fractional seconds. The package is therefore
// given no extensions except times, and only times whose body does not start like a map (see
// defused).
type extensions struct {
	armed   bool // there is a time whose body starts like a map
	foreign int  // index of the first extension that is not a time, plus one; 0 if all are times
}

// note records an extension that a scan has found. at is the index of its first byte, and c is that
// byte. kind is the extension's type.
func (e *extensions) note(at int, c, kind byte, body []byte) {
	isTime := int8(kind) == timeExtension && (c == 0xd6 || c == 0xd7 || (c == 0xc7 && len(body) == 12 && body[0] < 0x80))
	switch {
	case isTime:
		e.armed = e.armed || likeMap(body[0])
	case e.foreign == 0:
		e.foreign = at + 1
	}
}

// err returns an error if there is an extension in b that is not a time. Only types with MarshalMsg
// may use those.
func (e *extensions) err(b []byte) error {
	if e.foreign == 0 {
		return nil
	}
	at := e.foreign - 1
	kind := at + 1
	if leads[b[at]].class == extension {
		kind += int(leads[b[at]].width)
	}
	return fmt.Errorf("byte %d: the msgpack data has an extension of type %d that is not a time, and only times are supported; use MarshalBinary for such values", at, int8(b[kind]))
}

// likeMap reports whether package msgpack would take c for the first byte of a map, or for a nil
// map.
func likeMap(c byte) bool { return (c >= 0x80 && c < 0x90) || c == 0xc0 || c|1 == 0xdf }

// defused returns a copy of b that is safe to pass to package msgpack; see extensions. Each time
// whose body starts like a map is rewritten in the 12-byte form, which never starts like a map. b
// must have been scanned.
func defused(b []byte) []byte {
	out := make([]byte, 0, len(b)+64)
	last := 0
	for i := 0; i < len(b); {
		c := b[i]
		w := int(leads[c].width)
		switch leads[c].class {
		case fixedExt:
			if body := b[i+2 : i+1+w]; int8(b[i+1]) == timeExtension && likeMap(body[0]) {
				var sec, nsec uint64
				if len(body) == 4 {
					sec = uint64(binary.BigEndian.Uint32(body))
				} else {
					x := binary.BigEndian.Uint64(body)
					sec, nsec = x&(1<<34-1), x>>34
				}
				out = append(out, b[last:i]...)
				out = append(out, 0xc7, 12, 0xff)
				out = binary.BigEndian.AppendUint32(out, uint32(nsec))
				out = binary.BigEndian.AppendUint64(out, sec)
				last = i + 1 + w
			}
			i += 1 + w
		case counted:
			i += 1 + w + length(b[i+1:], w)
		case extension:
			i += 2 + w + length(b[i+1:], w)
		default: // values without a length, and container headers
			i += 1 + w
		}
	}
	return append(out, b[last:]...)
}
