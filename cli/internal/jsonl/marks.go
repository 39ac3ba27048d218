package jsonl

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/liap-tui/savepoint/cli/internal/term"
)

// Export adds fields, called export marks, to its first and last lines, so that import can detect a
// truncated export. There is no separate header or trailer line, so every line is still a record.
const (
	firstField = "export_first" // true, on the first line
	linesField = "export_lines" // the number of lines, on the last line
	lostField  = "export_lost"  // the number of unreadable records, on the last line, if not 0
)

// ContinuesField is the name of an export mark that is true if the machine's next record may belong
// to the same write.
const ContinuesField = "continues"

// A Writer writes the lines of an export and marks the first and the last one.
type Writer struct {
	Out   io.Writer
	lines int
}

const lineEnd = "}\n"

// WriteLines writes one or more complete lines. It holds back the closing brace and newline of the
// last line, so that End can still add fields to that line.
func (w *Writer) WriteLines(lines []byte) error {
	if len(lines) == 0 {
		return nil
	}
	first := w.lines == 0
	w.lines += bytes.Count(lines, []byte("\n"))
	lead := lineEnd
	if first {
		n := bytes.Index(lines, []byte(lineEnd))
		lead, lines = fmt.Sprintf("%s,%q:true", lines[:n], firstField), lines[n:]
	}
	if _, err := io.WriteString(w.Out, lead); err != nil {
		return err
	}
	_, err := w.Out.Write(lines[:len(lines)-len(lineEnd)])
	return err
}

// End finishes the last line. It marks that line only if the export is complete.
func (w *Writer) End(complete bool, lost int64) error {
	if w.lines == 0 {
		return nil
	}
	marks := ""
	if complete {
		marks = fmt.Sprintf(",%q:%d", linesField, w.lines)
	}
	if complete && lost > 0 {
		marks += fmt.Sprintf(",%q:%d", lostField, lost)
	}
	_, err := io.WriteString(w.Out, marks+lineEnd)
	return err
}

// exportMarks holds the values of firstField, ContinuesField, linesField and lostField in one line.
type exportMarks struct {
	first, continues bool
	lines, lost      uint64
}

// A Checker finds the lines of exports in the input of an import, and checks that they are
// complete. The input may be several exports in a row, and other lines between them.
type Checker struct {
	Partial  bool // the user allows lines to be missing
	Unmarked bool // set if there were exported lines outside of any export marks
	Exports  int  // how many marked exports have begun

	began int             // the line on which the current export began; 0 between exports
	lines uint64          // of the current export so far
	open  map[machine]int // the machines whose latest line has ContinuesField, and that line's number
}

type machine struct{ kind, id string }

const partialHelp = "or pass -partial if you have filtered or split it on purpose"

// Check returns an iterator over lines that sets the History field of each line that comes from
// an export. The iterator ends with an error if an export is incomplete.
func (c *Checker) Check(lines iter.Seq2[*Line, error]) iter.Seq2[*Line, error] {
	return func(yield func(*Line, error) bool) {
		c.open = map[machine]int{}
		last := 0
		for l, err := range lines {
			last = l.Number
			if err == nil {
				c.see(l)
			} else if c.began != 0 && errors.Is(err, ErrIncomplete) {
				err = fmt.Errorf("%w: the export that began on line %d is truncated; export it again", ErrIncomplete, c.began)
			}
			if !yield(l, err) || err != nil {
				return
			}
			if err := c.endOfExport(l); err != nil {
				yield(l, err)
				return
			}
		}
		if err := c.endOfInput(); err != nil {
			yield(&Line{Number: last}, err)
		}
	}
}

func (c *Checker) see(l *Line) {
	if l.marks.first && c.began == 0 {
		c.began, c.lines = l.Number, 0
		c.Exports++
	}
	c.lines++
	// Earlier releases printed no export marks. Their lines have a version and, if they are
	// records, a position.
	exported := l.Version != 0 && (l.placed || l.Snapshot != nil)
	l.History = c.began != 0 || exported || l.marks != exportMarks{}
	c.Unmarked = c.Unmarked || (l.History && c.began == 0)
	name := machine{l.Kind, l.ID}
	l.Separate = c.open[name] == 0 && (c.began != 0 || !l.History) // An unmarked export does not tell.
	if l.marks.continues {
		c.open[name] = l.Number
	} else if l.Name != SnapshotName {
		delete(c.open, name)
	}
}

// endOfExport returns an error if a line shows that an export is incomplete.
func (c *Checker) endOfExport(l *Line) error {
	began := c.began
	if l.marks.lines > 0 {
		c.began = 0
	}
	switch {
	case c.Partial:
	case l.marks.first && began != l.Number:
		return fmt.Errorf("another export begins here, and the one that began on line %d is truncated: export it again, %s", began, partialHelp)
	case l.marks.lines == 0:
	case began == 0:
		return errors.New("an export ends here, but its first line is missing: import all of it, " + partialHelp)
	case l.marks.lines != c.lines:
		return fmt.Errorf("the export that ends here had %s, but the input has %s for that export: import the export unchanged, %s", term.Count(l.marks.lines, "line"), term.Count(c.lines, "line"), partialHelp)
	case l.marks.lost > 0:
		return fmt.Errorf("the export that ends here lacks %s that could not be read: recover those machines and export again, or pass -partial to import the rest", term.Count(l.marks.lost, "record"))
	}
	return nil
}

// endOfInput returns an error if the input ends in the middle of an export, or between records that
// were written together.
func (c *Checker) endOfInput() error {
	if c.began != 0 && !c.Partial {
		return fmt.Errorf("the export that began on line %d is truncated: its last line is missing; export it again, %s", c.began, partialHelp)
	}
	var cut machine
	for name, line := range c.open {
		if cut.id == "" || line < c.open[cut] {
			cut = name
		}
	}
	if cut.id != "" {
		return fmt.Errorf("the records of %s/%s end on line %d, in the middle of a write: add its remaining records, or remove the machine's last lines that have the field %q", cut.kind, cut.id, c.open[cut], ContinuesField)
	}
	return nil
}
