package jsonerr

import (
	"bytes"
	"fmt"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// Surrogates returns an error if a JSON string contains an unpaired UTF-16 surrogate. Decoding
// would turn them all into the same replacement character.
func Surrogates(text []byte) error {
	for rest := text; ; {
		at := bytes.Index(rest, []byte(`\u`))
		if at < 0 {
			return nil
		}
		escaped := at > 0 && (at-len(bytes.TrimRight(rest[:at], `\`)))%2 == 1 // the backslash is itself escaped
		rest = rest[at+len(`\u`):]
		if escaped || len(rest) < 4 {
			continue
		}
		c, _ := strconv.ParseUint(string(rest[:4]), 16, 16) // the decoder reports a malformed escape
		rest = rest[4:]
		if !utf16.IsSurrogate(rune(c)) {
			continue
		}
		if len(rest) >= 6 && rest[0] == '\\' && rest[1] == 'u' {
			if low, err := strconv.ParseUint(string(rest[2:6]), 16, 16); err == nil && utf16.DecodeRune(rune(c), rune(low)) != utf8.RuneError {
				rest = rest[6:]
				continue
			}
		}
		return fmt.Errorf(`\u%04x is an unpaired UTF-16 surrogate, which is no character in any encoding: complete or remove the escape`, c)
	}
}
