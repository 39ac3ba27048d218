package mapping

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/cli/internal/csvfile"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/pgn"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/text/textfile"
)

// This file reads the input formats that a mapping supports: JSON lines, CSV and PGN.

// An object is one parsed unit of the input: a JSON line, a CSV row, or the start, a move or the
// result of a chess game.
type object struct {
	number int // of the line
	fields map[string]any
	former *pgn.FormerName
	cells  iter.Seq2[string, string] // of a CSV row, including those that fields omits
}

// objects parses the input in the format that the mapping specifies. If the mapping specifies none,
// the first character determines whether the input is JSON lines or CSV.
func (m *Mapper) objects(in io.Reader) iter.Seq2[object, error] {
	if m.Form == "pgn" {
		return pgnObjects(in)
	}
	text := bufio.NewReader(in)
	first, err := firstCharacter(text)
	switch {
	case errors.Is(err, io.EOF):
		return func(func(object, error) bool) {}
	case err != nil && !errors.Is(err, bufio.ErrBufferFull):
		return func(yield func(object, error) bool) { yield(object{number: 1}, err) }
	case m.Form == "csv", m.Form == "" && err == nil && first != '{' && first != '[':
		return m.csvObjects(text)
	}
	return jsonObjects(text, m.limits)
}

// firstCharacter returns the first byte that is not white space, without consuming anything.
func firstCharacter(in *bufio.Reader) (byte, error) {
	for n := 1; ; n++ {
		head, err := in.Peek(n)
		if err != nil {
			return 0, err
		}
		if len(bytes.TrimSpace(head[n-1:])) > 0 {
			return head[n-1], nil
		}
	}
}

func jsonObjects(in io.Reader, limits jsonl.Limits) iter.Seq2[object, error] {
	return func(yield func(object, error) bool) {
		for text, err := range textfile.Lines(in, limits.Longest) {
			o := object{number: text.Number}
			if err == nil {
				o.fields, err = limits.ForeignObject(text.Text)
			}
			if !yield(o, err) {
				return
			}
		}
	}
}

func (m *Mapper) csvObjects(in io.Reader) iter.Seq2[object, error] {
	return func(yield func(object, error) bool) {
		table := csvfile.NewReader(in, m.limits.Longest(nil))
		if err := m.readHeader(table); err != nil {
			yield(object{number: table.Line}, err)
			return
		}
		for {
			row, err := table.Read()
			if errors.Is(err, io.EOF) {
				return
			}
			o := object{number: table.Line, fields: make(map[string]any, len(row)), cells: table.Cells}
			for name, text := range row {
				o.fields[name] = cell(text)
				if slices.Contains(m.Null, strings.TrimSpace(text)) {
					o.fields[name] = nullCell{}
				}
			}
			if !yield(o, err) || err != nil {
				return
			}
		}
	}
}

// readHeader finds the header row of a CSV file, and checks that it has the columns that the
// mapping needs.
func (m *Mapper) readHeader(table *csvfile.Reader) error {
	var columns []string
	for _, name := range m.names {
		columns = slices.AppendSeq(columns, prefixes(name))
	}
	err := table.ReadHeader(columns)
	if errors.Is(err, csvfile.ErrNoHeader) {
		err = fmt.Errorf("the first lines contain no CSV header with the mapping's fields: add a row of column names for %s", term.Shorten(braced(m.names), 200))
		if m.Form == "" {
			err = fmt.Errorf("not a JSON object, and %w", err)
		}
	}
	if err != nil {
		return err
	}
	for _, name := range m.names {
		if !m.isOptional(name) && !slices.ContainsFunc(slices.Collect(prefixes(name)), table.Has) {
			return fmt.Errorf(`the header has no column for {%s}, only %s: correct the field's name in the mapping file, or list the field in "optional" there`,
				name, term.Shorten(fmt.Sprintf("%q", table.Header()), 200))
		}
	}
	m.isTable, m.titles = true, table.Titles
	m.numbers.regional = table.Separator == ';' || table.Separator == '\t'
	return nil
}
