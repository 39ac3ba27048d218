package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

func scrubCommand() *command {
	return &command{name: "scrub", args: "<file.db>", group: groupCheck, summary: "read a file from disk and list corrupt values", opens: true,
		text: `
Read all pages and values of a file from disk, bypassing the page cache where
the operating system allows it, and verify their checksums. Each corrupt value
is listed with its machine. A running server does this automatically once a day.`,
		run: func(ctx context.Context, c *call) error {
			return c.read(ctx, func(d *database) error { return runScrub(ctx, c, d) })
		}}
}

func runScrub(ctx context.Context, c *call, d *database) error {
	s, ok := contract.As[engine.File](d.engine)
	if d.live != nil {
		return fmt.Errorf("%w: a running server scrubs its file automatically once a day; run \"info\" to see the result", savepoint.ErrUnsupported)
	}
	if !ok {
		return fmt.Errorf("%w: the engine does not support scrubbing", savepoint.ErrUnsupported)
	}
	size, err := d.engine.Size(ctx)
	if err != nil {
		return err
	}
	var read term.Progress
	read.Total.Store(size.FileBytes - size.FileFree)
	stop := read.Show(c.stderr)
	defer stop()
	list := jsonList{c: c}
	rep, err := s.Scrub(ctx, engine.Pass{
		Rest: func(_ string, n int64) error { read.Done.Add(n); return nil },
		Found: func(damage *engine.Damage, _ []byte) {
			kind, id, _ := record.SplitMachineKey(damage.Machine)
			if c.json {
				f := display.JSON{}
				b := f.Text(append(f.Text([]byte(`{"kind":`), kind), `,"id":`...), id)
				b = f.Text(append(b, `,"part":`...), damage.Part)
				b = fmt.Appendf(b, `,"seq":%d,"problem":%s}`, damage.Seq, display.AppendString(nil, damage.Why.Error()))
				list.add(b)
				return
			}
			where := damage.Part
			if kind != "" {
				where = fmt.Sprintf("%s/%s: %s %d", kind, id, damage.Part, damage.Seq)
			}
			fmt.Fprintf(c.out, "%s: %v\n", term.Printable(where), damage.Why)
		},
	})
	stop()
	if err != nil {
		return err
	}
	if c.json {
		list.end()
	} else {
		printCheck(c, &rep, "read from disk")
	}
	return errors.Join(metaError(d), checkError(&rep))
}

// metaError returns an error if one of the file's two meta pages is corrupt.
func metaError(d *database) error {
	if r := d.OpenReport(); !r.MetaDamaged || r.MetaHealed {
		return nil
	}
	return problemsf("a meta page is corrupt; it will be repaired when the file is next opened for writing")
}

// printCheck prints what a check has found.
func printCheck(c *call, r *engine.CheckReport, how string) {
	fmt.Fprintf(c.out, "%s, %s %s in %v: %s corrupt\n", term.Count(r.Entries, "value"), term.Size(r.Bytes), how, term.Round(r.Time), term.Thousands(r.Damaged))
	for _, d := range r.Differs {
		fmt.Fprintf(c.out, "%s\n", d)
	}
}

// checkError returns an error if a check found problems.
func checkError(r *engine.CheckReport) error {
	switch {
	case len(r.Differs) > 0:
		return problemsf("the file's contents differ from what was written: keep the file and restore a backup, which lacks any later writes, or run \"salvage\"")
	case r.Damaged > 0:
		return problemsf("found %s: run \"scrub\" to list the affected machines, and \"recover\" to repair them", term.Count(r.Damaged, "corrupt value"))
	}
	return nil
}
