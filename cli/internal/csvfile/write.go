package csvfile

import (
	"bufio"
	"encoding/base64"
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
type Writer struct{ out *bufio.Writer }

// NewWriter writes the header to out, and returns a Writer for the rows. Errors stay in out until
// it is flushed.
func NewWriter(out *bufio.Writer, header []any) *Writer {
	w := &Writer{out}
	out.WriteString("\ufeff") // Without the byte order mark, Excel does not assume UTF-8.
	w.Row(header)
	return w
}

// Row writes a row, whose values are the readable forms of documents. Unlike encoding/csv, it also
// quotes a cell with a semicolon or a tab, because a spreadsheet may accept several separators.
func (w *Writer) Row(values []any) {
	// A spreadsheet that expects semicolons reads the line as one cell, and -5,1+cmd is a formula
	// where the comma is the decimal sign. A quote after the comma makes that a syntax error.
	startsWithSign := false
	for i, v := range values {
		s := cell(v)
		if i > 0 {
			w.out.WriteByte(',')
		}
		blankLine := s == "" && len(values) == 1 // Readers would skip it.
		if startsWithSign || blankLine || strings.ContainsAny(s, `,"`+separators) || strings.HasPrefix(s, " ") {
			w.out.WriteString(`"` + strings.ReplaceAll(s, `"`, `""`) + `"`)
		} else {
			w.out.WriteString(s)
		}
		startsWithSign = startsWithSign || (i == 0 && strings.HasPrefix(s, "-"))
	}
	w.out.WriteByte('\n')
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
	// An importer that ends the row at a line break no longer knows that the rest is quoted.
	laterLine := false
	for i, r := range s { // An invalid byte becomes U+FFFD, or the file would not be UTF-8.
		switch {
		case strings.ContainsRune(separators, r) || (laterLine && r == ','):
			laterLine = laterLine || r == '\r' || r == '\n'
			b.WriteRune(r)
			if laterLine && strings.TrimLeft(s[i+1:], `"`) == "" {
				b.WriteByte(' ') // It would take the closing quote for an opening one.
			}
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
