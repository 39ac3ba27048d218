package cli

import (
	"context"
	"flag"
	"fmt"
	"strconv"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/display"
)

func showCommand() *command {
	var at, from pointFlag
	return &command{name: "show", args: "<file.db> <machine>", group: groupInspect, summary: "show a machine's state, now or at any point in time", opens: true, shards: directly,
		text: `
Show the latest state of a machine, or its state right after a record or at a
given time. Specify the machine by its ID, or as kind/id.

Rebuilding a state requires your kind's Go types, except for games of package
keep. Without them, the command shows the latest stored state up to the
requested point, followed by the events after it. If there are such events, the
exit status is 3, because the state is older than requested.

In a game of package keep, $keep holds the phase, labels and deadline. A shared
value appears once with an $id, and elsewhere as a $ref to it.

Values that encode themselves are stored as bytes. Common ones, such as UUIDs,
decimals, big numbers and addresses, are shown as text, even with -json. Others
may need your types, and are otherwise shown in base64. Bytes that hold a JSON
object, array or string are shown as text too, and control characters as \uXXXX.
For data that a program must decode, use "export".`,
		flags: func(f *flag.FlagSet) {
			f.Var(&at, "at", "show the state at this `point` in time: "+pointHelp)
			f.Var(&from, "diff", "show what has changed since this `point` in time")
		},
		run: func(ctx context.Context, c *call) error {
			return c.read(ctx, func(d *database) error {
				head, err := d.find(ctx, c.args[1])
				if err != nil {
					return err
				}
				var s, before *shown
				var reasons []string
				err = bridge.Of(d.DB).ReadConsistently(ctx, head.Kind, head.ID, func() (err error) {
					if s, err = d.stateAt(ctx, head, &at); err != nil || from.text == "" {
						return err
					}
					if before, err = d.stateAt(ctx, head, &from); err == nil && !c.json {
						reasons = reasonsBetween(ctx, d, before, s)
					}
					return err
				})
				if err != nil {
					return err
				}
				if before == nil {
					return printState(c, s)
				}
				return printDifferences(ctx, c, d, before, s, reasons)
			})
		}}
}

// notExact returns an error if the state is older than the requested point in time.
func (s *shown) notExact() error {
	if s.lost != nil {
		return fmt.Errorf("can show the state only as of record %d: %w", s.Seq, s.lost)
	}
	if len(s.after) == 0 {
		return nil
	}
	return fmt.Errorf("%w %q: can show the state only as of record %d, not record %d", errNoTypes, s.Kind, s.Seq, s.last())
}

// printState prints a state, followed by any events that could not be applied to it.
func printState(c *call, s *shown) error {
	if c.json {
		printStateJSON(c, s)
		return s.notExact()
	}
	c.out.WriteString(c.Paint(term.Bold, term.Printable(s.title())) + "\n")
	switch {
	case s.Deleted:
		c.out.WriteString("deleted\n")
	default:
		c.out.Write(append(c.PaintKeys(term.Pretty(nil, s.state.Text, 0, 0)), '\n'))
	}
	if len(s.after) == 0 {
		return s.notExact()
	}
	fmt.Fprintf(c.out, "\n%s after this state:\n", term.Count(len(s.after), "event"))
	p := newRecordPrinter(c, false, false)
	p.table.Fold = true
	for i := range s.after {
		p.print(&s.after[i], nil)
	}
	if err := p.end(); err != nil {
		return err
	}
	return s.notExact()
}

func (s *shown) title() string {
	title := fmt.Sprintf("%s/%s after record %d", s.Kind, s.ID, s.Seq)
	if s.Phase != "" {
		title += ", " + s.Phase
	}
	if s.Seq > 0 {
		title += ", " + exactly(s.Updated)
	}
	return title
}

func printStateJSON(c *call, s *shown) {
	head := s.Head
	head.Behind = 0 // the events show this
	b := display.AppendHead(nil, &head, nil)
	b = display.JSON{}.Append(append(b[:len(b)-1], `,"state":`...), s.state.Text)
	if len(s.after) > 0 {
		b = append(b, `,"events":[`...)
		for i := range s.after {
			b = display.JSON{}.Record(display.JSON{}.Comma(b, i), &s.after[i])
		}
		b = append(b, ']')
	}
	c.out.Write(append(b, "}\n"...))
}

// maxDifferences is the maximum number of differences printed.
const maxDifferences = 1000

// printDifferences prints the differences between states a and b, and then the reasons.
func printDifferences(ctx context.Context, c *call, d *database, a, b *shown, reasons []string) error {
	for _, s := range []*shown{a, b} {
		if err := s.notExact(); err != nil {
			return err
		}
	}
	if c.json {
		dst := append([]byte(`{"from":`), strconv.FormatUint(a.Seq, 10)...)
		dst = append(append(dst, `,"to":`...), strconv.FormatUint(b.Seq, 10)...)
		dst = append(dst, `,"differences":[`...)
		for i, line := range display.Diff(a.state, b.state, maxDifferences) {
			dst = display.AppendString(display.JSON{}.Comma(dst, i), line)
		}
		c.out.Write(append(dst, "]}\n"...))
		return nil
	}
	lines := d.texts.Changes(ctx, b.Kind, a.state, b.state)
	fmt.Fprintf(c.out, "%s/%s from record %d to record %d: %s\n", term.Printable(a.Kind), term.Printable(a.ID), a.Seq, b.Seq, term.Count(len(lines), "difference"))
	shown := display.Abridge(lines, maxDifferences)
	for _, change := range shown {
		fmt.Fprintf(c.out, "  %s\n", term.Printable(change.Line))
	}
	if len(lines) > len(shown) {
		fmt.Fprintf(c.out, "  and %s more\n", term.Thousands(len(lines)-len(shown)))
	}
	for _, line := range reasons {
		fmt.Fprintln(c.out, term.Printable(line))
	}
	if a.Seq != b.Seq {
		c.noteArchivedOf(ctx, d, b.Head, min(a.Seq, b.Seq), "searched for reasons")
	}
	return nil
}

// maxReasons is the maximum number of reasons printed after the differences.
const maxReasons = 10

// reasonsBetween describes the records between two states that have a reason or start a new game.
func reasonsBetween(ctx context.Context, d *database, a, b *shown) (lines []string) {
	if a.Seq == b.Seq {
		return nil
	}
	between := savepoint.EventRange{After: min(a.Seq, b.Seq), To: max(a.Seq, b.Seq), InFile: true}
	for r, err := range d.Events(ctx, b.Kind, b.ID, between) {
		if err != nil || (r.Because == "" && !display.IsNewGame(&r.Meta)) { // Both states are exact anyway.
			continue
		}
		if len(lines) == maxReasons {
			return append(lines, fmt.Sprintf("for more reasons, use log -after %d -to %d", r.Seq-1, between.To))
		}
		line := fmt.Sprintf("record %d %s", r.Seq, display.EventName(&r.Meta))
		if r.Actor != "" {
			line += " by " + r.Actor
		}
		if r.Because != "" {
			line += ": " + strconv.Quote(r.Because)
		}
		lines = append(lines, line)
	}
	return lines
}
