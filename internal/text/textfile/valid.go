package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"
)

// ErrInvalid means that the input is not text in the encoding in which it was read. The caller
// knows that encoding, and adds the advice.
var ErrInvalid = errors.New("invalid text")

// FirstInvalid returns the index of the first byte of text that is zero or not UTF-8, and an error
// that matches [ErrInvalid]. It returns -1 and nil if there is no such byte.
//
// Zero bytes are rejected because they make UTF-16 without a byte order mark pass as UTF-8.
func FirstInvalid(text []byte) (int, error) {
	if bytes.IndexByte(text, 0) < 0 && utf8.Valid(text) {
		return -1, nil
	}
	for at := 0; ; {
		c, size := utf8.DecodeRune(text[at:])
		switch {
		case c == 0:
			return at, fmt.Errorf("%w (a NUL character: the file is not text, or is UTF-16 without a byte order mark)", ErrInvalid)
		case c == utf8.RuneError && size == 1 && at == 0:
			return at, ErrInvalid
		case c == utf8.RuneError && size == 1:
			return at, fmt.Errorf("%w after %q", ErrInvalid, lastWord(text[:at]))
		}
		at += size
	}
}

// ValidLine is like [FirstInvalid] for an entire line. Its error includes the position in the line.
func ValidLine(line []byte) error {
	at, err := FirstInvalid(line)
	if err != nil {
		return fmt.Errorf("character %d: %w", 1+utf8.RuneCount(line[:at]), err)
	}
	return nil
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
