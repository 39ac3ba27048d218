package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
)

// Line is one line of text.
type Line struct {
	Number int    // starting at 1
	Text   []byte // without the line ending; valid only until the next line is read
}

// Lines iterates over the non-blank lines of a stream in UTF-8. It ends with an error if
// [ValidLine] rejects a line, or if a line is too long, in which case the rest is not read. Errors
// do not include the line number.
//
// When a line exceeds 64 KiB, Lines calls the function most with the first 64 KiB. The result is
// the maximum length in bytes for that line.
func Lines(in io.Reader, most func(begin []byte) int) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		lines := bufio.NewReaderSize(in, 1<<16)
		var long []byte // accumulates a line that exceeds the reader's buffer
		for n := 1; ; n++ {
			text, err := lines.ReadSlice('\n')
			longest := math.MaxInt
			if errors.Is(err, bufio.ErrBufferFull) {
				longest = most(text) + len("\r\n")
				for long = long[:0]; errors.Is(err, bufio.ErrBufferFull) && len(long)+len(text) <= longest; {
					long = append(long, text...)
					text, err = lines.ReadSlice('\n')
				}
				long = append(long, text...)
				text = long
			}
			ended := errors.Is(err, io.EOF)
			switch {
			case len(text) > longest || errors.Is(err, bufio.ErrBufferFull):
				err = fmt.Errorf("the line is too long: it is longer than %.1f MiB", float64(longest)/(1<<20))
			case err == nil || ended:
				text = bytes.TrimSuffix(bytes.TrimSuffix(text, []byte("\n")), []byte("\r"))
				err = ValidLine(text)
			}
			if err != nil {
				yield(Line{Number: n}, err)
				return
			}
			if (len(bytes.TrimSpace(text)) > 0 && !yield(Line{n, text}, nil)) || ended {
				return
			}
		}
	}
}
