package term

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// A Table prints rows with aligned columns. It buffers the first rows to determine the widths. A
// row with a single cell is not aligned and does not affect the widths.
type Table struct {
	Out     io.Writer
	Painter Painter

	Align string // the alignment of each column, l or r; the default is l
	Cut   int    // the maximum line length; 0 means no limit
	Fold  bool   // wrap long lines instead of truncating them
	// Events means that the last cell of each row is an event. Part of the event is then shown even
	// if long IDs or actors fill the line; see MinEvent.
	Events bool

	held   []tableRow
	bytes  int // the size of held
	widths []int
}

type tableRow struct {
	style Style
	cells []string
}

// Rows are buffered until one of these limits is reached.
const (
	MaxHeldRows  = 100
	maxHeldBytes = 1 << 20
)

// These limits apply if Table.Events is set.
const (
	MinEvent   = 24 // a truncated line keeps room for this many characters of its last cell
	maxAligned = 24 // a cell with more characters does not widen its column
)

// Row adds a row.
func (t *Table) Row(cells ...string) { t.StyledRow("", cells...) }

// Header adds a header row.
func (t *Table) Header(cells ...string) { t.StyledRow(Bold, cells...) }

// StyledRow adds a row with a style. It replaces characters that could move the terminal's cursor.
func (t *Table) StyledRow(s Style, cells ...string) {
	for i := range cells {
		cells[i] = Printable(cells[i])
		t.bytes += len(cells[i])
	}
	t.held = append(t.held, tableRow{s, cells})
	if len(t.held) >= MaxHeldRows || t.bytes >= maxHeldBytes || t.widths != nil {
		t.Flush()
	}
}

// Flush prints the buffered rows.
func (t *Table) Flush() {
	for _, r := range t.held {
		for i, cell := range r.cells {
			if len(r.cells) == 1 {
				break
			}
			if i == len(t.widths) {
				t.widths = append(t.widths, 0)
			}
			if n := utf8.RuneCountInString(cell); !t.Events || n <= maxAligned {
				t.widths[i] = max(t.widths[i], n)
			}
		}
	}
	for _, r := range t.held {
		var line strings.Builder
		cut := t.Cut
		for i, cell := range r.cells {
			pad := ""
			if len(r.cells) > 1 {
				pad = strings.Repeat(" ", max(0, t.widths[i]-utf8.RuneCountInString(cell)))
			}
			if i < len(t.Align) && t.Align[i] == 'r' {
				cell = pad + cell
			} else {
				cell += pad
			}
			if i > 0 {
				line.WriteString("  ")
			}
			if t.Events && cut > 0 && i > 0 && i == len(r.cells)-1 {
				cut = max(cut, utf8.RuneCountInString(line.String())+MinEvent)
			}
			line.WriteString(cell)
		}
		text := strings.TrimRight(line.String(), " ")
		for t.Fold && utf8.RuneCountInString(text) > t.Cut {
			part := string([]rune(text)[:t.Cut])
			if at := strings.LastIndexByte(part, ','); at > t.Cut/2 {
				part = part[:at+1]
			}
			fmt.Fprintln(t.Out, t.Painter.Paint(r.style, part))
			text = "    " + text[len(part):]
		}
		fmt.Fprintln(t.Out, t.Painter.Paint(r.style, Shorten(text, cut)))
	}
	clear(t.held)
	t.held, t.bytes = t.held[:0], 0
}
