package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/codec/graph"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// jsonList prints a JSON array with one element per line.
type jsonList struct {
	c *call
	n int
}

func (l *jsonList) add(element []byte) {
	between := ",\n"
	if l.n == 0 {
		between = "[\n"
	}
	l.n++
	l.c.out.WriteString(between)
	l.c.out.Write(element) // a bufio.Writer keeps its error until Flush
}

func (l *jsonList) end() {
	if l.n == 0 {
		l.c.out.WriteString("[]\n")
		return
	}
	l.c.out.WriteString("\n]\n")
}

// recordPrinter prints records as a table, as a JSON array, as JSON lines, or as CSV.
type recordPrinter struct {
	c     *call
	named bool // the rows name the machine
	kinds bool // the rows also name its kind
	wide  bool // untruncated lines, with the phases
	lines bool // JSON lines
	csv   *recordSheet

	failed bool // the search has failed, so an empty result proves nothing

	table term.Table
	list  jsonList
	buf   []byte
	day   string // the day in the last heading
	lost  int    // records that could not be printed

	registered map[string]bool // the kinds that changes has tried to register
	unknown    error           // why the changes of a save are unknown
}

func newRecordPrinter(c *call, named, wide bool) *recordPrinter {
	p := &recordPrinter{c: c, named: named, wide: wide, table: c.table("r"), list: jsonList{c: c}}
	p.table.Cut, p.table.Events = term.Width, true
	p.registered = map[string]bool{}
	if named {
		p.table.Align = "lr"
	}
	if wide {
		p.table.Cut = 0
	}
	return p
}

// print prints a record, or why it cannot be read. Any changes are printed in place of its data,
// or in addition to it in JSON.
func (p *recordPrinter) print(r *savepoint.AnyRecord, err error, changes ...display.Change) {
	if err != nil {
		p.problem(r, err)
		return
	}
	if p.csv != nil {
		p.csv.print(r, changes)
		return
	}
	if p.c.json {
		p.buf = display.JSON{}.Record(p.buf[:0], r)
		if changes != nil {
			p.buf = append(display.AppendChanges(append(p.buf[:len(p.buf)-1], `,"changes":`...), changes), '}')
		}
		p.json()
		return
	}
	if day := r.Time.UTC().Format(time.DateOnly); day != p.day {
		p.day = day
		p.table.Header(day + " (UTC)")
	}
	var cells []string
	if p.named {
		name := r.ID
		if p.kinds {
			name = r.Kind + "/" + name
		}
		cells = append(cells, name)
	}
	data := display.Join(changes)
	var below []display.Change
	if n := utf8.RuneCountInString(r.Because + data); !p.wide && (n > maxInline || (p.named && n > term.MinEvent)) {
		data, below = "", changes
	}
	if r.Event != nil && changes == nil {
		data = string(display.JSON{}.Append(nil, p.shown(r)))
	}
	if r.Error != "" && changes == nil {
		data = fmt.Sprintf("record %d: %s", r.Marked, r.Error)
	}
	if r.Because != "" {
		data = fmt.Sprintf("%q  %s", r.Because, data)
	}
	cells = append(cells, strconv.FormatUint(r.Seq, 10), r.Time.UTC().Format("15:04:05.000"), display.EventName(&r.Meta))
	if p.wide {
		cells = append(cells, phases(&r.Meta))
	}
	p.table.Row(append(cells, r.Actor, data)...)
	shown := display.Abridge(below, maxBelow)
	for _, change := range shown {
		p.table.Row(shortenOld("      " + change.Line))
	}
	if more := len(below) - len(shown); more > 0 {
		p.table.Row(fmt.Sprintf("      and %s more (use -wide)", term.Thousands(more)))
	}
}

// shortenOld truncates the old value in a change that is too long, so that the new one is visible.
func shortenOld(change string) string {
	const arrow, least = " → ", 8
	path, values, _ := strings.Cut(change, ": ")
	old, now, ok := strings.Cut(values, arrow)
	if !ok || strings.Contains(now, arrow) {
		return change
	}
	room := term.Width - utf8.RuneCountInString(path+": "+arrow)
	return path + ": " + term.Shorten(old, max(least, room/2, room-utf8.RuneCountInString(now))) + arrow + now
}

// Without -wide, changes that take more than maxInline characters are printed below their record,
// on up to maxBelow lines, or one for each field if that is more.
const maxInline, maxBelow = 36, 20

// shown returns the part of an event to print. If lines may be truncated, it saves space by
// omitting empty fields and the metadata that package keep adds to a game. A patch from package
// keep retains its empty fields, because they show that a field was cleared.
func (p *recordPrinter) shown(r *savepoint.AnyRecord) any {
	fields, ok := r.Event.(map[string]any)
	if !ok || p.wide || p.table.Fold {
		return r.Event
	}
	said := make(map[string]any, len(fields))
	for name, v := range fields {
		if name != graph.MetaKey && ((v != nil && v != "") || r.Name == record.Changed) {
			said[name] = v
		}
	}
	return said
}

func phases(m *savepoint.Meta) string {
	if m.From == m.To {
		return m.To
	}
	return m.From + " > " + m.To
}

func (p *recordPrinter) json() {
	if !p.lines {
		p.list.add(p.buf)
		return
	}
	p.c.out.Write(append(p.buf, '\n'))
}

// problem prints the error for an unreadable record in that record's place.
func (p *recordPrinter) problem(r *savepoint.AnyRecord, err error) {
	p.lost++
	text := strings.TrimPrefix(err.Error(), libraryPrefix)
	if gap, ok := errors.AsType[*savepoint.GapError](err); ok {
		p.lost += int(gap.To - gap.From)
	}
	if p.csv != nil {
		p.c.note("%s", withoutPrefix(text))
		return
	}
	if p.c.json {
		p.buf = fmt.Appendf(p.buf[:0], `{"kind":%s,"id":%s,"seq":%d,"problem":%s}`, display.AppendString(nil, r.Kind), display.AppendString(nil, r.ID), r.Seq, display.AppendString(nil, text))
		p.json()
		return
	}
	p.table.StyledRow(term.Red, "! "+text)
}

// end prints the buffered rows. It returns an error with the number of unreadable records, if there
// were any.
func (p *recordPrinter) end() error {
	p.table.Flush()
	if p.c.json && !p.lines {
		p.list.end()
	}
	if empty := p.day == "" && p.lost == 0 && (p.csv == nil || p.csv.rows == 0); empty && !p.failed && !p.c.json && !p.lines {
		p.c.note("no matching records")
	}
	if errors.Is(p.unknown, savepoint.ErrNewer) {
		p.c.note("some saves are shown as stored, not as changes, because a newer release wrote them")
	} else if p.unknown != nil {
		p.c.note("some saves are shown as stored, not as changes: %s", term.Printable(strings.TrimPrefix(p.unknown.Error(), libraryPrefix)))
	}
	var err error
	if p.csv != nil {
		err = p.csv.end()
	}
	if p.lost > 0 {
		return errors.Join(err, problemsf("%s cannot be read", term.Count(p.lost, "record")))
	}
	return err
}
