package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// A pathFlag is a flag whose value is a path in a state.
type pathFlag struct {
	text string
	path fieldpath.Path
}

func (f *pathFlag) String() string { return f.text }

func (f *pathFlag) Set(text string) (err error) {
	if f.text != "" && f.text != text {
		return errors.New("only one path can be given")
	}
	f.text = text
	f.path, err = fieldpath.Parse(text)
	return err
}

// A fieldPrinter prints the records that changed a field, for log and query.
//
// States can only be followed forward, and for one machine at a time. So it holds the records in
// batches, and compares each machine's records together.
type fieldPrinter struct {
	*recordPrinter
	d    *database // provides the states
	path *pathFlag
	most int // it stops after that many records, unless this is 0

	fields  map[string]*display.Field // by kind
	noTypes map[string]error          // why a kind could not be registered
	kind    string                    // of the only field that may have a replay open
	printed int

	noState     error // of the first record that printUncompared has printed
	lackedTypes error // of the first record that a query could not compare without its kind's types
}

func newFieldPrinter(p *recordPrinter, d *database, path *pathFlag, most int) *fieldPrinter {
	return &fieldPrinter{recordPrinter: p, d: d, path: path, most: most, fields: map[string]*display.Field{}, noTypes: map[string]error{}}
}

// printField prints the records that changed the field, and ends the output.
func (p *fieldPrinter) printField(ctx context.Context, records iter.Seq2[savepoint.AnyRecord, error]) error {
	err := p.printMatches(ctx, records)
	var missing, inner string
	var unconverted []string
	found := false
	for _, kind := range slices.Sorted(maps.Keys(p.fields)) {
		field := p.fields[kind]
		field.Release()
		found = found || field.Found()
		missing = cmp.Or(missing, field.Missing())
		inner = cmp.Or(inner, field.Unfollowed())
		if why := field.Unconverted(); why != "" {
			unconverted = append(unconverted, fmt.Sprintf("in kind %q, %s", kind, why))
		}
	}
	if err == nil && !found && missing != "" && p.lost == 0 {
		err = fmt.Errorf("no state in the selected records has the field %s: %s", p.path, missing)
	}
	if err != nil && p.printed+p.lost == 0 { // An empty list would suggest that nothing changed.
		return err
	}
	err = errors.Join(err, p.end())
	if p.noState != nil {
		p.c.note("%s", term.Printable(p.noState.Error()))
	}
	for _, why := range unconverted {
		p.c.note("%s, so the changes may be wrong or incomplete: old states are converted only by a running server or by a binary with your kind's Go types", why)
	}
	if inner != "" {
		p.c.note("changes behind %s are not shown, because it is a pointer or a shared map whose content is stored outside %s: to see them, pass that path to -field, and do the same for any other such pointer", inner, p.path)
	}
	return err
}

func (p *fieldPrinter) printMatches(ctx context.Context, records iter.Seq2[savepoint.AnyRecord, error]) error {
	for rows := range p.batches(records) {
		if err := p.printBatch(ctx, rows); err != nil || p.isFull() {
			return err
		}
	}
	return nil
}

// printBatch compares and prints rows, and clears them. Small events can change large values, so
// it takes one half at a time if their changes exceed largestBatch.
func (p *fieldPrinter) printBatch(ctx context.Context, rows []logRow) error {
	defer clear(rows)
	failed := p.compareAll(ctx, rows)
	if errors.Is(failed, errLargeChanges) {
		for i := range rows {
			rows[i].changes, rows[i].compared = nil, false
		}
		half := len(rows) / 2
		if err := p.printBatch(ctx, rows[:half]); err != nil || p.isFull() {
			return err
		}
		return p.printBatch(ctx, rows[half:])
	}
	for i := range rows {
		switch r := &rows[i]; {
		case r.err != nil && r.Seq == 0:
			return r.err
		case r.err == nil && !r.compared:
			return failed
		case errors.Is(r.err, savepoint.ErrNoPoint) && !p.c.json:
			p.printUncompared(&r.AnyRecord, r.err)
		case r.err != nil:
			p.problem(&r.AnyRecord, r.err)
		case len(r.changes) > 0:
			p.print(&r.AnyRecord, nil, r.changes...)
			p.printed++
		}
		if p.isFull() {
			break
		}
	}
	return nil
}

// isFull reports whether the limit is reached. A query also counts the records that may have changed
// the field, because those could be all records of the database.
func (p *fieldPrinter) isFull() bool {
	n := p.printed
	if p.named {
		n += p.lost
	}
	return p.most > 0 && n >= p.most
}

// printUncompared prints a readable record whose states are not available. A row would truncate the
// reason, so the first one is kept for the end.
func (p *fieldPrinter) printUncompared(r *savepoint.AnyRecord, err error) {
	p.print(r, nil)
	p.problem(r, fmt.Errorf("cannot tell whether record %d changed the field", r.Seq))
	p.noState = cmp.Or(p.noState, err)
}

// batches yields records in growing batches.
func (p *fieldPrinter) batches(records iter.Seq2[savepoint.AnyRecord, error]) iter.Seq[[]logRow] {
	first := min(cmp.Or(p.most, firstBatch), firstBatch)
	return func(yield func([]logRow) bool) {
		var b batch
		for r, err := range records {
			b.add(&r, err)
			if b.isFull(first) && !yield(b.take()) {
				return
			}
		}
		yield(b.take())
	}
}

var errLargeChanges = errors.New("the changes of a batch are too large to hold")

// compareAll compares the readable rows, machine by machine. It stops at an error of compare, or
// with errLargeChanges.
func (p *fieldPrinter) compareAll(ctx context.Context, rows []logRow) error {
	var machines [][]*logRow
	indexes := map[[2]string]int{}
	for i := range rows {
		r := &rows[i]
		if r.err != nil {
			continue
		}
		key := [2]string{r.Kind, r.ID}
		at, ok := indexes[key]
		if !ok {
			at = len(machines)
			indexes[key], machines = at, append(machines, nil)
		}
		machines[at] = append(machines[at], r)
	}
	slices.SortStableFunc(machines, func(a, b []*logRow) int { return cmp.Compare(a[0].Kind, b[0].Kind) })
	size := 0
	for _, machine := range machines {
		slices.SortFunc(machine, func(a, b *logRow) int { return cmp.Compare(a.Seq, b.Seq) })
		for _, r := range machine {
			if size > largestBatch { // A single row is always compared.
				return errLargeChanges
			}
			if err := p.compare(ctx, r); err != nil {
				return err
			}
			size += display.ChangesSize(r.changes)
		}
	}
	return nil
}

// compare sets r.changes or r.err. It returns an error instead if other records would fail as well.
func (p *fieldPrinter) compare(ctx context.Context, r *logRow) error {
	field := p.fieldOf(ctx, r.Kind)
	changes, err := field.Changes(ctx, &r.AnyRecord)
	needsTypes := func() bool { return errors.Is(err, display.ErrNeedsTypes) || errors.Is(err, savepoint.ErrNoPoint) }
	if needsTypes() && p.register(ctx, r.Kind) { // The server does not have the kind.
		changes, err = field.Changes(ctx, &r.AnyRecord)
	}
	refusedByServer := p.d.live != nil && errors.Is(err, savepoint.ErrNoPoint) // as after a changed rule
	if noTypes := p.noTypes[r.Kind]; needsTypes() && noTypes != nil && !refusedByServer {
		lacked := fmt.Errorf("-field must rebuild the states before and after %s: %w", p.nameOf(r), noTypes)
		if !p.named {
			return lacked
		}
		p.lackedTypes = cmp.Or(p.lackedTypes, lacked) // Other machines may not need them.
	}
	if err != nil {
		err = fmt.Errorf("cannot tell whether %s changed the field: %w", p.nameOf(r), err)
	}
	if ctx.Err() != nil || errors.Is(err, engine.ErrUnavailable) {
		return cmp.Or(ctx.Err(), err)
	}
	r.changes, r.err, r.compared = changes, err, true
	return nil
}

func (p *fieldPrinter) nameOf(r *logRow) string {
	if p.named {
		return fmt.Sprintf("record %d of %s %q", r.Seq, r.Kind, r.ID)
	}
	return fmt.Sprintf("record %d", r.Seq)
}

func (p *fieldPrinter) fieldOf(ctx context.Context, kind string) *display.Field {
	if kind != p.kind && p.fields[p.kind] != nil { // A replay may occupy one of the server's connections.
		p.fields[p.kind].Release()
	}
	p.kind = kind
	if p.fields[kind] == nil {
		p.fields[kind] = p.d.texts.Field(ctx, kind, p.path.path)
		if p.d.live == nil {
			p.register(ctx, kind) // before the first state, so that all are migrated alike
		}
	}
	return p.fields[kind]
}

// register tries once to register a kind, and reports whether this call has registered it.
func (p *fieldPrinter) register(ctx context.Context, kind string) bool {
	if _, tried := p.noTypes[kind]; tried {
		return false
	}
	p.fields[kind].Release()
	_, p.noTypes[kind] = p.d.program.machines(ctx, p.d.DB, kind)
	return p.noTypes[kind] == nil
}
