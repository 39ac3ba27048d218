package cli

import (
	"context"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/liap-tui/savepoint/cli/internal/term"
)

func helpCommand() *command {
	return &command{name: "help", args: "[command...]", group: groupOther, summary: "show help for a command", plain: true,
		text: "List all commands, or show the description and flags of one command.",
		run: func(_ context.Context, c *call) error {
			if len(c.args) == 0 {
				c.printHelp(c.out)
				return nil
			}
			if len(c.args) == 1 && c.printCommands(c.args[0]) {
				return nil
			}
			v, rest, err := findCommand(c.args)
			if err == nil && len(rest) > 0 {
				err = usageErrorf("unknown command %q", strings.Join(c.args, " "))
			}
			if err != nil {
				return err
			}
			c.printCommand(c.out, v)
			return nil
		}}
}

// printHelp prints the list of all commands.
func (c *call) printHelp(w io.Writer) {
	fmt.Fprintf(w, "usage: %s <command> [flags] <file.db> [arguments]\n", c.name)
	if c.openShard != nil {
		fmt.Fprintf(w, "       %s <command> [flags] <url> -shard <name> [arguments]\n", c.name)
	}
	all := commands()
	for _, group := range groups {
		fmt.Fprintf(w, "\n%s:\n", group)
		for _, v := range all {
			if v.group == group {
				fmt.Fprintf(w, "  %-17s %s\n", v.name, v.summary)
			}
		}
	}
	fmt.Fprintf(w, `
Run "%s help <command>" for details. Flags may also follow the arguments.
Exit status: 0 success, 1 problems found, 2 usage error, 3 command failed.
`, c.name)
}

// printCommands prints the help for all two-word commands that start with first, and reports
// whether there are any.
func (c *call) printCommands(first string) (found bool) {
	for _, v := range commands() {
		if strings.HasPrefix(v.name, first+" ") {
			if found {
				fmt.Fprintln(c.out)
			}
			found = true
			c.printCommand(c.out, v)
		}
	}
	return found
}

// printCommand prints a command's usage, description and flags.
func (c *call) printCommand(w io.Writer, v *command) {
	fmt.Fprint(w, "usage: ", c.usage(v), "\n\n", strings.TrimSpace(v.text), "\n")
	if flags := c.flagTexts(v); flags != "" {
		fmt.Fprint(w, "\nflags:\n", flags)
	}
}

// usage returns the usage line of a command.
func (c *call) usage(v *command) string {
	u := c.called(v)
	if c.flagTexts(v) != "" {
		u += " [flags]"
	}
	return strings.TrimSpace(u + " " + v.args)
}

// flagWidth is the width of the column of flag names.
const flagWidth = 18

// flagTexts returns the help for a command's flags, with one or more lines for each.
func (c *call) flagTexts(v *command) string {
	var b strings.Builder
	c.flagSet(v).VisitAll(func(f *flag.Flag) {
		value, text := flag.UnquoteUsage(f)
		name := "-" + f.Name
		if value != "" {
			name += " " + value
		}
		if f.DefValue != "" && f.DefValue != "false" && f.DefValue != "0" && f.DefValue != "0s" {
			text += " (default " + f.DefValue + ")"
		}
		lines := term.Wrap(text, term.Width-flagWidth-3)
		if len(name) > flagWidth {
			fmt.Fprintf(&b, "  %s\n", name)
			name = ""
		}
		for _, line := range lines {
			fmt.Fprintf(&b, "  %-*s %s\n", flagWidth, name, line)
			name = ""
		}
	})
	return b.String()
}
