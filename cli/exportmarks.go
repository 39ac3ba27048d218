package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
)

// Export adds fields, called marks, to its first and last lines, so that import can detect a
// truncated export. There is no separate header or trailer line, so every line is still a record.
const (
	firstField     = "export_first" // true, on the first line
	linesField     = "export_lines" // the number of lines, on the last line
	lostField      = "export_lost"  // the number of unreadable records, on the last line, if not 0
	continuesField = "continues"    // true if the machine's next record may belong to the same write
)

// markingWriter writes the lines of an export and marks the first and the last one.
type markingWriter struct {
	out   io.Writer
	lines int
}

const lineEnd = "}\n"

// write writes one or more complete lines. It holds back the closing brace and newline of the last
// line, so that end can still add fields to that line.
func (w *markingWriter) write(lines []byte) error {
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
	if _, err := io.WriteString(w.out, lead); err != nil {
		return err
	}
	_, err := w.out.Write(lines[:len(lines)-len(lineEnd)])
	return err
}

// end finishes the last line. It marks that line only if the export is complete.
func (w *markingWriter) end(complete bool, lost int64) error {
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
	_, err := io.WriteString(w.out, marks+lineEnd)
	return err
}

// exportMarks holds the values of firstField, continuesField, linesField and lostField in one line.
type exportMarks struct {
	first, continues bool
	lines, lost      uint64
}

// exportChecker finds the lines of exports in the input of an import, and checks that they are
// complete. The input may be several exports in a row, and other lines between them.
type exportChecker struct {
	partial bool // the user allows lines to be missing

	began    int                 // the line on which the current export began; 0 between exports
	lines    uint64              // of the current export so far
	open     map[machineName]int // the machines whose latest line has continuesField, and that line's number
	unmarked bool                // there were exported lines outside of any marks
}

const partialHelp = "or pass -partial if you have filtered or split it on purpose"

// checked returns an iterator over lines that sets the History field of each line that comes from
// an export. The iterator ends with an error if an export is incomplete.
func (c *exportChecker) checked(lines iter.Seq2[*importedLine, error]) iter.Seq2[*importedLine, error] {
	return func(yield func(*importedLine, error) bool) {
		c.open = map[machineName]int{}
		last := 0
		for l, err := range lines {
			last = l.number
			if err == nil {
				c.see(l)
			} else if c.began != 0 && errors.Is(err, errIncomplete) {
				err = fmt.Errorf("%w: the export that began on line %d is truncated; export it again", errIncomplete, c.began)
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
			yield(&importedLine{number: last}, err)
		}
	}
}

func (c *exportChecker) see(l *importedLine) {
	if l.marks.first && c.began == 0 {
		c.began, c.lines = l.number, 0
	}
	c.lines++
	// Earlier releases printed no marks. Their lines have a version and, if they are records, a
	// position.
	exported := l.Version != 0 && (l.placed || l.Snapshot != nil)
	l.History = c.began != 0 || exported || l.marks != exportMarks{}
	c.unmarked = c.unmarked || l.History && c.began == 0
	if name := (machineName{l.kind, l.id}); l.marks.continues {
		c.open[name] = l.number
	} else if l.Name != snapshotName {
		delete(c.open, name)
	}
}

// endOfExport returns an error if a line shows that an export is incomplete.
func (c *exportChecker) endOfExport(l *importedLine) error {
	began := c.began
	if l.marks.lines > 0 {
		c.began = 0
	}
	switch {
	case c.partial:
	case l.marks.first && began != l.number:
		return fmt.Errorf("another export begins here, and the one that began on line %d is truncated: export it again, %s", began, partialHelp)
	case l.marks.lines == 0:
	case began == 0:
		return errors.New("an export ends here, but its first line is missing: import all of it, " + partialHelp)
	case l.marks.lines != c.lines:
		return fmt.Errorf("the export that ends here had %s, but the input has %s for that export: import the export unchanged, %s", count(l.marks.lines, "line"), count(c.lines, "line"), partialHelp)
	case l.marks.lost > 0:
		return fmt.Errorf("the export that ends here lacks %s that could not be read: recover the affected machines in the source database and export again, or pass -partial to import without the unreadable records", count(l.marks.lost, "record"))
	}
	return nil
}

// endOfInput returns an error if the input ends in the middle of an export, or between records that
// were written together.
func (c *exportChecker) endOfInput() error {
	if c.began != 0 && !c.partial {
		return fmt.Errorf("the export that began on line %d is truncated: its last line is missing; export it again, %s", c.began, partialHelp)
	}
	var cut machineName
	for name, line := range c.open {
		if cut.id == "" || line < c.open[cut] {
			cut = name
		}
	}
	if cut.id != "" {
		return fmt.Errorf("the records of %s/%s end on line %d, in the middle of a write of several records: add the remaining records of that write, or remove the incomplete write (the machine's last lines, which have the field %q)", cut.kind, cut.id, c.open[cut], continuesField)
	}
	return nil
}
