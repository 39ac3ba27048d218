package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/contract"
)

func checkVerb() *verb {
	var rules string
	return &verb{name: "check", args: "<file.db>", group: checks, about: "whether a file holds what was written to it", opens: true,
		text: `
Compare everything that a file holds with the sums that every write keeps: so
pages are found that are lost, older than the newest, or in another's place.
Then look for the keys of its erasable machines, and for its archived records.

It also judges a copy that cp, rsync or tar have made while the original was
written: whether it is right, and which moment it shows. "adopt" makes a
database of such a copy. Nothing is changed.

With -rules it compares every state with the rules of "learn" instead, and
prints where a machine first breaks each.`,
		flags: func(f *flag.FlagSet) {
			f.StringVar(&rules, "rules", "", "the `file` of rules that \"learn\" has written")
		},
		run: func(ctx context.Context, c *call) error {
			if rules != "" {
				return checkRules(ctx, c, rules)
			}
			var refused error
			err := c.read(ctx, func(d *database) error {
				rep, err := runCheck(ctx, c, d)
				if err == nil && len(rep.Differs) > 0 {
					refused = judgeCheck(&rep)
					return nil
				}
				if err != nil {
					return err
				}
				x, unread := checkExternal(ctx, c, d)
				if c.json {
					c.printJSON(struct {
						Right    bool               `json:"right"`
						Report   engine.CheckReport `json:"report"`
						External external           `json:"external"`
					}{rep.OK() && len(x.Missing) == 0, rep, x})
				} else {
					printCheck(c, &rep, "compared with what was written")
				}
				x.print(c)
				return errors.Join(judgeMeta(d), judgeCheck(&rep), x.verdict(), unread)
			})
			if refused != nil || errors.Is(err, savepoint.ErrCorrupt) {
				return checkCopy(c, errors.Join(refused, err))
			}
			return err
		}}
}

// checkExternal looks for the keys and archived records that an open database needs.
func checkExternal(ctx context.Context, c *call, d *database) (x external, _ error) {
	o, err := c.settings()
	if err != nil {
		return x, err
	}
	a, err := archiveOf(o, c.args[0])
	if err != nil {
		return x, err
	}
	k, err := newExternalCheck(o, a)
	if err != nil {
		return x, err
	}
	found, err := k.all(ctx, c, d.store)
	if err == nil && d.live != nil {
		found, err = k.confirm(ctx, d.store, found)
	}
	x.add(found)
	if d.live != nil && o.KeyStore != nil {
		x.Unchecked = append(x.Unchecked, `keys that the running server holds in memory were not checked: "backups validate" checks them`)
	}
	return x, err
}

func runCheck(ctx context.Context, c *call, d *database) (engine.CheckReport, error) {
	checker, ok := contract.As[engine.Checker](d.store)
	if !ok {
		return engine.CheckReport{}, fmt.Errorf("%w: the store has no sums", savepoint.ErrUnsupported)
	}
	var read progress
	if size, err := d.store.Size(ctx); err == nil {
		read.total.Store(size.FileBytes - size.FileFree)
	}
	defer read.show(c)()
	return checker.Check(engine.WithRead(ctx, func(n int64) { read.done.Add(n) }))
}

// checkCopy examines a file that was rejected as a database. It may be a valid copy that was made
// while the original was being written.
func checkCopy(c *call, refused error) error {
	o, err := c.settings()
	if err != nil {
		return err
	}
	e, err := bolt.Open(c.args[0], &bolt.Options{ReadOnly: true, AdoptCopy: true, Keys: o.Encryption, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		if c.json {
			c.printJSON(map[string]any{"right": false, "problem": refused.Error()})
		}
		return foundf("%w", refused)
	}
	copied := *e.OpenReport().Copy
	if err := e.Close(); err != nil {
		return err
	}
	if c.json {
		c.printJSON(map[string]any{"right": copied.Complete, "copy": copied, "problem": refused.Error()})
	} else {
		fmt.Fprintf(c.out, "As a database it is refused: %s\n", printable(refused.Error()))
		fmt.Fprintf(c.out, "As a copy that was made while its original was written it is right: it shows\nposition %s, %s, with %s.\n",
			thousands(copied.Pos), exactly(copied.Time), count(copied.Machines, "machine"))
		fmt.Fprintf(c.out, "\"%s adopt\" makes a database of it. If it is no copy, its disk has lost writes:\nrestore a backup.\n", c.name)
	}
	if !copied.Complete {
		return foundf("the copy may lack what was written in the seconds before it was made: make another one")
	}
	return nil
}
