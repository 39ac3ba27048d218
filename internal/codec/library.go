package codec

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// A libraryWriter is a msgpack.Encoder together with its output.
type libraryWriter struct {
	enc   *msgpack.Encoder
	b     []byte
	start int // index in b at which the value starts
	depth int // maximum nesting depth of the value
	check int // length of b at which the nesting is checked next
}

var libraryWriters = sync.Pool{New: func() any { return &libraryWriter{enc: msgpack.NewEncoder(nil)} }}

var firstCheck = threshold.New("codec.firstCheck", 16<<10, 16) // number of encoded bytes after which the nesting is checked for the first time

// library appends the value at x, using package msgpack's encoder.
func (w *writer) library(b []byte, p *plan, x slot) []byte {
	e := libraryWriters.Get().(*libraryWriter)
	e.b, e.start, e.depth, e.check = b, len(b), maxDepth-w.depth, len(b)+firstCheck
	e.enc.Reset(e)
	e.enc.UseCompactInts(true)
	e.enc.SetSortMapKeys(true)
	err := e.enc.EncodeValue(p.value(x))
	b = e.b
	if err != nil {
		if m, _ := encodedBy(p.typ); m != byShape {
			err = fmt.Errorf("%w (store only values that its %s method accepts)", err, methodNames[m].encode)
		}
	} else {
		var exts extensions
		if exts, err = scan(b[e.start:], e.depth, maxElements, false); err == nil {
			err = exts.err(b[e.start:])
		} else if n := countValues(b[e.start:]); n > 1 {
			err = &severalError{p.typ, n}
		}
	}
	if err != nil { // discard e: an error may leave the encoder in any state
		if w.err == nil {
			w.err = fmt.Errorf("%v: %w", p.typ, err)
		}
		return b
	}
	w.odd = true
	e.b = nil
	libraryWriters.Put(e)
	return b
}

// severalError reports an encoding method that writes more than one value. A decoder would mistake
// the second value for whatever comes next.
type severalError struct {
	typ    reflect.Type
	values int
}

func (e *severalError) Error() string {
	m, _ := encodedBy(e.typ)
	return fmt.Sprintf("%s wrote %d values: write exactly one, such as an array (see EncodeArrayLen)", methodNames[m].encode, e.values)
}

// countValues returns the number of values in b, or 0 if one of them is malformed.
func countValues(b []byte) (n int) {
	for ; len(b) > 0; n++ {
		_, err := scan(b, maxDepth, maxElements, false)
		more, several := errors.AsType[*trailingError](err)
		if err != nil && !several {
			return 0
		}
		if !several {
			return n + 1
		}
		b = b[more.at:]
	}
	return n
}

// Write implements io.Writer for the encoder.
func (e *libraryWriter) Write(p []byte) (int, error) {
	e.b = append(e.b, p...)
	if len(e.b) >= e.check {
		return len(p), e.nesting()
	}
	return len(p), nil
}

// WriteByte implements io.ByteWriter for the encoder.
func (e *libraryWriter) WriteByte(c byte) error {
	e.b = append(e.b, c)
	if len(e.b) >= e.check {
		return e.nesting()
	}
	return nil
}

// nesting returns an error if the bytes written so far are nested too deeply. Without this check, a
// cyclic value would overflow the stack, which is fatal. nesting is called each time the output
// doubles, so all calls together cost about one extra scan.
func (e *libraryWriter) nesting() error {
	e.check = e.start + 2*(len(e.b)-e.start)
	_, err := scan(e.b[e.start:], e.depth, maxElements, true)
	return err
}

// A libraryReader is a msgpack.Decoder together with its input. The input is one encoded value of a
// type that decodes itself.
type libraryReader struct {
	dec  *msgpack.Decoder
	maps func(*msgpack.Decoder) (any, error)
	b    []byte
	i    int
}

var libraryReaders sync.Pool // of *libraryReader

// library decodes the value at b[i] with package msgpack's decoder, which sees only that value's
// bytes.
func (r *reader) library(p *plan, i int, x slot) (next int, failed *ShapeError) {
	d, ok := libraryReaders.Get().(*libraryReader)
	if !ok {
		d = &libraryReader{dec: msgpack.NewDecoder(nil)}
		d.maps = d.mapping
	}
	next = skip(r.b, i)
	err := d.read(r, p, r.b[i:next], x)
	if err != nil { // discard d: the decoder may keep recording its input
		return i, &ShapeError{Why: err.Error(), Err: err}
	}
	d.b = nil
	if next-i <= spareLimit { // the decoder's buffer is as large as the longest string so far
		libraryReaders.Put(d)
	}
	return next, nil
}

func (d *libraryReader) read(r *reader, p *plan, b []byte, x slot) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = panicError(v)
		}
	}()
	d.b, d.i = b, 0
	if r.exts.armed {
		d.b = defused(b)
	}
	d.dec.Reset(d)
	d.dec.SetMapDecoder(d.maps)
	v := p.value(x)
	if err := d.dec.DecodeValue(v); err != nil {
		return err
	}
	if d.i != len(d.b) {
		return fmt.Errorf("only %d of %d bytes were read", d.i, len(d.b))
	}
	if p.tidy != nil {
		return p.tidy(v)
	}
	return nil
}

// mapping decodes a map inside an any. Package msgpack's own decoder for such maps supports only
// string keys.
func (d *libraryReader) mapping(*msgpack.Decoder) (any, error) {
	p := parser{b: d.b, i: d.i}
	v, err := p.value()
	d.i = p.i
	return v, err
}

// Read implements io.Reader for the decoder.
func (d *libraryReader) Read(p []byte) (int, error) {
	n := copy(p, d.b[d.i:])
	d.i += n
	if n == 0 && len(p) > 0 {
		return 0, io.EOF
	}
	return n, nil
}

// ReadByte implements io.ByteScanner for the decoder.
func (d *libraryReader) ReadByte() (byte, error) {
	if d.i >= len(d.b) {
		return 0, io.EOF
	}
	d.i++
	return d.b[d.i-1], nil
}

// UnreadByte implements io.ByteScanner for the decoder.
func (d *libraryReader) UnreadByte() error {
	if d.i == 0 {
		return errors.New("UnreadByte was called before any byte was read")
	}
	d.i--
	return nil
}

// A method identifies the pair of methods, such as MarshalText and UnmarshalText, that package
// msgpack uses to encode and decode a type. The constants are in that package's order of
// preference.
type method int

const (
	byShape method = iota // no methods: by the kind of the type
	byCodec               // EncodeMsgpack, DecodeMsgpack
	byMsgpack
	byBinary
	byText

	byAdapter // not a method: an Adapter stores the type, whatever methods it has
)

var encodings = [...]struct{ encode, decode reflect.Type }{
	byCodec:   {reflect.TypeFor[msgpack.CustomEncoder](), reflect.TypeFor[msgpack.CustomDecoder]()},
	byMsgpack: {reflect.TypeFor[msgpack.Marshaler](), reflect.TypeFor[msgpack.Unmarshaler]()},
	byBinary:  {reflect.TypeFor[binaryMarshaler](), reflect.TypeFor[binaryUnmarshaler]()},
	byText:    {reflect.TypeFor[textMarshaler](), reflect.TypeFor[textUnmarshaler]()},
}

type (
	binaryMarshaler   interface{ MarshalBinary() ([]byte, error) }
	binaryUnmarshaler interface{ UnmarshalBinary([]byte) error }
	textMarshaler     interface{ MarshalText() ([]byte, error) }
	textUnmarshaler   interface{ UnmarshalText([]byte) error }
)

// encodedBy returns the method with which package msgpack encodes a value of type t, and whether
// that method has a pointer receiver. For time.Time the result is byBinary, which is wrong because
// times are encoded as a msgpack extension. Callers must therefore check for time.Time first.
func encodedBy(t reflect.Type) (m method, ptr bool) {
	if AdapterOf(t) != nil {
		return byAdapter, true
	}
	if t == timePointer || isAdapted(t) {
		return byShape, false
	}
	for m := byCodec; m <= byText; m++ {
		if t.Implements(encodings[m].encode) {
			return m, false
		}
	}
	if t.Kind() == reflect.Pointer {
		return byShape, false
	}
	for m := byCodec; m <= byText; m++ {
		if reflect.PointerTo(t).Implements(encodings[m].encode) {
			return m, true
		}
	}
	return byShape, false
}

// decodedBy returns the method with which package msgpack decodes a value of type t.
func decodedBy(t reflect.Type) method {
	if AdapterOf(t) != nil {
		return byAdapter
	}
	if t == timePointer || isAdapted(t) {
		return byShape
	}
	for m := byCodec; m <= byText; m++ {
		if t.Implements(encodings[m].decode) {
			return m
		}
	}
	if t.Kind() == reflect.Pointer {
		return byShape
	}
	for m := byCodec; m <= byText; m++ {
		if reflect.PointerTo(t).Implements(encodings[m].decode) {
			return m
		}
	}
	return byShape
}
