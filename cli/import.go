package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/carry"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/internal/settings"
)

func importVerb() *verb {
	mapPath := ""
	return &verb{name: "import", args: "<file.db> [records.jsonl]", group: copies, about: "append records that export, or another program, has printed", opens: true,
		text: `
Append the records of a file of JSON lines, or of the standard input, to
machines that are not there yet. The database is made if there is none. Each
record keeps its time, its actor and what else is recorded with it. The rules of
Check hold.

An import ends at the first line that cannot be stored, and names it. What is
before it is stored: mend the line, and run the same import again, which goes on
there. Records that a machine has are compared and passed over; a machine that
has another history is refused. A log can come in parts, in their order, if its
lines have seq or time.

A line needs id and event, and may have all fields that export prints; others
are refused. Kinds that neither the program nor the file knows are those of
package document. The file is UTF-8 or UTF-16. A line may have 12 MiB, and 128
MiB with a whole state: an event may have 1 MiB and a state 64 MiB as they are
stored, if the program does not set other limits.

With -map the file is that of another program: JSON lines of any form, or chess
games in PGN. The mapping file says which records they become. examples/import
in the source of savepoint has two, and says what a mapping file consists of.`,
		flags: func(f *flag.FlagSet) {
			f.StringVar(&mapPath, "map", "", "the mapping `file` for the lines of another program")
		},
		run: func(ctx context.Context, c *call) error { return runImport(ctx, c, mapPath) }}
}

func runImport(ctx context.Context, c *call, mapPath string) (failed error) {
	i := importer{c: c, kinds: map[string]machines{}, seen: map[machineName]*importedMachine{}}
	read := exportedLines
	if mapPath != "" {
		m, err := readMapping(mapPath)
		if err != nil {
			return err
		}
		read = m.lines
		defer func() {
			if failed == nil && i.records > 0 {
				m.noteUnseen(c)
			}
		}()
	}
	in := c.stdin
	if path := c.arg(1); path != "" && path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil {
			i.read.total.Store(info.Size())
		}
		in = f
	}
	o, err := c.settings()
	if err != nil {
		return err
	}
	for n, k := range c.kinds {
		c.kinds[n] = k.importing()
	}
	source := func() iter.Seq2[*importedLine, error] {
		return read(countedReader{io.NopCloser(in), &i.read.done}, limitsOf(o))
	}
	if mapPath != "" {
		if err := i.rehearse(ctx, in, source()); err != nil {
			return err
		}
	}
	lines, end, err := i.begin(source())
	defer end()
	if err != nil { // no database is made for a file that has no records
		return err
	}
	if lines == nil {
		c.note("there are no records in it")
		i.print()
		return nil
	}
	return c.writeWith(o, func(db *savepoint.DB) error {
		i.db = db
		stop := i.read.show(c)
		err := i.run(ctx, lines)
		stop()
		i.print()
		return err
	})
}

// importer appends records. It does not wait for each one: the disk makes many durable at once.
type importer struct {
	c     *call
	db    *savepoint.DB
	kinds map[string]machines
	read  progress

	seen    map[machineName]*importedMachine
	paged   []*importedMachine // those with a page, the newest last
	waiting []waitingLine      // lines that may not be on the disk yet, in their order
	records int
	passed  int // records that were there already
	left    int // lines out of which the mapping makes no record
	drawn   int // records whose random numbers the file does not have
	unread  int // records that were there already, and are not in the database any more
}

type machineName struct{ kind, id string }

// importedMachine is a machine of which the import has lines. They need not follow each other.
type importedMachine struct {
	machines
	id     string
	had    uint64 // its newest record before the import
	newest uint64
	base   uint64 // its log begins after this record
	line   uint64 // the seq of the newest line
	at     uint64 // the number of that record in the database
	last   int    // the number of the newest line in the file
	alike  bool   // only what they say tells that its lines are records that were there: see counted

	page []thereRecord // some of those that were there
}

// thereRecord is a record of the database, with its payload as a document.
type thereRecord struct {
	seq uint64
	record.Envelope
	event any
}

// waitingLine is a line whose record is on its way to the disk.
type waitingLine struct {
	ack  *savepoint.Ack
	line *importedLine
}

// pending is how many records may wait for the disk.
const pending = 2048

// begin reads up to the first record, and returns all lines from there on, or the error of the first one. Without any record the lines are nil.
// The caller calls end.
func (i *importer) begin(lines iter.Seq2[*importedLine, error]) (all iter.Seq2[*importedLine, error], end func(), err error) {
	next, end := iter.Pull2(lines)
	for {
		first, err, there := next()
		switch {
		case !there:
			return nil, end, nil
		case err != nil:
			return nil, end, first.failed(err)
		case first.Name == "":
			i.left++
			continue
		}
		return func(yield func(*importedLine, error) bool) {
			for l := first; there && yield(l, err); {
				l, err, there = next()
			}
		}, end, nil
	}
}

func (i *importer) run(ctx context.Context, lines iter.Seq2[*importedLine, error]) error {
	for l, err := range lines {
		if err == nil {
			err = ctx.Err()
		}
		if err == nil {
			err = i.add(ctx, l)
		}
		if err == nil {
			err = i.settle(pending)
		} else if earlier := i.settle(0); earlier != nil {
			err = earlier
		} else {
			err = l.failed(err)
		}
		if err != nil {
			return err
		}
	}
	if err := i.settle(0); err != nil {
		return err
	}
	return i.unsure()
}

func (l *importedLine) failed(err error) error { return fmt.Errorf("line %d: %w", l.number, err) }

// settle waits until at most some records wait for the disk.
func (i *importer) settle(most int) error {
	for len(i.waiting) > most {
		if err := i.waiting[0].ack.Err(); err != nil {
			err = i.waiting[0].line.failed(err)
			i.waiting = nil
			return err
		}
		i.waiting = i.waiting[1:]
		i.records++
	}
	return nil
}

func (i *importer) add(ctx context.Context, l *importedLine) error {
	if l.Name == "" {
		i.left++
		return nil
	}
	m, err := i.machine(ctx, l)
	if err != nil {
		return err
	}
	if l.Seq > 0 && l.Seq <= m.line && (l.Name != snapshotName || l.Seq < m.line) {
		return i.again(ctx, m, l)
	}
	if err := i.place(ctx, m, l); err != nil {
		return err
	}
	there := m.at <= m.newest
	if l.Name == snapshotName && m.at == m.newest { // the newest record may have got its tags, or not
		var err error
		if _, there, err = i.snapshotDiffers(ctx, l, m.at); err != nil {
			return err
		}
	}
	if there {
		i.passed++
		return i.compare(ctx, m, l)
	}
	return i.put(ctx, m, l)
}

// machine returns the machine of a line.
func (i *importer) machine(ctx context.Context, l *importedLine) (*importedMachine, error) {
	name := machineName{l.kind, l.id}
	if m := i.seen[name]; m != nil {
		return m, nil
	}
	kind, err := i.kind(ctx, l.kind)
	if err != nil {
		return nil, err
	}
	m := &importedMachine{machines: kind, id: l.id}
	head, base, err := headOf(ctx, i.db, kind.named(), l.id)
	if err != nil {
		return nil, err
	}
	m.had, m.newest, m.base = head.Seq, head.Seq, base
	i.seen[name] = m
	return m, nil
}

// kind returns the machines of a kind.
func (i *importer) kind(ctx context.Context, name string) (m machines, err error) {
	if m = i.kinds[name]; m != nil {
		return m, nil
	}
	m, err = i.c.machines(ctx, i.db, name)
	if errors.Is(err, savepoint.ErrNotFound) { // a new kind
		m, err = typedKind[savepoint.Doc]{document.Kind(name)}.register(i.db)
	}
	if err == nil {
		i.kinds[name] = m
	}
	return m, err
}

// put appends the record of a line.
func (i *importer) put(ctx context.Context, m *importedMachine, l *importedLine) error {
	if err := l.encode(); err != nil {
		return err
	}
	if !l.timed {
		l.Time = time.Now().UnixMicro()
	}
	l.Mark = l.marked(m.at)
	l.After, l.Seq = m.newest, m.at
	drew := l.Seed != nil || l.Version == 0 // in a line without a version no record was exported
	ack, err := carry.Put(ctx, i.db, m.named(), l.id, &l.Record)
	if err != nil {
		return i.explained(m, l, err)
	}
	if !drew && l.Seed != nil {
		i.drawn++
	}
	m.newest = m.at
	i.waiting = append(i.waiting, waitingLine{ack.(*savepoint.Ack), &importedLine{number: l.number}})
	return nil
}

// marked returns which record an error mark is about, if the line becomes a record with another number.
func (l *importedLine) marked(seq uint64) uint64 {
	if moved := l.Seq - seq; l.Mark > moved {
		return l.Mark - moved
	}
	return l.Mark
}

// explained returns the error of a record that was refused. This program may well have the types of the kind: then there is no other one to call.
func (i *importer) explained(m *importedMachine, l *importedLine, err error) error {
	known := slices.ContainsFunc(i.c.kinds, func(k registrar) bool { return slices.Contains(k.names(), l.kind) })
	if !known || !errors.Is(err, savepoint.ErrBadEvent) {
		return err
	}
	events := m.events()
	if slices.Contains(events, l.Name) {
		return fmt.Errorf("the data of the event is wrong: %v", err) // without the advice of ErrBadEvent
	}
	near := settings.Nearest(l.Name, events)
	if near != "" {
		near = "is it " + near + "? "
	}
	return fmt.Errorf("kind %q has no event %q: %sit has %s", l.kind, l.Name, near, strings.Join(events, ", "))
}

func (i *importer) print() {
	c := i.c
	if c.json {
		c.printJSON(map[string]int{"machines": len(i.seen), "records": i.records, "passed_over": i.passed, "left_out": i.left})
		return
	}
	fmt.Fprintf(c.out, "%s of %s imported, %s there already\n", count(i.records, "record"), count(len(i.seen), "machine"), thousands(i.passed))
	if i.left > 0 {
		fmt.Fprintf(c.out, "%s left out, as the mapping says\n", count(i.left, "line"))
	}
	if i.drawn > 0 {
		c.note("the file does not have the random numbers of %s: an older version has exported it. they are drawn again", count(i.drawn, "record"))
	}
	if i.unread > 0 {
		c.note("%s could not be compared with the file, as they are not in the database any more: %s", count(i.unread, "record"), archivedHelp)
	}
}

// rehearse reads all lines that a mapping makes of a file before one of them is stored, and goes back to the first one. Whoever has to correct the mapping then
// has no machines with the ids of the old one, which would stay beside the new ones. What comes from another program can be read only once.
func (i *importer) rehearse(ctx context.Context, in io.Reader, lines iter.Seq2[*importedLine, error]) error {
	file, ok := in.(io.Seeker)
	if !ok {
		return nil
	}
	begin, err := file.Seek(0, io.SeekCurrent)
	if err != nil { // a pipe
		return nil
	}
	i.read.total.Store(2 * i.read.total.Load())
	defer i.read.show(i.c)()
	newest := map[machineName]uint64{}
	for l, err := range lines {
		if err == nil {
			err = ctx.Err()
		}
		if name := (machineName{l.kind, l.id}); err == nil && l.Seq > 0 {
			if l.Seq <= newest[name] {
				err = errTwice(l)
			}
			newest[name] = l.Seq
		}
		if err != nil {
			return l.failed(err)
		}
	}
	_, err = file.Seek(begin, io.SeekStart)
	return err
}
