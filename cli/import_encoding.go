package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/liap-tui/savepoint/internal/text/textfile"
)

// An inputEncoding is the character encoding of the input of an import. A byte order mark declares
// it, or else the flag -encoding. Without either, it is UTF-8.
type inputEncoding struct {
	textfile.Encoding      // the one that applies
	marked            bool // a byte order mark declared it

	flag string // the standard name of the encoding that -encoding gave; "" without that flag
}

// newInputEncoding looks up the value of -encoding.
//
// The names are those of the WHATWG Encoding Standard. It reads latin1 as windows-1252, which is
// what the programs that claim to write Latin-1 produce.
func newInputEncoding(name string) (*inputEncoding, error) {
	if name == "" {
		return &inputEncoding{Encoding: textfile.UTF8}, nil
	}
	e, err := htmlindex.Get(name)
	if err != nil || e == encoding.Replacement { // the standard's placeholder for those that it omits
		return nil, usageErrorf("-encoding: unknown encoding %q: use a name such as latin1, windows-1251, utf-16le or shift_jis, or convert the input to UTF-8 with iconv", name)
	}
	if name, err = htmlindex.Name(e); err != nil {
		return nil, err
	}
	return &inputEncoding{Encoding: textfile.Encoding{Encoding: e, Name: name}, flag: name}, nil
}

// decode returns the input as UTF-8. It must be called at the start of the input.
func (e *inputEncoding) decode(in *bufio.Reader) io.Reader {
	if declared, ok := textfile.ReadMark(in); ok {
		e.Encoding, e.marked = declared, true
	}
	return e.NewReader(in)
}

// overridden reports whether a byte order mark contradicts -encoding.
func (e *inputEncoding) overridden() bool { return e.flag != "" && e.flag != e.Name }

// explain adds advice to an error that reports invalid text. It returns other errors unchanged.
func (e *inputEncoding) explain(err error) error {
	switch {
	case !errors.Is(err, textfile.ErrInvalid):
		return err
	case e.marked:
		return fmt.Errorf("%w: the input is not valid %s, which its byte order mark declares: correct the line, or remove the mark and name the encoding with -encoding", err, e.Name)
	case e.flag != "":
		return fmt.Errorf("%w: the input is not valid %s: correct the line, or pass another -encoding", err, e.Name)
	}
	return fmt.Errorf("%w: the input is not valid UTF-8: name its encoding with -encoding, such as latin1 or utf-16le, or correct the line", err)
}
