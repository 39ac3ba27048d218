package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/text/textfile"
)

// preview passes the input of an import to check, and then rewinds it. An error of check therefore
// stops the import before any machine is created. preview does nothing for a pipe, which can be
// read only once. size is the size of the input, or 0 if it is unknown.
func preview(c *call, in io.Reader, size int64, check func(io.Reader) error) error {
	file, ok := in.(io.Seeker)
	if !ok || term.IsTerminal(in) { // on some systems, a terminal pretends to seek
		return nil
	}
	begin, err := file.Seek(0, io.SeekCurrent)
	if err != nil { // a pipe
		return nil
	}
	var read term.Progress
	read.Total.Store(size)
	defer read.Show(c.stderr)()
	if err := check(countedReader{io.NopCloser(in), &read.Done}); err != nil {
		return err
	}
	_, err = file.Seek(begin, io.SeekStart)
	return err
}

// checkLines returns the first error in the lines that a mapping yields.
func checkLines(ctx context.Context, lines iter.Seq2[*jsonl.Line, error]) error {
	for l, err := range lines {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return l.WrapError(err)
		}
	}
	return nil
}

// checkText returns an error for the first line of text that is not valid in its encoding. It
// leaves all other errors to the import, which stores the lines before them.
//
// The earlier lines of such an input may be valid only by accident. If they were stored, an import
// with the right encoding would read them differently, and could not continue.
func checkText(ctx context.Context, text io.Reader, limits jsonl.Limits) error {
	for line, err := range textfile.Lines(text, limits.Longest) {
		if errors.Is(err, textfile.ErrInvalid) {
			return fmt.Errorf("line %d: %w", line.Number, err)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}
