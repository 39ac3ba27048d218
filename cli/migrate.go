package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/record"
)

func migrateCommand() *command {
	var o savepoint.MigrateOptions
	kind := ""
	return &command{name: "migrate", args: "<file.db>", group: groupModify, summary: "migrate machines to the current version of their kind", opens: true, asks: true,
		text: `
Migrate the machines of all kinds, or of one kind, to the version in this
binary, using its migrations. The state before the migration is kept.

Use -dry-run before a deployment to see what would change. It migrates copies of
the states and writes nothing.`,
		flags: func(f *flag.FlagSet) {
			f.StringVar(&kind, "kind", "", "migrate only machines of this `kind`")
			f.BoolVar(&o.DryRun, "dry-run", false, "show what would change, without writing anything")
			f.StringVar(&o.Reason, "because", "", "store this `reason` with the records")
		},
		run: func(ctx context.Context, c *call) error {
			o.Actor = record.ActorAdmin
			reports, without := []*savepoint.MigrateReport{}, []string{}
			migrate := func(db *savepoint.DB) error {
				kinds, err := db.Kinds(ctx)
				if err != nil {
					return err
				}
				for _, k := range kinds {
					if kind != "" && k.Name != kind {
						continue
					}
					m, err := c.machines(ctx, db, k.Name)
					if errors.Is(err, errNoTypes) && kind == "" {
						without = append(without, k.Name)
						continue
					}
					if err != nil {
						return err
					}
					migrated := progress{noun: "machine"}
					o.Progress = migrated.machines
					stop := migrated.show(c)
					rep, err := m.Migrate(ctx, o)
					stop()
					if err != nil {
						return err
					}
					reports = append(reports, rep)
				}
				return nil
			}
			var err error
			if o.DryRun {
				err = c.read(ctx, func(d *database) error { return migrate(d.DB) })
			} else if err = c.writable(ctx); err != nil {
				return err
			} else if err = c.confirm(ctx, "Machines of older versions will be migrated, and each will get a record with its new state. Older releases of the application will no longer be able to read them."); err == nil {
				err = c.write(migrate)
			}
			if err != nil {
				return err
			}
			if err := printMigrations(c, reports); err != nil || len(without) == 0 {
				return err
			}
			return fmt.Errorf("%w %s", errNoTypes, quoted(without))
		}}
}

func printMigrations(c *call, reports []*savepoint.MigrateReport) error {
	failed := 0
	for _, r := range reports {
		failed += len(r.Failed)
		if c.json {
			continue
		}
		outcome := "migrated"
		if r.DryRun {
			outcome = "can be migrated"
		}
		fmt.Fprintf(c.out, "%s: %s not at version %s, %s %s\n", printable(r.Kind), count(r.Machines, "machine"), r.To, thousands(r.Migrated), outcome)
		for _, change := range r.Changes {
			fmt.Fprintf(c.out, "  %s from %s, after record %d\n", printable(change.ID), change.From, change.Seq)
			for _, d := range change.Differences {
				fmt.Fprintf(c.out, "    %s\n", printable(d))
			}
		}
		for _, err := range r.Failed {
			fmt.Fprintf(c.out, "  %s\n", printable(err.Error()))
		}
	}
	if c.json {
		c.printJSON(migrationsJSON(reports))
	}
	if failed > 0 {
		return problemsf("%s cannot be migrated", count(failed, "machine"))
	}
	return nil
}

// migrationsJSON converts reports to their JSON form, with errors as strings.
func migrationsJSON(reports []*savepoint.MigrateReport) any {
	type migration struct {
		Kind     string                    `json:"kind"`
		To       string                    `json:"to"`
		DryRun   bool                      `json:"dry_run"`
		Machines int                       `json:"machines"`
		Migrated int                       `json:"migrated"`
		Failed   []string                  `json:"failed"`
		Changes  []savepoint.MachineChange `json:"changes"`
	}
	all := []migration{}
	for _, r := range reports {
		m := migration{Kind: r.Kind, To: r.To.String(), DryRun: r.DryRun, Machines: r.Machines, Migrated: r.Migrated, Changes: r.Changes, Failed: []string{}}
		for _, err := range r.Failed {
			m.Failed = append(m.Failed, err.Error())
		}
		all = append(all, m)
	}
	return all
}
