// Package textfile reads and extends text as editors and shells save it: in UTF-8 or UTF-16, with
// or without a byte order mark.
package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"unicode/utf16"
	"unicode/utf8"
)

// NewReader returns a reader that strips the byte order mark from in and converts UTF-16 to UTF-8.
// Text in any other encoding passes through unchanged; [Lines] and [Valid] reject it.
func NewReader(in io.Reader) io.Reader { return &reader{in: bufio.NewReader(in)} }

type reader struct {
	in    *bufio.Reader
	begun bool
	order binary.ByteOrder // nil unless the input is UTF-16
	text  []byte           // decoded but not yet read
	err   error            // returned once text is consumed
}

func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if !r.begun {
		r.begun = true
		begin, err := r.in.Peek(3)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		bomLen := 0
		r.order, bomLen = encodingOf(begin)
		r.in.Discard(bomLen) // cannot fail after Peek
	}
	if r.order == nil {
		return r.in.Read(p)
	}
	for len(r.text) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.decode()
	}
	n := copy(p, r.text)
	r.text = r.text[n:]
	return n, nil
}

// decode decodes the buffered input, without splitting a surrogate pair.
func (r *reader) decode() {
	_, r.err = r.in.Peek(4)
	raw, _ := r.in.Peek(r.in.Buffered())
	if len(raw) == 0 {
		return
	}
	if r.err == nil {
		raw = raw[:len(raw)&^1]
		if r.order.Uint16(raw[len(raw)-2:])&0xFC00 == 0xD800 {
			raw = raw[:len(raw)-2]
		}
	}
	r.text, r.err = appendUTF16(r.text[:0], raw, r.order)
	r.in.Discard(len(raw))
}

// encodingOf returns the byte order of UTF-16 text, or nil for any other encoding, and the length
// of the byte order mark. UTF-16 without one is recognized by a zero byte in its first
// character, since no text starts with a NUL character.
func encodingOf(text []byte) (order binary.ByteOrder, bomLen int) {
	switch {
	case bytes.HasPrefix(text, []byte("\uFEFF")):
		return nil, 3
	case len(text) < 2:
		return nil, 0
	case text[0] == 0xFF && text[1] == 0xFE:
		return binary.LittleEndian, 2
	case text[0] == 0xFE && text[1] == 0xFF:
		return binary.BigEndian, 2
	case text[0] != 0 && text[1] == 0:
		return binary.LittleEndian, 0
	case text[0] == 0 && text[1] != 0:
		return binary.BigEndian, 0
	}
	return nil, 0
}

var errHalf = errors.New("it is UTF-16 with an incomplete character: save it as UTF-8")

// appendUTF16 converts UTF-16 to UTF-8 and appends it to dst. It stops with an error at an
// incomplete character.
func appendUTF16(dst, raw []byte, order binary.ByteOrder) ([]byte, error) {
	for ; len(raw) > 1; raw = raw[2:] {
		c := rune(order.Uint16(raw))
		if utf16.IsSurrogate(c) {
			if len(raw) < 4 {
				return dst, errHalf
			}
			c = utf16.DecodeRune(c, rune(order.Uint16(raw[2:])))
			if c == utf8.RuneError {
				return dst, errHalf
			}
			raw = raw[2:]
		}
		dst = utf8.AppendRune(dst, c)
	}
	if len(raw) > 0 {
		return dst, errHalf
	}
	return dst, nil
}

// UTF8 converts an entire file as [NewReader] does. If the file is already UTF-8, the result
// aliases it. UTF8 leaves no other copy of the text in memory.
func UTF8(file []byte) ([]byte, error) {
	order, bomLen := encodingOf(file)
	if order == nil {
		return file[bomLen:], nil
	}
	text, err := appendUTF16(make([]byte, 0, len(file)/2*3), file[bomLen:], order)
	if err != nil {
		return text, fmt.Errorf("line %d: %w", 1+bytes.Count(text, []byte("\n")), err)
	}
	return text, nil
}

// NextLine returns the bytes to append to file so that it ends with the given line. They are in the
// file's encoding, and begin with a newline if the file's last line has none.
func NextLine(file []byte, line string) []byte {
	order, bomLen := encodingOf(file)
	if len(file) > bomLen && !bytes.HasSuffix(file, encode("\n", order)) {
		line = "\n" + line
	}
	return encode(line+"\n", order)
}

// encode returns text in UTF-16 with the given byte order, or in UTF-8 if order is nil.
func encode(text string, order binary.ByteOrder) []byte {
	if order == nil {
		return []byte(text)
	}
	units := utf16.Encode([]rune(text))
	b := make([]byte, 2*len(units))
	for i, u := range units {
		order.PutUint16(b[2*i:], u)
	}
	return b
}

// Valid checks text with ValidLine, and returns an error that names the first invalid line.
func Valid(text []byte) error {
	for n := 1; len(text) > 0; n++ {
		line, rest, _ := bytes.Cut(text, []byte("\n"))
		if err := ValidLine(line); err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
		text = rest
	}
	return nil
}

// ValidLine returns an error that locates the first byte of a line that is zero or not UTF-8.
func ValidLine(line []byte) error {
	if bytes.IndexByte(line, 0) >= 0 {
		return errors.New("it contains a NUL character: the file is not text, or must be saved as UTF-8")
	}
	if utf8.Valid(line) {
		return nil
	}
	for i := 0; ; {
		c, size := utf8.DecodeRune(line[i:])
		if c == utf8.RuneError && size == 1 {
			return fmt.Errorf("character %d, after %q, is not UTF-8: save the file as UTF-8", 1+utf8.RuneCount(line[:i]), lastWord(line[:i]))
		}
		i += size
	}
}

// lastWord returns the last few characters of text, as context for an error message.
func lastWord(text []byte) []byte {
	from := len(text)
	for n := 0; from > 0 && n < 12; n++ {
		_, size := utf8.DecodeLastRune(text[:from])
		from -= size
	}
	return text[from:]
}

// Line is one line of text.
type Line struct {
	Number int    // starting at 1
	Text   []byte // without the line ending; valid only until the next line is read
}

// Lines iterates over the non-blank lines of a stream. It ends with an error if the text is neither
// UTF-8 nor UTF-16, or if a line is too long, in which case the rest is not read. Errors do not
// include the line number.
//
// When a line exceeds 64 KiB, Lines calls the function most with the first 64 KiB. The result is
// the maximum length in bytes for that line.
func Lines(in io.Reader, most func(begin []byte) int) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		lines := bufio.NewReaderSize(NewReader(in), 1<<16)
		var long []byte // accumulates a line that exceeds the reader's buffer
		for n := 1; ; n++ {
			text, err := lines.ReadSlice('\n')
			longest := math.MaxInt
			if errors.Is(err, bufio.ErrBufferFull) {
				longest = most(text) + len("\r\n")
				for long = long[:0]; errors.Is(err, bufio.ErrBufferFull) && len(long)+len(text) <= longest; {
					long = append(long, text...)
					text, err = lines.ReadSlice('\n')
				}
				long = append(long, text...)
				text = long
			}
			ended := errors.Is(err, io.EOF)
			switch {
			case len(text) > longest || errors.Is(err, bufio.ErrBufferFull):
				err = fmt.Errorf("the line is too long: it is longer than %.1f MiB", float64(longest)/(1<<20))
			case err == nil || ended:
				text = bytes.TrimSuffix(bytes.TrimSuffix(text, []byte("\n")), []byte("\r"))
				err = ValidLine(text)
			}
			if err != nil {
				yield(Line{Number: n}, err)
				return
			}
			if (len(bytes.TrimSpace(text)) > 0 && !yield(Line{n, text}, nil)) || ended {
				return
			}
		}
	}
}
