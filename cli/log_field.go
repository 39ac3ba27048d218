package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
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

// A fieldPrinter prints the records of one machine that changed a field.
type fieldPrinter struct {
	*historyPrinter
	field   *display.Field
	noTypes error // why the kind could not be registered
	noState error // of the first record that printUncompared has printed
}

// printField prints the records that changed the value at path. If most is not 0, it stops after
// that many.
func (p *historyPrinter) printField(ctx context.Context, records iter.Seq2[savepoint.AnyRecord, error], path *pathFlag, most int) error {
	f := fieldPrinter{historyPrinter: p, field: p.history.Field(path.path)}
	err := f.printMatches(ctx, records, most)
	if missing := f.field.Missing(); err == nil && missing != "" && p.lost == 0 {
		err = fmt.Errorf("no state in the selected records has the field %s: %s", path, missing)
	}
	if err != nil && p.printed+p.lost == 0 { // An empty list would suggest that nothing changed.
		return err
	}
	err = errors.Join(err, p.end())
	if f.noState != nil {
		p.c.note("%s", term.Printable(f.noState.Error()))
	}
	if inner := f.field.Unfollowed(); inner != "" {
		p.c.note("changes behind %s are not shown, because it is a pointer or a shared map whose content is stored outside %s: to see them, pass that path to -field, and do the same for any other such pointer", inner, path)
	}
	return err
}

func (p *fieldPrinter) printMatches(ctx context.Context, records iter.Seq2[savepoint.AnyRecord, error], most int) error {
	for rows := range p.batches(records) {
		for i := range slices.Backward(rows) {
			if err := p.compare(ctx, &rows[i]); err != nil {
				return err
			}
		}
		for _, r := range rows {
			switch {
			case r.err != nil && r.Seq == 0:
				return r.err
			case errors.Is(r.err, savepoint.ErrNoPoint) && !p.c.json:
				p.printUncompared(&r.AnyRecord, r.err)
			case r.err != nil:
				p.problem(&r.AnyRecord, r.err)
			case len(r.changes) > 0:
				p.print(&r.AnyRecord, nil, r.changes...)
				p.printed++
				if p.printed == most {
					return nil
				}
			}
		}
	}
	return nil
}

// printUncompared prints a readable record whose states are not available. A row would truncate the
// reason, so the first one is kept for the end.
func (p *fieldPrinter) printUncompared(r *savepoint.AnyRecord, err error) {
	p.print(r, nil)
	p.problem(r, fmt.Errorf("cannot tell whether record %d changed the field", r.Seq))
	p.noState = cmp.Or(p.noState, err)
}

// batches yields records one by one or, if they come latest first, in growing batches.
func (p *fieldPrinter) batches(records iter.Seq2[savepoint.AnyRecord, error]) iter.Seq[[]logRow] {
	return func(yield func([]logRow) bool) {
		var rows []logRow
		done := 0
		for r, err := range records {
			rows = append(rows, logRow{AnyRecord: r, err: err})
			if p.newest && len(rows) < done+firstBatch {
				continue
			}
			if !yield(rows) {
				return
			}
			done, rows = done+len(rows), rows[:0]
		}
		yield(rows)
	}
}

// compare sets r.changes or r.err. It returns an error if other records would fail as well.
func (p *fieldPrinter) compare(ctx context.Context, r *logRow) (err error) {
	if r.err != nil {
		return nil
	}
	if p.d.live == nil {
		p.register(ctx, r.Kind) // before the first state, so that all are migrated alike
	}
	needsTypes := func() bool { return errors.Is(err, display.ErrNeedsTypes) || errors.Is(err, savepoint.ErrNoPoint) }
	r.changes, err = p.field.Changes(ctx, &r.AnyRecord)
	if needsTypes() && p.register(ctx, r.Kind) { // The server does not have the kind.
		r.changes, err = p.field.Changes(ctx, &r.AnyRecord)
	}
	refusedByServer := p.d.live != nil && errors.Is(err, savepoint.ErrNoPoint) // as after a changed rule
	if needsTypes() && p.noTypes != nil && !refusedByServer {
		return fmt.Errorf("-field must rebuild the states before and after record %d: %w", r.Seq, p.noTypes)
	}
	if err != nil {
		r.err = fmt.Errorf("cannot tell whether record %d changed the field: %w", r.Seq, err)
	}
	if errors.Is(err, engine.ErrUnavailable) {
		return cmp.Or(ctx.Err(), r.err)
	}
	return ctx.Err()
}

// register tries once to register a kind, and reports whether this call has registered it.
func (p *fieldPrinter) register(ctx context.Context, kind string) bool {
	if p.registered[kind] {
		return false
	}
	p.registered[kind] = true
	p.history.Release()
	_, p.noTypes = p.d.program.machines(ctx, p.d.DB, kind)
	return p.noTypes == nil
}
