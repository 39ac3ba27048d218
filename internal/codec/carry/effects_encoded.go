package carry

import (
	"encoding/base32"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"html"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// This file recognizes erased text that Apply has escaped or encoded.

// encodings are the usual ways to escape or encode text. The first one leaves it as it is.
var encodings = []func(string) string{
	strings.Clone,
	html.EscapeString,
	url.QueryEscape,
	url.PathEscape,
	withoutQuotes(strconv.Quote),
	withoutQuotes(strconv.QuoteToASCII),
	withoutQuotes(func(text string) string {
		b, _ := json.Marshal(text) // A string can always be encoded.
		return string(b)
	}),
	ofBytes(hex.EncodeToString),
	ofBytes(base32.StdEncoding.EncodeToString),
	ofBytes(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString),
	ofBytes(base64.StdEncoding.EncodeToString),
	ofBytes(base64.URLEncoding.EncodeToString),
	ofBytes(base64.RawStdEncoding.EncodeToString),
	ofBytes(base64.RawURLEncoding.EncodeToString),
}

func withoutQuotes(quote func(string) string) func(string) string {
	return func(text string) string {
		quoted := quote(text)
		return quoted[1 : len(quoted)-1]
	}
}

func ofBytes(encode func([]byte) string) func(string) string {
	return func(text string) string { return encode([]byte(text)) }
}

// erase adds to the erased text, in each of its encodings.
func (e *Effects) erase(texts map[string]string) {
	for from, to := range texts {
		e.erased[from] = to
		for i, encode := range encodings {
			e.encoded[i].erased[encode(from)] = encode(to)
		}
	}
}

// fromBase64 decodes text that is in any variant of base64 as a whole. The form of a part of such
// text depends on what precedes it.
func fromBase64(text string) (plain string, ok bool) {
	text = strings.TrimRight(text, "=")
	b, err := base64.RawStdEncoding.Strict().DecodeString(text)
	if err != nil {
		b, err = base64.RawURLEncoding.Strict().DecodeString(text)
	}
	return string(b), err == nil && utf8.Valid(b)
}

// escape matches a beginning that may stand for a character between words: an HTML entity or tag, or
// an escape of URLs or JSON.
var escape = regexp.MustCompile(`^((&|\\u0026)#?\w+;|<[^<>]*>|%[[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|\\[nrt])`)
