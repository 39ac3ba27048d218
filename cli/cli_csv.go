package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/csvfile"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// csvHelp ends the help of the commands that have csvFlags.
const csvHelp = `

In CSV, times are in UTC, a missing value is empty, and a list or struct is
JSON. An apostrophe precedes what a spreadsheet would run as a formula or round.
A row that cannot be read is reported on standard error, and the command fails.`

// csvFlags holds the flags -csv and -columns.
type csvFlags struct {
	on      bool
	columns []fieldpath.Path
	set     *flag.FlagSet
}

func (o *csvFlags) define(f *flag.FlagSet) {
	o.set = f
	f.BoolVar(&o.on, "csv", false, "print the result as CSV")
	f.Func("columns", "print the columns in this comma-separated `list`; implies -csv", o.addColumns)
}

func (o *csvFlags) addColumns(list string) error {
	for more := true; more; {
		p, rest, err := fieldpath.CutCondition(strings.TrimSpace(list))
		if err != nil {
			return err
		}
		list, more = strings.CutPrefix(strings.TrimSpace(rest), ",")
		if len(p) == 0 || (!more && list != "") {
			return errors.New("separate the columns with commas, as in kind,id,seq")
		}
		o.on, o.columns = true, append(o.columns, p)
	}
	return nil
}

func (o *csvFlags) check(c *call) error {
	if o.on && c.json {
		return usageErrorf("%s: choose either CSV or -json", c.command.name)
	}
	return nil
}

// given reports whether the command line has the named flag.
func (o *csvFlags) given(name string) (found bool) {
	o.set.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}

// A sheetSpec describes the columns that are available for rows of type R.
type sheetSpec[R any] struct {
	fixed    map[string]func(R) any
	defaults string // separated by spaces

	root    string // the first step of the paths in a row's document
	sources []display.Source
}

// A sheet prints rows as CSV. Each row has fixed columns, and a document: a state or an event.
type sheet[R any] struct {
	c       *call
	out     *csvfile.Writer
	columns []sheetColumn[R]
	values  []any
	rows    int

	// stored holds the oldest and newest versions of the documents that were not migrated, by kind.
	stored map[string][2]savepoint.Version
}

// A sheetColumn has either fixed or field.
type sheetColumn[R any] struct {
	name  string
	fixed func(R) any
	field *display.Column
}

// open checks the columns, and prints the header.
func (spec sheetSpec[R]) open(ctx context.Context, c *call, d *database, paths []fieldpath.Path) (*sheet[R], error) {
	if paths == nil {
		for name := range strings.FieldsSeq(spec.defaults) {
			paths = append(paths, fieldpath.Dotted(name))
		}
	}
	next, err := d.repairer().Repair(ctx, repair.Request{Op: repair.NextNotes})
	if err != nil {
		return nil, err
	}
	d.texts.Expect(next.Notes)
	for i, source := range spec.sources {
		if k := d.program.kindOf(ctx, d.DB, source.Kind); k != nil {
			spec.sources[i].Shape = k.shapeOf(source.Event)
		}
	}
	s := &sheet[R]{c: c, stored: map[string][2]savepoint.Version{}}
	for _, p := range paths {
		column := sheetColumn[R]{name: p.String(), fixed: spec.fixed[p.String()]}
		var err error
		if p[0].Name == spec.root {
			column.field, err = d.texts.Column(ctx, spec.root, p[1:], spec.sources...)
		} else if column.fixed == nil {
			err = fmt.Errorf("the columns are %s, and paths such as %s.Field", strings.Join(slices.Sorted(maps.Keys(spec.fixed)), ", "), spec.root)
		}
		if err != nil {
			return nil, usageErrorf("no column %s: %v", p, err)
		}
		s.columns, s.values = append(s.columns, column), append(s.values, column.name)
	}
	s.out = csvfile.NewWriter(c.out, s.values)
	return s, nil
}

// hasFields reports whether a column is taken from the rows' documents.
func (s *sheet[R]) hasFields() bool {
	return slices.ContainsFunc(s.columns, func(c sheetColumn[R]) bool { return c.field != nil })
}

// row prints a row. doc is the readable form of its document, or nil if it has none.
func (s *sheet[R]) row(r R, from display.Source, doc any) {
	for i, column := range s.columns {
		switch {
		case column.fixed != nil:
			s.values[i] = column.fixed(r)
		case doc != nil:
			s.values[i] = column.field.Value(from, doc)
		default:
			s.values[i] = nil
		}
	}
	s.out.Row(s.values)
	s.rows++
}

// noteStored notes the version of a document that is printed as it is stored.
func (s *sheet[R]) noteStored(kind string, v savepoint.Version) {
	span, seen := s.stored[kind]
	if !seen || v.Compare(span[0]) < 0 {
		span[0] = v
	}
	if v.Compare(span[1]) > 0 {
		span[1] = v
	}
	s.stored[kind] = span
}

// end returns an error for each column that only the rows could show to be mistyped.
func (s *sheet[R]) end() (err error) {
	if !s.hasFields() {
		return nil
	}
	for _, column := range s.columns {
		if column.field == nil {
			continue
		}
		if why := column.field.Err(); why != nil {
			err = errors.Join(err, fmt.Errorf("no row has the column %s: %w", column.name, why))
		} else if n := column.field.Outdated(); n > 0 {
			s.c.note("%s is empty in %s, and not all releases have stored that field", column.name, term.Count(n, "row"))
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(s.stored)) {
		if span := s.stored[kind]; span[0].Major != span[1].Major {
			s.c.note("the rows of kind %q are as the versions %s to %s have stored them, without migrations; the column \"version\" tells them apart", kind, span[0], span[1])
		}
	}
	return err
}
