package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/salvage"
)

func salvageVerb() *verb {
	return &verb{name: "salvage", args: "<damaged.db> <new.db>", group: mends, about: "make a new file of what is whole in a damaged one", opens: true,
		text: `
Make a new database from one that cannot be opened any more, with everything
that is whole in it. It is the last resort, without a backup that is new enough.
The damaged file is not changed. The directory of the new one needs space for
three times its size. Each machine of which something is lost is printed.

Move the new file to the path of the damaged one before you open it. Its backups
then continue, and the earlier ones stay restorable.`,
		run: func(ctx context.Context, c *call) error {
			o, err := c.settings()
			if err != nil {
				return err
			}
			var done progress
			stop := done.show(c)
			r, err := salvage.File(ctx, c.args[0], c.args[1], &salvage.Options{Logger: o.Logger, Encryption: o.Encryption, KeyStore: o.KeyStore, Progress: done.set})
			stop()
			if err != nil {
				return err
			}
			if c.json {
				c.printJSON(r)
			} else {
				printSalvage(c, r)
			}
			if r.Lost > 0 || r.DamagedMachines > 0 || r.Nameless > 0 {
				return foundf("something is lost")
			}
			return nil
		}}
}

// lossUnknown reports whether there is a sign of losses that the salvage could not count.
func lossUnknown(r *engine.SalvageReport) bool {
	return !r.Tree || !r.Closed || r.Nameless > 0 || r.DamagedMachines > int64(len(r.Damaged)) ||
		slices.ContainsFunc(r.Damaged, func(m engine.SalvagedMachine) bool { return m.Head })
}

func printSalvage(c *call, r *engine.SalvageReport) {
	fmt.Fprintf(c.out, "%s has %s, %s and %s, from %s in %v\n", printable(c.args[1]), count(r.Machines, "machine"), count(r.Records, "record"), count(r.Snapshots, "snapshot"),
		size(r.Bytes), r.Took.Round(time.Millisecond))
	if !r.Tree {
		fmt.Fprintln(c.out, "the newest transaction was not found: the newest writes may be lost without a\ntrace, and a machine that was purged shortly before may be back")
	} else if !r.Closed {
		fmt.Fprintln(c.out, "the file had not been closed: if its journal is damaged, the newest writes are\nlost without a trace")
	}
	if r.Unreadable > 0 {
		fmt.Fprintf(c.out, "the disk did not return %s\n", count(r.Unreadable, "byte"))
	}
	fmt.Fprintf(c.out, "%s known to be lost, and %s known not to be whole\n", count(r.Lost, "record"), count(r.DamagedMachines, "machine"))
	if lossUnknown(r) {
		fmt.Fprintln(c.out, "the full loss is unknown, and may be larger than these counts")
	}
	if r.Nameless > 0 {
		fmt.Fprintf(c.out, "at least %s left out, because the name or the head is lost\n", count(r.Nameless, "machine"))
	}
	if r.Encrypted > 0 {
		fmt.Fprintf(c.out, "%s carried over unread: salvage again with -keys and -key-store if you have\nthe keys, and more may be found\n", count(r.Encrypted, "machine"))
	}
	for _, m := range r.Damaged {
		fmt.Fprintf(c.out, "%s/%s, at record %d:", printable(m.Kind), printable(m.ID), m.Seq)
		for _, l := range m.Lost {
			fmt.Fprintf(c.out, " records %d to %d are lost", l.From, l.To)
			if l.At > 0 {
				fmt.Fprintf(c.out, " (damaged at byte %d)", l.At)
			}
			fmt.Fprint(c.out, ";")
		}
		if m.Head {
			fmt.Fprint(c.out, " its head was made again;")
		}
		if len(m.Lost) == 1 && m.Lost[0].From == 1 && m.Lost[0].To == m.Seq && !m.Newest {
			fmt.Fprintln(c.out, " nothing of it is left")
		} else if m.Newest {
			fmt.Fprintln(c.out, " the newest state is there")
		} else {
			fmt.Fprintf(c.out, " \"%s recover -partial\" brings it back\n", c.name)
		}
	}
}
