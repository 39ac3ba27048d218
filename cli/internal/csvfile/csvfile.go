// Package csvfile reads tables with a header row, as spreadsheets and database tools save them,
// and writes tables for spreadsheets.
//
// In the input, the separator may be a comma, a semicolon, a tab or a pipe, or the character that a
// first line such as "sep=;" declares. Lines may end in LF, CRLF or CR. Title lines above the
// header, blank rows and repeated headers are skipped. So are the line of dashes and the row count
// that psql prints.
package csvfile

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// A Reader reads the rows of a table. Its errors do not include a line number; see Line.
type Reader struct {
	Line      int  // where the latest row starts, or where the latest error is
	Separator byte // set by ReadHeader
	Titles    int  // the number of non-blank lines that ReadHeader skipped

	in      *bufio.Reader
	limit   int
	rows    *splitter
	header  []string       // without trailing unnamed columns
	cells   []string       // of the latest row
	width   int            // including trailing unnamed columns
	columns map[string]int // by the names that the caller passed
	padded  bool           // spaces around cells are not part of their values
}

// NewReader returns a Reader of UTF-8 text that rejects rows longer than limit bytes.
func NewReader(in io.Reader, limit int) *Reader {
	return &Reader{Line: 1, in: bufio.NewReaderSize(in, headSize), limit: limit}
}

// Has reports whether the header has a column for a name that was passed to ReadHeader.
func (r *Reader) Has(name string) bool {
	_, ok := r.columns[name]
	return ok
}

// Header returns the column names as the file spells them.
func (r *Reader) Header() []string { return r.header }

// psqlDecoration matches two lines that psql adds to a table: the dashes below the header, and the
// row count, such as "(3 rows)".
var psqlDecoration = regexp.MustCompile(`^(-+(\+-+)+|\([0-9]+ rows?\))$`)

// Read returns the cells of the next row, keyed by the column names that were passed to ReadHeader.
// After the last row it returns io.EOF.
func (r *Reader) Read() (map[string]string, error) {
	for {
		cells, err := r.rows.next()
		r.Line = r.rows.line
		if err != nil {
			return nil, err
		}
		used := withoutTrailingBlanks(cells)
		if len(used) == 0 || r.isHeader(used) || (len(cells) == 1 && psqlDecoration.MatchString(cells[0])) {
			continue
		}
		switch {
		case len(cells) < len(r.header):
			return nil, fmt.Errorf("the row has only %d of the header's %d cells: it may be truncated, or a line break is not in quotes",
				len(cells), len(r.header))
		case len(cells) > r.width || len(used) > len(r.header):
			return nil, fmt.Errorf("the row has %d cells, but the header has %d: put values that contain %q in quotes",
				len(cells), len(r.header), r.Separator)
		}
		r.cells = cells
		row := make(map[string]string, len(r.columns))
		for name, i := range r.columns {
			row[name] = cells[i]
			if r.padded {
				row[name] = strings.TrimSpace(cells[i])
			}
		}
		return row, nil
	}
}

// Cells yields all cells of the latest row, each with the name of its column as the file spells it.
func (r *Reader) Cells(yield func(column, cell string) bool) {
	for i, name := range r.header {
		if !yield(name, r.cells[i]) {
			return
		}
	}
}

// isHeader reports whether a row repeats the header, as it does in concatenated files.
func (r *Reader) isHeader(cells []string) bool {
	return slices.EqualFunc(cells, r.header, func(cell, name string) bool { return strings.TrimSpace(cell) == name })
}

func isBlank(cell string) bool { return strings.TrimSpace(cell) == "" }

func withoutTrailingBlanks(cells []string) []string {
	for len(cells) > 0 && isBlank(cells[len(cells)-1]) {
		cells = cells[:len(cells)-1]
	}
	return cells
}
