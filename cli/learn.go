package cli

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/invariant"
)

func learnCommand() *command {
	var path string
	var from savepoint.ListOptions
	return &command{name: "learn", args: "<file.db> [kind]", group: groupCheck, summary: "infer invariants from the histories of a kind", opens: true, shards: directly, asks: true,
		text: `
Infer invariants from the histories of a kind, print them, and write them to a
file that you can edit. "check -rules" finds the states that violate them.
Review the core rules, which come first: conserved totals, values that never
repeat, numbers that match, and fields that only one event changes.

Use several hundred machines. With too few, some rules hold only by chance, and
a warning tells you how many to use.

A kind with its own events requires your Go types or your running server; games
of the packages keep and document do not.`,
		flags: func(f *flag.FlagSet) {
			f.StringVar(&path, "rules", "rules.json", "write the rules to `file`")
			f.StringVar(&from.Prefix, "prefix", "", "use only machines whose ID starts with `prefix`")
		},
		run: func(ctx context.Context, c *call) error {
			if _, err := readRules(path); err == nil {
				if err := c.confirm(ctx, path+" will be overwritten, and any edits to it will be lost."); err != nil {
					return err
				}
			} else if !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%w; the existing file cannot be read as a rules file, so this command is not overwriting it: specify another file with -rules", err)
			}
			return c.read(ctx, func(d *database) error {
				kind, err := withStates(ctx, d, c.arg(1))
				if err != nil {
					return err
				}
				rules, err := invariant.Learn(ctx, d.DB, kind, from)
				if err != nil && from.Prefix != "" && d.engine.Limits().Unordered {
					return err // here ErrUnsupported refers to the prefix
				} else if err != nil {
					return lackOfTypes(err, kind)
				}
				defer c.noteArchived(ctx, d, kind, "used", undoHelp)
				return writeRules(c, path, rules)
			})
		}}
}

// withStates registers a kind so that its states can be rebuilt, and returns the kind's name. If
// kind is "", it uses the file's only kind. It is not an error if this binary lacks the kind's
// types, because a running server or the file may still provide every state.
func withStates(ctx context.Context, d *database, kind string) (string, error) {
	if kind == "" {
		kinds, err := d.Kinds(ctx)
		if err != nil {
			return "", err
		}
		var names []string
		for _, k := range kinds {
			kind, names = k.Name, append(names, k.Name)
		}
		if len(names) == 0 {
			return "", fmt.Errorf("%w: the file contains no machines", invariant.ErrTooFew)
		} else if len(names) > 1 {
			return "", usageErrorf("the file has several kinds: specify one of %s", term.Quoted(names))
		}
	}
	m, err := d.program.machines(ctx, d.DB, kind)
	if errors.Is(err, errNoTypes) {
		return kind, nil
	} else if err != nil {
		return "", err
	}
	return m.named(), nil
}

func lackOfTypes(err error, kind string) error {
	if errors.Is(err, savepoint.ErrUnsupported) {
		return fmt.Errorf("%w %q", errNoTypes, kind)
	}
	return err
}

func writeRules(c *call, path string, rules *invariant.Rules) error {
	if err := atomicfile.Write(path, func(w io.Writer) error {
		enc := json.NewEncoder(w)
		enc.SetIndent("", "\t")
		enc.SetEscapeHTML(false)
		return enc.Encode(rules)
	}); err != nil {
		return err
	}
	if c.json {
		c.printJSON(rules)
	} else {
		report := *rules
		report.Warning = "" // The warning is printed on standard error instead, where a long list cannot hide it.
		fmt.Fprintf(c.out, "%s\n\nwritten to %s\n", term.PrintableLines(report.String()), term.Printable(path))
	}
	if rules.Warning != "" {
		c.note("warning: %s", rules.Warning)
	}
	return nil
}

func readRules(path string) (*invariant.Rules, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 8<<20)) // more than Parse accepts
	if err != nil {
		return nil, err
	}
	rules, err := invariant.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return rules, nil
}

// nameViolations loads the rules file at path, and installs a hook so that a recovery reports which
// of those rules the recovered state violates. It returns the kind that the rules apply to. It does
// nothing if path is empty.
func nameViolations(c *call, path string) (kind string, err error) {
	if path == "" {
		return "", nil
	}
	rules, err := readRules(path)
	if err != nil {
		return "", err
	}
	w, err := invariant.NewWatcher(rules, nil)
	if err != nil {
		return "", err
	}
	c.hooks = []savepoint.Hooks{w.Hooks()}
	return rules.Kind, nil
}

func checkRules(ctx context.Context, c *call, path string) error {
	rules, err := readRules(path)
	if err != nil {
		return err
	}
	return c.read(ctx, func(d *database) (err error) {
		if rules.Kind, err = withStates(ctx, d, rules.Kind); err != nil {
			return err
		}
		defer c.noteArchived(ctx, d, rules.Kind, "checked", undoHelp)
		return printViolations(ctx, c, d, rules)
	})
}

// printViolations prints, for each rule, the first ten machines that violate it, or all of them
// with -json. If there are violations, it also prints rules.Warning, because they may be false
// alarms.
func printViolations(ctx context.Context, c *call, d *database, rules *invariant.Rules) (failed error) {
	const shown = 10
	list, byRule := jsonList{c: c}, map[string]int{}
	last := ""
	wrong := 0
	hidden := 0
	for v, err := range rules.Check(ctx, d.DB, savepoint.ListOptions{}) {
		if err != nil {
			if failed != nil {
				c.warn(failed.Error())
			}
			failed = lackOfTypes(err, rules.Kind)
			continue
		}
		if v.ID != last {
			last, wrong = v.ID, wrong+1
		}
		switch byRule[v.Rule]++; {
		case c.json:
			text, _ := json.Marshal(v) // cannot fail: only strings and a number
			list.add(text)
		case byRule[v.Rule] <= shown:
			fmt.Fprintln(c.out, term.Printable(fmt.Sprintf("%s/%s at %d: %s, but %s", v.Kind, v.ID, v.Seq, v.Rule, v.Found)))
		default:
			hidden++
		}
	}
	switch {
	case c.json:
		list.end()
	case hidden > 0:
		fmt.Fprintf(c.out, "and %s more violations of the same rules; use -json to list all\n", term.Thousands(hidden))
	case wrong == 0 && failed == nil:
		fmt.Fprintf(c.out, "all states of %s satisfy %s\n", term.Printable(rules.Kind), term.Count(len(rules.Rules), "rule"))
	}
	if wrong > 0 && rules.Warning != "" {
		c.note("these may be false alarms: %s", rules.Warning)
	}
	if wrong > 0 {
		return errors.Join(problemsf("rules are violated in %s", term.Count(wrong, "machine")), failed)
	}
	return failed
}
