package csvfile

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"

	"github.com/liap-tui/savepoint/internal/text/textfile"
)

// maxColumns is the maximum number of cells in a row. It limits the memory needed for a row that
// consists only of separators.
const maxColumns = 16384

// A splitter finds the end of each row itself, and passes one row at a time to encoding/csv. That
// works around three limitations of encoding/csv: it has no size limit, it does not accept CR as a
// line ending, and it cannot allow quotes inside a cell without also allowing unclosed quotes.
type splitter struct {
	line     int // where the latest row starts, or where the latest error is
	nextLine int

	in        *bufio.Reader
	separator byte
	limit     int
	row       []byte
	source    bytes.Reader // the input of parser
	parser    *csv.Reader
}

func newSplitter(in *bufio.Reader, separator byte, line, limit int) *splitter {
	s := &splitter{in: in, separator: separator, nextLine: line, limit: limit}
	s.parser = csv.NewReader(&s.source)
	s.parser.Comma = rune(separator)
	s.parser.FieldsPerRecord = -1
	s.parser.LazyQuotes = true
	return s
}

// next returns the cells of the next row. It returns no cells for an empty line, and io.EOF at the
// end of the input.
func (s *splitter) next() ([]string, error) {
	s.line = s.nextLine
	if err := s.scan(); err != nil || len(s.row) == 0 {
		return nil, err
	}
	line := s.line
	for text := range bytes.Lines(s.row) {
		if err := textfile.ValidLine(text); err != nil {
			s.line = line
			return nil, err
		}
		line++
	}
	s.row = append(s.row, '\n')
	s.source.Reset(s.row)
	return s.parser.Read()
}

// The states of splitter.scan while it reads a cell.
const (
	atStart   = iota // nothing but spaces so far
	unquoted         // a quote is an ordinary character
	inQuotes         // separators and line breaks are ordinary characters
	atQuote          // after a quote that closes the cell, unless another follows
	pastQuote        // after the closing quote and a space
)

// scan reads a row into s.row, without its line ending and without spaces around quoted cells.
func (s *splitter) scan() error {
	if s.peekIs("\uFEFF") { // the byte order mark of a concatenated file
		s.in.Discard(len("\uFEFF"))
	}
	s.row = s.row[:0]
	state := atStart
	start := 0
	column := 1
	for size := 0; ; size++ {
		c, err := s.in.ReadByte()
		switch {
		case errors.Is(err, io.EOF) && state == inQuotes:
			return fmt.Errorf("the quote that opens cell %d is never closed", column)
		case errors.Is(err, io.EOF) && size > 0:
			return nil
		case err != nil:
			return err
		case c == '\r' && s.peekIs("\n"):
			continue
		case c == '\r' || c == '\n':
			s.nextLine++
			if state != inQuotes {
				return nil
			}
		}
		switch {
		case size >= s.limit && state == inQuotes:
			return fmt.Errorf("the quote that opens cell %d is not closed within %.1f MiB", column, float64(s.limit)/(1<<20))
		case size >= s.limit:
			return fmt.Errorf("the row is longer than %.1f MiB", float64(s.limit)/(1<<20))
		case state == inQuotes:
			if c == '"' {
				state = atQuote
			}
		case c == s.separator:
			column++
			if column > maxColumns {
				return fmt.Errorf("the row has more than %d cells", maxColumns)
			}
			state, start = atStart, len(s.row)+1
		case c == '"' && state == atStart:
			state, s.row = inQuotes, s.row[:start]
		case c == '"' && state == atQuote:
			state = inQuotes
		case c == ' ' && state >= atQuote:
			state = pastQuote
			continue
		case state >= atQuote:
			return fmt.Errorf(`text follows the closing quote of cell %d: a quote is missing, or one inside the cell is not written as ""`, column)
		case c != ' ':
			state = unquoted
		}
		s.row = append(s.row, c)
	}
}

func (s *splitter) peekIs(text string) bool {
	next, _ := s.in.Peek(len(text))
	return string(next) == text
}
