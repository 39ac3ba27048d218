// Package textfile reads and extends text files. It never guesses an encoding: text is in UTF-8,
// unless a byte order mark or the caller names another encoding. It never replaces invalid text
// with U+FFFD.
package textfile

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/liap-tui/savepoint/internal/text/jsonerr"
)

// An Encoding is a character encoding, with its name for messages.
//
// This package knows only the encodings that a byte order mark can declare, because every server
// links it. The tables of the others take over half a megabyte.
type Encoding struct {
	encoding.Encoding
	Name string
}

// UTF8 is the encoding of text that declares none.
var UTF8 = Encoding{unicode.UTF8, "utf-8"}

// marks lists the byte order marks.
var marks = []struct {
	prefix   string
	declares Encoding
}{
	{"\xEF\xBB\xBF", UTF8},
	{"\xFF\xFE", Encoding{unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), "utf-16le"}},
	{"\xFE\xFF", Encoding{unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), "utf-16be"}},
}

// cutMark returns the encoding that the byte order mark of a file declares, and the file without
// that mark. A file without a mark is in UTF-8.
func cutMark(file []byte) (Encoding, []byte) {
	for _, m := range marks {
		if rest, ok := bytes.CutPrefix(file, []byte(m.prefix)); ok {
			return m.declares, rest
		}
	}
	return UTF8, file
}

// ReadMark consumes the byte order mark at the start of in, and returns the encoding that it
// declares. It reports whether there was a mark.
func ReadMark(in *bufio.Reader) (Encoding, bool) {
	head, _ := in.Peek(len("\uFEFF")) // an error recurs when the text is read
	e, rest := cutMark(head)
	in.Discard(len(head) - len(rest)) // cannot fail after Peek
	return e, len(rest) < len(head)
}

// NewReader returns a reader that converts in from e to UTF-8. Input that is invalid in e yields
// bytes that are invalid in UTF-8, so that a parser finds it with [ValidLine] or [FirstInvalid],
// and can report its line.
func (e Encoding) NewReader(in io.Reader) io.Reader {
	if e == UTF8 {
		return in
	}
	return transform.NewReader(in, e.newDecoder())
}

// A decoder is a decoder of x/text that keeps invalid input invalid. By themselves, those decoders
// replace it with U+FFFD, which valid text may contain too.
type decoder struct {
	transform.Transformer
	replacement []byte // U+FFFD in the input's encoding; empty if the encoding lacks that character
}

func (e Encoding) newDecoder() decoder {
	replacement, _ := e.NewEncoder().Bytes([]byte("\uFFFD")) // nil after an error
	return decoder{e.NewDecoder(), replacement}
}

// Transform implements transform.Transformer. It overwrites each U+FFFD of the output, unless the
// input has that character in the same place.
func (d decoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	const replacement, invalid = "\uFFFD", "\xFF\xFF\xFF"
	nDst, nSrc, err = d.Transformer.Transform(dst, src, atEOF)
	for text := dst[:nDst]; ; {
		at := bytes.Index(text, []byte(replacement))
		if at < 0 {
			return nDst, nSrc, err
		}
		genuine := false
		if len(d.replacement) > 0 {
			// The encodings that have U+FFFD are stateless, so a part can be decoded again. The
			// decoder stops where its output is full, which locates the character in src.
			_, before, _ := d.Transformer.Transform(text[:at], src, atEOF)
			_, size, _ := d.Transformer.Transform(text[at:at+len(replacement)], src[before:], atEOF)
			genuine = bytes.Equal(src[before:before+size], d.replacement)
			src = src[before+size:]
		}
		if !genuine {
			copy(text[at:], invalid)
		}
		text = text[at+len(replacement):]
	}
}

// Decode converts an entire file to UTF-8, and strips its byte order mark. A file that has no mark
// of UTF-16 is not checked, and the result aliases it.
//
// The file may contain secrets: Decode leaves no other copy of the text in memory, and its errors
// do not quote the text.
func Decode(file []byte) ([]byte, error) {
	e, rest := cutMark(file)
	if e == UTF8 {
		return rest, nil
	}
	text := make([]byte, (len(rest)+1)/2*3) // two bytes of UTF-16 need at most three
	n, _, err := e.newDecoder().Transform(text, rest, true)
	text = text[:n]
	if !utf8.Valid(text) {
		at := bytes.IndexByte(text, 0xFF)
		err = fmt.Errorf("line %d: the text is not valid UTF-16: correct the line, and save the file as UTF-8", lineAt(text, at))
	}
	return text, err
}

// DecodeJSON is like [Decode], but also rejects whatever package json would replace with U+FFFD.
// Its errors include the line number, and may quote the text.
func DecodeJSON(file []byte) ([]byte, error) {
	text, err := Decode(file)
	if err != nil {
		return nil, err
	}
	n := 0
	for line := range bytes.Lines(text) {
		n++
		if err := ValidLine(line); err != nil {
			return nil, fmt.Errorf("line %d: %w: save the file as UTF-8", n, err)
		}
		if err := jsonerr.Surrogates(line); err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
	}
	return text, nil
}

// lineAt returns the number of the line that contains text[at], starting at 1.
func lineAt(text []byte, at int) int { return 1 + bytes.Count(text[:at], []byte("\n")) }

// NextLine returns the bytes to append to file so that it ends with the given line. They are in the
// file's encoding, and begin with a newline if the file's last line has none.
func NextLine(file []byte, line string) ([]byte, error) {
	e, rest := cutMark(file)
	newline, err := e.NewEncoder().Bytes([]byte("\n"))
	if err != nil {
		return nil, err
	}
	if len(rest) > 0 && !bytes.HasSuffix(rest, newline) {
		line = "\n" + line
	}
	return e.NewEncoder().Bytes([]byte(line + "\n"))
}
