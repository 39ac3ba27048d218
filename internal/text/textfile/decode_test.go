package textfile_test

import (
	"bufio"
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/unicode"

	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/text/textfile"
)

// saved returns text in each encoding that needs no flag.
func saved(text string) map[string][]byte {
	little, big := []byte{0xFF, 0xFE}, []byte{0xFE, 0xFF}
	for _, u := range utf16.Encode([]rune(text)) {
		little, big = append(little, byte(u), byte(u>>8)), append(big, byte(u>>8), byte(u))
	}
	return map[string][]byte{
		"UTF-8":             []byte(text),
		"UTF-8 with a mark": []byte("\uFEFF" + text),
		"UTF-16 little":     little,
		"UTF-16 big":        big,
	}
}

// readers returns readers that deliver a file in different pieces.
func readers(file []byte) []io.Reader {
	return []io.Reader{bytes.NewReader(file), iotest.OneByteReader(bytes.NewReader(file)), iotest.DataErrReader(bytes.NewReader(file))}
}

// TestDecode_Marks reads random text in each encoding, both in one piece and in chunks of all
// sizes.
func TestDecode_Marks(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(long.Seed(t), 1))
	for range long.N(t, 60, 2000) {
		runes := make([]rune, rng.IntN(3000)*rng.IntN(2)+rng.IntN(6))
		for i := range runes {
			runes[i] = []rune("a{\n\r\"ü€😀𝄞\uFFFD")[rng.IntN(10)]
		}
		text := string(runes)
		for form, file := range saved(text) {
			got, err := textfile.Decode(file)
			require.NoError(t, err, form)
			require.Equal(t, text, string(got), form)
			for _, in := range readers(file) {
				buffered := bufio.NewReader(in)
				e, marked := textfile.ReadMark(buffered)
				require.Equal(t, form != "UTF-8", marked)
				got, err := io.ReadAll(e.NewReader(buffered))
				require.NoError(t, err, form)
				require.Equal(t, text, string(got), form)
			}
		}
	}
}

// TestReader_InvalidInput moves invalid input across the boundaries of the decoder's buffers. It
// must be found exactly where it is, and a real U+FFFD next to it must be kept.
func TestReader_InvalidInput(t *testing.T) {
	t.Parallel()
	little := textfile.Encoding{Encoding: unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)}
	big := textfile.Encoding{Encoding: unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)}
	for name, c := range map[string]struct {
		textfile.Encoding
		near    string // valid text on both sides
		invalid string
		atEnd   bool // it is invalid only at the end of the input
	}{
		"UTF-8":                 {Encoding: textfile.UTF8, near: "😀\uFFFD", invalid: "\xE2\x82"},
		"a high surrogate":      {Encoding: little, near: "\uFFFD😀\uFFFD", invalid: "\x3D\xD8"},
		"a low surrogate":       {Encoding: big, near: "\uFFFD😀\uFFFD", invalid: "\xDE\x00"},
		"two low surrogates":    {Encoding: big, near: "\uFFFD", invalid: "\xDE\x00\xDE\x00"},
		"half of a pair":        {Encoding: little, near: "😀\uFFFD", invalid: "\x3D\xD8\x00", atEnd: true},
		"half of a unit":        {Encoding: big, near: "\uFFFD", invalid: "\xFF", atEnd: true},
		"a gap in a code page":  {Encoding: textfile.Encoding{Encoding: charmap.Windows1252}, near: "€ü", invalid: "\x81"},
		"Shift JIS":             {Encoding: textfile.Encoding{Encoding: japanese.ShiftJIS}, near: "将棋表", invalid: "\x85\x40"},
		"a lead byte":           {Encoding: textfile.Encoding{Encoding: japanese.ShiftJIS}, near: "将棋", invalid: "\x8F", atEnd: true},
		"a stateful encoding":   {Encoding: textfile.Encoding{Encoding: japanese.ISO2022JP}, near: "将棋", invalid: "\x80"},
		"a table with a U+FFFD": {Encoding: textfile.Encoding{Encoding: simplifiedchinese.GB18030}, near: "\uFFFD象棋\uFFFD", invalid: "\xFF"},
	} {
		encode := func(text string) []byte {
			file, err := c.NewEncoder().Bytes([]byte(text))
			require.NoError(t, err, name)
			return file
		}
		for _, boundary := range []int{16, 2048, 4096} { // the buffers have 4,096 bytes
			for n := boundary - 16; n < boundary+4; n++ {
				before, after := strings.Repeat("a", n)+c.near, c.near+"\n"
				if c.atEnd {
					after = ""
				}
				for _, in := range readers(encode(before + after)) {
					got, err := io.ReadAll(c.NewReader(in))
					require.NoError(t, err, name)
					require.Equal(t, before+after, string(got), "%s after %d", name, n)
				}
				for _, in := range readers(slices.Concat(encode(before), []byte(c.invalid), encode(after))) {
					got, err := io.ReadAll(c.NewReader(in))
					require.NoError(t, err, name)
					at, err := textfile.FirstInvalid(got)
					require.ErrorIs(t, err, textfile.ErrInvalid, "%s after %d", name, n)
					require.Equal(t, before, string(got[:at]), "%s after %d", name, n)
					require.True(t, bytes.HasSuffix(got, []byte(after)), "%s after %d", name, n)
				}
			}
		}
	}
}

func TestDecodeJSON_Rejected(t *testing.T) {
	const start = "{\n\"a\": \"\uFFFD\",\n"
	wide := string(saved(start)["UTF-16 little"])
	for file, want := range map[string]string{
		start + "\"f\xFC":      `line 3: character 3: invalid text after "\"f": save the file as UTF-8`,
		start + `"\ud83c": 1}`: `line 3: \ud83c is an unpaired UTF-16 surrogate`,
		wide + "}":             "line 3: the text is not valid UTF-16",
		wide + "\x3D\xD8}\x00": "line 3: the text is not valid UTF-16",
		wide[len("\xFF\xFE"):]: "line 1: character 2: invalid text (a NUL character: the file is not text, or is UTF-16 without a byte order mark): save the file as UTF-8",
	} {
		_, err := textfile.DecodeJSON([]byte(file))
		assert.ErrorContains(t, err, want, "%q", file)
	}
}

func TestNextLine(t *testing.T) {
	for text, want := range map[string]string{"": "b😀\n", "a": "a\nb😀\n", "a\n": "a\nb😀\n", "a\r\n": "a\r\nb😀\n", "a\u0A0A": "a\u0A0A\nb😀\n"} {
		for form, file := range saved(text) {
			line, err := textfile.NextLine(file, "b😀")
			require.NoError(t, err)
			assert.Equal(t, saved(want)[form], append(file, line...), "%q in %s", text, form)
		}
	}
}
