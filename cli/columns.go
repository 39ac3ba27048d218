package cli

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// columns prints rows with aligned columns. It buffers the first rows to determine the widths. A
// row with a single cell is not aligned and does not affect the widths.
type columns struct {
	c     *call
	right string // the alignment of each column, l or r; the default is l
	cut   int    // the maximum line length; 0 means no limit
	fold  bool   // wrap long lines instead of truncating them
	// events means that the last cell of each row is an event. Part of the event is then shown even
	// if long IDs or actors fill the line; see minEvent.
	events bool

	held   []tableRow
	bytes  int // the size of held
	widths []int
}

type tableRow struct {
	style style
	cells []string
}

// Rows are buffered until one of these limits is reached.
const (
	maxHeldRows  = 100
	maxHeldBytes = 1 << 20
)

// These limits apply if columns.events is set. A cell with more than maxAligned characters does not
// widen its column. A line that is truncated keeps room for minEvent characters of its last cell.
const maxAligned, minEvent = 24, 24

// row adds a row.
func (t *columns) row(cells ...string) { t.styled("", cells...) }

// head adds a header row.
func (t *columns) head(cells ...string) { t.styled(bold, cells...) }

// styled adds a row with a style. It replaces characters that could move the terminal's cursor.
func (t *columns) styled(s style, cells ...string) {
	for i := range cells {
		cells[i] = printable(cells[i])
		t.bytes += len(cells[i])
	}
	t.held = append(t.held, tableRow{s, cells})
	if len(t.held) >= maxHeldRows || t.bytes >= maxHeldBytes || t.widths != nil {
		t.flush()
	}
}

// flush prints the buffered rows.
func (t *columns) flush() {
	for _, r := range t.held {
		for i, cell := range r.cells {
			if len(r.cells) == 1 {
				break
			}
			if i == len(t.widths) {
				t.widths = append(t.widths, 0)
			}
			if n := utf8.RuneCountInString(cell); !t.events || n <= maxAligned {
				t.widths[i] = max(t.widths[i], n)
			}
		}
	}
	for _, r := range t.held {
		var line strings.Builder
		cut := t.cut
		for i, cell := range r.cells {
			pad := ""
			if len(r.cells) > 1 {
				pad = strings.Repeat(" ", max(0, t.widths[i]-utf8.RuneCountInString(cell)))
			}
			if i < len(t.right) && t.right[i] == 'r' {
				cell = pad + cell
			} else {
				cell += pad
			}
			if i > 0 {
				line.WriteString("  ")
			}
			if t.events && cut > 0 && i > 0 && i == len(r.cells)-1 {
				cut = max(cut, utf8.RuneCountInString(line.String())+minEvent)
			}
			line.WriteString(cell)
		}
		text := strings.TrimRight(line.String(), " ")
		for t.fold && utf8.RuneCountInString(text) > t.cut {
			part := string([]rune(text)[:t.cut])
			if at := strings.LastIndexByte(part, ','); at > t.cut/2 {
				part = part[:at+1]
			}
			fmt.Fprintln(t.c.out, t.c.paint(r.style, part))
			text = "    " + text[len(part):]
		}
		fmt.Fprintln(t.c.out, t.c.paint(r.style, shorten(text, cut)))
	}
	clear(t.held)
	t.held, t.bytes = t.held[:0], 0
}
