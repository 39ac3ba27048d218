package cli

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/liap-tui/savepoint/internal/text/settings"
)

// errHelp means that the user asked for help with -h or -help.
var errHelp = errors.New("help")

// flagSet returns the flags of a command.
func (c *call) flagSet(v *command) *flag.FlagSet {
	f := flag.NewFlagSet(v.name, flag.ContinueOnError)
	f.SetOutput(io.Discard) // end prints the error, once
	if v.flags != nil {
		v.flags(f)
	}
	if !v.plain {
		f.BoolVar(&c.json, "json", false, "print the result as JSON")
	}
	if v.asks {
		f.BoolVar(&c.yes, "yes", false, "do not ask for confirmation")
	}
	if v.opens {
		f.StringVar(&c.config, "config", "", "read the application's settings from `file`")
		f.StringVar(&c.keys, "keys", "", "read the encryption keys from `file`")
		f.StringVar(&c.keyStore, "key-store", "", "`directory` or URL of the key store for erasable machines")
	}
	if v.shards != fileOnly && c.openShard != nil {
		f.StringVar(&c.shard.name, "shard", "", "`name` of the shard, if a URL replaces the file")
	}
	return f
}

// parse separates flags from arguments. Flags may appear before, between or after the arguments,
// but not after "--".
func (c *call) parse(args []string) error {
	f, about := c.flagSet(c.command), ""
	if c.command.name != "" {
		about = c.command.name + ": "
	}
	for {
		err := f.Parse(args)
		if errors.Is(err, flag.ErrHelp) {
			return errHelp
		}
		if name, unknown := strings.CutPrefix(fmt.Sprint(err), "flag provided but not defined: -"); unknown {
			if name == "shard" && c.command.opens {
				return c.errNoShards()
			}
			return usageErrorf("%sunknown flag -%s%s", about, name, nearFlag(f, name))
		}
		if err != nil {
			return usageErrorf("%s%v", about, err)
		}
		rest := f.Args()
		if read := len(args) - len(rest); read > 0 && args[read-1] == "--" {
			c.args = append(c.args, rest...)
			break
		}
		if len(rest) == 0 {
			break
		}
		c.args, args = append(c.args, rest[0]), rest[1:]
	}
	if err := notNegative(f, about); err != nil {
		return err
	}
	least, most := c.command.arity()
	if n := len(c.args); n < least || (most >= 0 && n > most) {
		problem := "too many arguments"
		if n < least {
			problem = "missing argument"
		}
		return usageErrorf("%s%s; usage: %s", about, problem, strings.TrimSpace(c.called(c.command)+" "+c.command.args))
	}
	if err := c.findShard(); err != nil {
		return err
	}
	if err := c.rejectURLs(f, about); err != nil {
		return err
	}
	return reportTimes(c, f, about)
}

// notNegative returns an error if an int flag is negative.
func notNegative(f *flag.FlagSet, about string) (err error) {
	f.Visit(func(one *flag.Flag) {
		if n, ok := one.Value.(flag.Getter); ok {
			if n, ok := n.Get().(int); ok && n < 0 {
				err = usageErrorf("%s-%s must be 0 or more, not %d", about, one.Name, n)
			}
		}
	})
	return err
}

// nearFlag returns a suggestion for a misspelled flag, or "" if no flag is similar.
func nearFlag(f *flag.FlagSet, wrong string) string {
	var names []string
	f.VisitAll(func(one *flag.Flag) { names = append(names, one.Name) })
	if near := settings.Nearest(wrong, names); near != "" {
		return "; did you mean -" + near + "?"
	}
	return ""
}
