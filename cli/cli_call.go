package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

// A call is one invocation of a command.
type call struct {
	*program
	command *command
	args    []string // the arguments, without flags
	shard   shard

	stdin        io.Reader
	out          *bufio.Writer // to stdout
	stderr       io.Writer
	term.Painter                   // for stdout
	terminal     bool              // stdout is a terminal
	warned       sync.Map          // the set of warnings already printed
	hooks        []savepoint.Hooks // set by the command; they replace the application's hooks

	// Flags that several commands share.
	json     bool
	yes      bool
	config   string
	keys     string
	keyStore string

	repairer repair.Repairer // makes the repair, once it is confirmed
	remedies []remedy        // those that the command declares, and those that it adds while it runs

	noKeys bool // ignore the encryption keys in all settings, because their file does not exist yet
}

func newCall(p *program, stdin io.Reader, stdout, stderr io.Writer) *call {
	stdout, stderr = term.Serialize(stdout, stderr)
	return &call{program: p, stdin: stdin, out: bufio.NewWriterSize(term.NewEscaper(stdout), 64<<10), stderr: stderr, Painter: term.PainterFor(stdout), terminal: term.IsTerminal(stdout)}
}

// note prints a message to stderr. It flushes stdout first, so that the two stay in order.
func (c *call) note(format string, args ...any) {
	c.out.Flush() // a write error is sticky and reported later
	fmt.Fprintf(c.stderr, "%s: %s\n", c.name, c.folded(term.Printable(withoutSecrets(fmt.Sprintf(format, args...)))))
}

// folded wraps a message so that it fits on a terminal after the binary's name. If stderr is not a
// terminal, the message stays on one line.
func (c *call) folded(text string) string {
	if !term.IsTerminal(c.stderr) {
		return text
	}
	return strings.Join(term.Wrap(text, term.Width-len(c.name)-3), "\n  ")
}

// run runs the command that the arguments name.
func (c *call) run(ctx context.Context, args []string) error {
	if c.only != nil {
		return c.runCommand(ctx, c.only(), args)
	}
	if len(args) == 0 {
		c.printHelp(c.stderr)
		return usageErrorf("missing command")
	}
	if args[0] == "-h" || args[0] == "-help" || args[0] == "--help" {
		c.printHelp(c.out)
		return nil
	}
	if args[0] == "-version" || args[0] == "--version" {
		args = append([]string{"version"}, args[1:]...) // args belongs to the caller
	}
	v, rest, err := findCommand(args)
	if err != nil {
		return err
	}
	return c.runCommand(ctx, v, rest)
}

func (c *call) runCommand(ctx context.Context, v *command, args []string) error {
	c.command, c.remedies = v, v.remedies
	if err := c.parse(args); err != nil {
		if errors.Is(err, errHelp) {
			c.printCommand(c.out, v)
			return nil
		}
		return err
	}
	return v.run(ctx, c)
}

// called returns the binary's name followed by the command's name.
func (c *call) called(v *command) string { return strings.TrimSpace(c.name + " " + v.name) }

// arg returns argument i, or "" if it was omitted.
func (c *call) arg(i int) string {
	if i < len(c.args) {
		return c.args[i]
	}
	return ""
}

// table returns a table that prints to stdout. align has an l or an r for each column.
func (c *call) table(align string) term.Table {
	return term.Table{Out: c.out, Painter: c.Painter, Align: align}
}

// printJSON prints a value as one JSON object.
func (c *call) printJSON(v any) {
	e := json.NewEncoder(c.out)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(v); err != nil {
		fmt.Fprintf(c.stderr, "%s: %v\n", c.name, err) // for example, a float that JSON cannot represent
	}
}

// confirm prints what a command is about to do and asks for confirmation, unless -yes was given.
// Without -yes, it fails if stdin is not a terminal.
func (c *call) confirm(ctx context.Context, what string) error {
	for line := range strings.Lines(term.PrintableLines(strings.TrimSpace(what))) {
		fmt.Fprintln(c.stderr, c.folded(strings.TrimRight(line, "\n")))
	}
	if c.yes || !c.command.asks {
		return nil
	}
	if !term.IsTerminal(c.stdin) {
		return usageErrorf("nothing was changed: pass -yes to confirm")
	}
	fmt.Fprint(c.stderr, "Continue? [y/N] ")
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(c.stdin).ReadString('\n') // no answer means no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(c.stderr)
		return context.Cause(ctx)
	case text := <-answer:
		if text != "y" && text != "yes" {
			return errors.New("nothing was changed")
		}
	}
	return nil
}
