package csvfile

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/csv"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/liap-tui/savepoint/internal/display"
)

// A Writer writes a table that a spreadsheet opens without losing digits or running formulas.
type Writer struct {
	out   *bufio.Writer
	line  bytes.Buffer
	csv   *csv.Writer // to line
	cells []string
}

// NewWriter writes the header to out, and returns a Writer for the rows. Errors stay in out until
// it is flushed.
func NewWriter(out *bufio.Writer, header []any) *Writer {
	w := &Writer{out: out}
	w.csv = csv.NewWriter(&w.line)
	out.WriteString("\ufeff") // Without the byte order mark, Excel does not assume UTF-8.
	w.Row(header)
	return w
}

// Row writes a row, whose values are the readable forms of documents.
func (w *Writer) Row(values []any) {
	w.cells = w.cells[:0]
	for _, v := range values {
		w.cells = append(w.cells, cell(v))
	}
	w.line.Reset()
	_ = w.csv.Write(w.cells) // A bytes.Buffer does not fail.
	w.csv.Flush()
	if w.line.Len() == len("\n") { // Readers skip a blank line.
		w.out.WriteString(`""`)
	}
	w.out.Write(w.line.Bytes())
}

func cell(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return text(v)
	case int64:
		return number(strconv.FormatInt(v, 10))
	case uint64:
		return number(strconv.FormatUint(v, 10))
	case display.Number:
		return number(string(v))
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return text(fmt.Sprint(v))
		}
		if size := math.Abs(v); size >= 1e-6 && size < 1e15 {
			return strconv.FormatFloat(v, 'f', -1, 64)
		}
		return strconv.FormatFloat(v, 'g', -1, 64)
	case time.Time:
		if v.IsZero() {
			return ""
		}
		return v.UTC().Format(time.DateTime) // With a fraction, Excel would hide the date and hour.
	case []byte:
		return text(base64.StdEncoding.EncodeToString(v))
	}
	return text(string(display.JSON{}.Append(nil, v)))
}

// maxDigits is the number of digits that a spreadsheet keeps.
const maxDigits = 15

// number returns the cell for an exact number, which is text if a spreadsheet would round it.
func number(s string) string {
	digits, _, _ := strings.Cut(s, "e")
	if len(strings.Replace(strings.TrimLeft(digits, "-0."), ".", "", 1)) > maxDigits {
		return "'" + s
	}
	return s
}

// lossy matches the texts that lose characters if they are read as numbers, such as 007 and 1e5.
var lossy = regexp.MustCompile(`^ *(0\d+|\d{16,}|\d+[eE]\d+) *$`)

// separators holds the characters at which a spreadsheet may start a cell. One that expects
// semicolons, as in most of Europe, ignores the quotes that follow a comma.
const separators = ";\t\r\n"

// text returns the cell for a text. An apostrophe keeps it from being read as something else.
func text(s string) string {
	var b strings.Builder
	if strings.IndexAny(s, "'\t\r") == 0 || startsFormula(s) || lossy.MatchString(s) {
		b.WriteByte('\'')
	}
	for i, r := range s { // An invalid byte becomes U+FFFD, or the file would not be UTF-8.
		switch {
		case strings.ContainsRune(separators, r):
			b.WriteRune(r)
			if startsFormula(s[i+1:]) {
				b.WriteByte('\'')
			}
		case unicode.IsControl(r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// startsFormula reports whether s could be a formula, once a spreadsheet has removed the blanks and
// quotes at its start. It stops at a separator.
func startsFormula(s string) bool {
	for _, r := range s {
		blank := r == '"' || unicode.IsSpace(r) || unicode.Is(unicode.Cf, r)
		if !blank || strings.ContainsRune(separators, r) {
			return strings.ContainsRune("=+-@＝＋－＠", r)
		}
	}
	return false
}
