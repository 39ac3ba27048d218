package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"time"

	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/report"
)

func expiryCommand() *command {
	const day, mostDays = 24 * time.Hour, int(math.MaxInt64 / (24 * time.Hour))
	var days int
	return &command{name: "expiry", args: "<file.db>", group: groupMaintain, summary: "show what PURGE_AFTER_DAYS would delete", opens: true, shards: directly,
		text: `
List the machines, archived segments and snapshots that PURGE_AFTER_DAYS would
delete. This is a dry run: it changes nothing, and works while the server runs.
Use -days to try a value before you set it.

Requires your kind's Go types; those of package document are built in.`,
		remedies: []remedy{{errNoTypes, "run this command from your own binary: pass cli.Kind or cli.KeepKind to cli.Main"}},
		flags: func(f *flag.FlagSet) {
			f.IntVar(&days, "days", 0, "try this `number` of days instead of the configured one")
		},
		run: func(ctx context.Context, c *call) error {
			if days < 0 || days > mostDays {
				return usageErrorf("-days must be between 1 and %d", mostDays)
			}
			return c.read(ctx, func(d *database) error {
				if err := c.prepareExpiry(ctx, d); err != nil {
					return err
				}
				rep, err := d.PreviewExpiry(ctx, time.Duration(days)*day)
				if err != nil {
					return err
				}
				c.printExpiry(rep.Machines, rep.Skipped)
				for _, kind := range rep.Skipped {
					rep.Failed = append(rep.Failed, fmt.Errorf("%w %q", errNoTypes, kind))
				}
				return errors.Join(rep.Failed...)
			})
		}}
}

// prepareExpiry gives d the server's archive, and registers the kinds whose types are known.
func (c *call) prepareExpiry(ctx context.Context, d *database) error {
	if err := c.connectOwnArchive(d); err != nil {
		return err
	}
	kinds, err := d.Kinds(ctx)
	for i := range kinds {
		if _, err := c.machines(ctx, d.DB, kinds[i].Name); err != nil && !errors.Is(err, errNoTypes) {
			return err
		}
	}
	return err
}

func (c *call) printExpiry(all []report.Expiring, skipped []string) {
	if c.json {
		c.printJSON(append([]report.Expiring{}, all...))
		return
	}
	purged := 0
	segments := 0
	snapshots := 0
	later := false
	for _, m := range all {
		what := term.Count(m.Snapshots, "snapshot")
		if m.Purged {
			what = "the machine"
			purged++
		}
		what += " and " + term.Count(m.Segments, "archived segment")
		if m.Later {
			what += " (later)"
		}
		segments += m.Segments
		snapshots += m.Snapshots
		later = later || m.Later
		fmt.Fprintf(c.out, "%s/%s: %s\n", term.Printable(m.Kind), term.Printable(m.ID), what)
	}
	fmt.Fprintf(c.out, "%s, %s and %s would be deleted\n", term.Count(purged, "machine"), term.Count(segments, "archived segment"), term.Count(snapshots, "snapshot"))
	if len(skipped) > 0 {
		fmt.Fprintf(c.out, "that does not count the machines of %s\n", term.Quoted(skipped))
	}
	if later {
		fmt.Fprintln(c.out, "later: once retention has measured that age, which it does only while a server\nruns with one of its limits")
	}
}
