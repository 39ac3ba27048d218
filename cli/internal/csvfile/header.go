package csvfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode"

	"github.com/liap-tui/savepoint/internal/text/textfile"
)

// The header must be within this many bytes and lines of the start.
const (
	headSize  = 64 << 10
	headLines = 50
)

// ErrNoHeader means that no line near the start contains any of the expected column names.
var ErrNoHeader = errors.New("no CSV header")

var separatorLine = regexp.MustCompile(`^"?(?i:sep)=([\t !#-~])"?[,;\t]*[\r\n]`)

// A candidate is a line that may be the header, split at one of the separators.
type candidate struct {
	line, offset int
	separator    byte
	matches      int // number of expected column names in the line
	filled       int // number of non-blank cells
}

// beats reports whether c is more likely to be the header than an earlier candidate. The candidate
// that matches more column names wins. In a tie, c wins if it has more non-blank cells and the
// earlier candidate is either the same line or a single cell. A single cell is probably a title
// that happens to equal a column name.
func (c candidate) beats(earlier candidate) bool {
	if c.matches != earlier.matches {
		return c.matches > earlier.matches
	}
	return c.filled > earlier.filled && (c.line == earlier.line || earlier.filled == 1)
}

// ReadHeader finds the header line and the separator. It chooses the combination that yields the
// most of the given column names. If no column has exactly a given name, a column also matches if
// it differs only in case, spaces, underscores and hyphens. It is an error if a name matches two
// columns.
func (r *Reader) ReadHeader(names []string) error {
	head, readErr := r.in.Peek(headSize)
	separators, first := []byte(",;\t|"), 0
	if declared := separatorLine.FindSubmatch(head); declared != nil {
		separators, first = declared[1], 1
	}
	expected := map[string]bool{}
	for _, name := range names {
		expected[folded(name)] = true
	}
	lines := linesOf(head)
	var best candidate
	for n := first; n < len(lines); n++ {
		for _, separator := range separators {
			c := candidate{line: n + 1, offset: lines[n].offset, separator: separator}
			c.count(head[c.offset:], expected)
			if c.matches > 0 && c.beats(best) {
				best = c
			}
		}
	}
	if best.matches == 0 {
		return r.whyNoHeader(lines, readErr)
	}
	for n := first; n < best.line-1; n++ {
		if err := textfile.ValidLine(lines[n].text); err != nil {
			r.Line = n + 1
			return err
		}
		title := candidate{separator: best.separator}
		title.count(lines[n].text, nil)
		if title.filled > 2 && title.filled >= best.filled {
			r.Line = n + 1
			return fmt.Errorf("it looks like data, but the header is on line %d: move the data below the header, or remove the data", best.line)
		} else if title.filled > 0 {
			r.Titles++
		}
	}
	r.in.Discard(best.offset) // cannot fail after Peek
	r.Line, r.Separator = best.line, best.separator
	r.rows = newSplitter(r.in, best.separator, best.line, r.limit)
	return r.readColumns(names)
}

// whyNoHeader returns the error for a file in which no header was found. If the text is wrongly
// encoded or could not be read, it returns that error, which is the likely cause. Otherwise it
// returns ErrNoHeader.
func (r *Reader) whyNoHeader(lines []headLine, readErr error) error {
	for n, line := range lines {
		truncated := readErr == nil && line.offset+len(line.text) == headSize
		if err := textfile.ValidLine(line.text); err != nil && (!truncated || bytes.IndexByte(line.text, 0) >= 0) {
			r.Line = n + 1
			return err
		}
	}
	if readErr != nil && !errors.Is(readErr, io.EOF) {
		return readErr
	}
	return ErrNoHeader
}

// count parses the first row of text, and sets c.matches and c.filled from its cells. Both stay 0
// if the row is malformed.
func (c *candidate) count(text []byte, expected map[string]bool) {
	cells, _ := newSplitter(bufio.NewReader(bytes.NewReader(text)), c.separator, 1, headSize).next()
	matched := map[string]bool{}
	for _, cell := range cells {
		if isBlank(cell) {
			continue
		}
		c.filled++
		if name := folded(cell); expected[name] {
			matched[name] = true
		}
	}
	c.matches = len(matched)
}

// readColumns reads the header row and finds the column of each name.
func (r *Reader) readColumns(names []string) error {
	cells, err := r.rows.next()
	if err != nil {
		return err
	}
	r.width, r.columns = len(cells), map[string]int{}
	exact, similar := map[string][]int{}, map[string][]int{}
	for i, cell := range withoutTrailingBlanks(cells) {
		name := strings.TrimSpace(cell)
		r.header, r.padded = append(r.header, name), r.padded || name != cell
		exact[name], similar[folded(name)] = append(exact[name], i), append(similar[folded(name)], i)
	}
	for _, name := range names {
		found := exact[name]
		if found == nil {
			found = similar[folded(name)]
		}
		if len(found) > 1 {
			return fmt.Errorf("columns %d and %d are both named %q: rename one", found[0]+1, found[1]+1, name)
		}
		if len(found) == 1 {
			r.columns[name] = found[0]
		}
	}
	return nil
}

// folded returns a column name in lower case, without spaces, underscores and hyphens.
func folded(name string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsSpace(c) || c == '_' || c == '-' {
			return -1
		}
		return unicode.ToLower(c)
	}, name)
}

type headLine struct {
	offset int
	text   []byte
}

var lineEnd = regexp.MustCompile(`\r\n?|\n`)

// linesOf splits head, the start of the file, into lines. It returns at most headLines lines.
func linesOf(head []byte) (lines []headLine) {
	offset := 0
	for _, end := range lineEnd.FindAllIndex(head, headLines) {
		lines, offset = append(lines, headLine{offset, head[offset:end[0]]}), end[1]
	}
	if len(lines) < headLines {
		lines = append(lines, headLine{offset, head[offset:]})
	}
	return lines
}
