package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"syscall"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/text/settings"
)

// A call is one invocation of a command.
type call struct {
	*program
	command *command
	args    []string // the arguments, without flags

	stdin    io.Reader
	out      *bufio.Writer // to stdout
	stderr   io.Writer
	painter                    // for stdout
	terminal bool              // stdout is a terminal
	warned   sync.Map          // the set of warnings already printed
	hooks    []savepoint.Hooks // set by the command; they replace the application's hooks

	// Flags that several commands share.
	json     bool
	yes      bool
	config   string
	keys     string
	keyStore string

	noKeys bool // ignore the encryption keys in all settings, because their file does not exist yet
}

func newCall(p *program, stdin io.Reader, stdout, stderr io.Writer) *call {
	return &call{program: p, stdin: stdin, out: bufio.NewWriterSize(&escaper{w: stdout}, 64<<10), stderr: stderr, painter: painterFor(stdout), terminal: isTerminal(stdout)}
}

// isTerminal reports whether a stream is a character device other than /dev/null.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull)
	return err != nil || !os.SameFile(info, null)
}

// note prints a message to stderr. It flushes stdout first, so that the two stay in order.
func (c *call) note(format string, args ...any) {
	c.out.Flush() // a write error is sticky and reported later
	fmt.Fprintf(c.stderr, "%s: %s\n", c.name, c.folded(printable(withoutSecrets(fmt.Sprintf(format, args...)))))
}

// folded wraps a message so that it fits on a terminal after the binary's name. If stderr is not a
// terminal, the message stays on one line.
func (c *call) folded(text string) string {
	if !isTerminal(c.stderr) {
		return text
	}
	return strings.Join(wrap(text, lineWidth-len(c.name)-3), "\n  ")
}

// The exit statuses.
const (
	exitOK       = 0
	exitProblems = 1 // problems found
	exitUsage    = 2 // usage error
	exitFailed   = 3 // the command failed
)

// An exitError is an error that specifies the exit status. For any other error, the status is
// exitFailed.
type exitError struct {
	code int
	error
}

func (e *exitError) Unwrap() error { return e.error }

// usageErrorf returns a usage error.
func usageErrorf(format string, args ...any) error {
	return &exitError{exitUsage, fmt.Errorf(format, args...)}
}

// problemsf returns the error for a command that ran successfully but found problems.
func problemsf(format string, args ...any) error {
	return &exitError{exitProblems, fmt.Errorf(format, args...)}
}

// errHelp means that the user asked for help with -h or -help.
var errHelp = errors.New("help")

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
	c.command = v
	if err := c.parse(args); err != nil {
		if errors.Is(err, errHelp) {
			c.printCommand(c.out, v)
			return nil
		}
		return err
	}
	return v.run(ctx, c)
}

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
	if n := len(c.args); n < least || most >= 0 && n > most {
		problem := "too many arguments"
		if n < least {
			problem = "missing argument"
		}
		return usageErrorf("%s%s; usage: %s", about, problem, strings.TrimSpace(c.called(c.command)+" "+c.command.args))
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

// called returns the binary's name followed by the command's name.
func (c *call) called(v *command) string { return strings.TrimSpace(c.name + " " + v.name) }

// arg returns argument i, or "" if it was omitted.
func (c *call) arg(i int) string {
	if i < len(c.args) {
		return c.args[i]
	}
	return ""
}

// maxErrorLines is the maximum number of lines printed for an error.
const maxErrorLines = 10

// end prints the error, if any, with advice on how to fix it, and returns the exit status.
func (c *call) end(ctx context.Context, err error) int {
	if flushed := c.out.Flush(); err == nil {
		err = flushed
	}
	if err == nil {
		return exitOK
	}
	if ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
		fmt.Fprintf(c.stderr, "%s: interrupted\n", c.name)
		return exitFailed
	}
	lines, prefix := strings.Split(strings.TrimRight(withoutSecrets(err.Error()), "\n"), "\n"), painterFor(c.stderr).paint(red, c.name+":")
	for i, line := range lines {
		if i == maxErrorLines {
			fmt.Fprintf(c.stderr, "%s and %d more\n", prefix, len(lines)-maxErrorLines)
			break
		}
		line = strings.ReplaceAll(line, "savepoint: ", "") // the prefix of the library's errors
		line = strings.ReplaceAll(line, errs.ErrSalvage.Error(), errs.Salvage(`"`+c.name+` salvage"`))
		fmt.Fprintf(c.stderr, "%s %s\n", prefix, c.folded(printable(line)))
	}
	code := exitFailed
	if e, ok := errors.AsType[*exitError](err); ok {
		code = e.code
	}
	if what := c.advice(err, code); what != "" {
		fmt.Fprintf(c.stderr, "  %s\n", what)
	}
	return code
}

// advice returns what the user can do about an error, or "".
func (c *call) advice(err error, code int) string {
	if code == exitUsage {
		if c.only != nil {
			return c.name + " -help"
		}
		if c.command != nil {
			return fmt.Sprintf("%s help %s", c.name, c.command.name)
		}
		return c.name + " help"
	}
	const stop = "stop the server first, or make the change from within the server"
	if errors.Is(err, savepoint.ErrLocked) && len(c.args) > 0 && hasSocket(c.args[0]) {
		return stop
	}
	if e, ok := errors.AsType[*backup.MomentError](err); ok {
		if e.Nearest == nil {
			return ""
		}
		return fmt.Sprintf("run \"%s backups ls\" to see what can be restored, or pass -nearest", c.name)
	}
	if errors.Is(err, errs.ErrSalvage) { // the error already contains advice
		return ""
	}
	if errors.Is(err, errs.ErrKeyStore) {
		return "specify the key store's directory or URL with -key-store or KEY_STORE_URL"
	}
	if c.command != nil && c.command.name == "recover" && errors.Is(err, savepoint.ErrCorrupt) {
		return "restore a backup, or discard the corrupt records: preview with -partial -dry-run"
	}
	if c.command != nil && c.command.name == "set" && errors.Is(err, errNoTypes) {
		return "start the server with ADMIN_SOCKET=true, or run this command from your own\n  binary: cli.Main(cli.Kind(yourKind))"
	}
	for _, a := range []struct {
		is   error
		what string
	}{
		{savepoint.ErrBadEvent, "run this command from a binary that includes the kind's types"},
		{errNoTypes, "run this command from your own binary: cli.Main(cli.Kind(yourKind))"},
		{errLive, stop},
		{savepoint.ErrLocked, "stop the process that has the file open, restart it with ADMIN_SOCKET=true or\n  Options.Admin, or run the command on a backup"},
		{savepoint.ErrCorrupt, "restore a backup, or see: " + c.name + " help recover"},
		{savepoint.ErrForeign, "specify a savepoint database file"},
		{savepoint.ErrNewer, "use the version of this tool that matches the newer application"},
		{savepoint.ErrKey, "specify the key file with -keys or ENCRYPTION_KEY_FILE"},
		{savepoint.ErrDiskFull, "free up disk space"},
	} {
		if errors.Is(err, a.is) {
			return a.what
		}
	}
	if errors.Is(err, fs.ErrPermission) && errors.As(err, new(syscall.Errno)) { // An object store's permission error contains its own advice.
		return "run the command as the user who owns the file"
	}
	return ""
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
	for line := range strings.Lines(printableLines(strings.TrimSpace(what))) {
		fmt.Fprintln(c.stderr, c.folded(strings.TrimRight(line, "\n")))
	}
	if c.yes || !c.command.asks {
		return nil
	}
	if !isTerminal(c.stdin) {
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
