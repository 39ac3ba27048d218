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

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/advice"
	"github.com/liap-tui/savepoint/internal/settings"
)

// call is one run of a verb.
type call struct {
	*program
	verb *verb
	args []string // without flags

	stdin    io.Reader
	out      *bufio.Writer // to stdout
	stderr   io.Writer
	painter                    // of stdout
	terminal bool              // stdout is one
	warned   sync.Map          // texts
	hooks    []savepoint.Hooks // of the verb, in place of those of the program

	// The flags that several verbs have.
	json     bool
	yes      bool
	config   string
	keys     string
	keyStore string
}

func newCall(p *program, stdin io.Reader, stdout, stderr io.Writer) *call {
	return &call{program: p, stdin: stdin, out: bufio.NewWriterSize(stdout, 64<<10), stderr: stderr, painter: painterFor(stdout), terminal: isTerminal(stdout)}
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

// note prints something that does not belong to the output of the verb, after what was printed so far.
func (c *call) note(format string, args ...any) {
	c.out.Flush() // a bufio.Writer keeps its error
	fmt.Fprintf(c.stderr, "%s: %s\n", c.name, c.folded(printable(fmt.Sprintf(format, args...))))
}

// folded breaks what follows the name of the program into lines that fit on a terminal. Elsewhere a message is one line.
func (c *call) folded(text string) string {
	if !isTerminal(c.stderr) {
		return text
	}
	return strings.Join(wrap(text, lineWidth-len(c.name)-3), "\n  ")
}

// The exit codes.
const (
	exitGood  = 0
	exitFound = 1 // something bad
	exitWrong = 2 // use
	exitCould = 3 // not
)

// exitError is an error with another exit code than exitCould.
type exitError struct {
	code int
	error
}

func (e *exitError) Unwrap() error { return e.error }

// wrongf returns an error about how the command was called.
func wrongf(format string, args ...any) error {
	return &exitError{exitWrong, fmt.Errorf(format, args...)}
}

// foundf returns the error of a verb that did what it was asked for, and has found something bad.
func foundf(format string, args ...any) error {
	return &exitError{exitFound, fmt.Errorf(format, args...)}
}

// errHelp means that the help was asked for with a flag.
var errHelp = errors.New("help")

// run runs the verb that the arguments name.
func (c *call) run(ctx context.Context, args []string) error {
	if c.only != nil {
		return c.runVerb(ctx, c.only(), args)
	}
	if len(args) == 0 {
		c.printHelp(c.stderr)
		return wrongf("name a verb")
	}
	if args[0] == "-h" || args[0] == "-help" || args[0] == "--help" {
		c.printHelp(c.out)
		return nil
	}
	if args[0] == "-version" || args[0] == "--version" {
		args[0] = "version"
	}
	v, rest, err := findVerb(args)
	if err != nil {
		return err
	}
	return c.runVerb(ctx, v, rest)
}

func (c *call) runVerb(ctx context.Context, v *verb, args []string) error {
	c.verb = v
	if err := c.parse(args); err != nil {
		if errors.Is(err, errHelp) {
			c.printVerb(c.out, v)
			return nil
		}
		return err
	}
	return v.run(ctx, c)
}

// flagSet returns the flags of a verb.
func (c *call) flagSet(v *verb) *flag.FlagSet {
	f := flag.NewFlagSet(v.name, flag.ContinueOnError)
	f.SetOutput(io.Discard) // end prints the error, once
	if v.flags != nil {
		v.flags(f)
	}
	if !v.plain {
		f.BoolVar(&c.json, "json", false, "print JSON")
	}
	if v.asks {
		f.BoolVar(&c.yes, "yes", false, "do not ask")
	}
	if v.opens {
		f.StringVar(&c.config, "config", "", "the `file` with the program's settings")
		f.StringVar(&c.keys, "keys", "", "the `file` with the keys of an encrypted database")
		f.StringVar(&c.keyStore, "key-store", "", "the `directory` with the keys of erasable machines")
	}
	return f
}

// parse separates flags from arguments. Flags may be before, between and after the arguments; after -- there are none.
func (c *call) parse(args []string) error {
	f, about := c.flagSet(c.verb), ""
	if c.verb.name != "" {
		about = c.verb.name + ": "
	}
	for {
		err := f.Parse(args)
		if errors.Is(err, flag.ErrHelp) {
			return errHelp
		}
		if name, unknown := strings.CutPrefix(fmt.Sprint(err), "flag provided but not defined: -"); unknown {
			return wrongf("%sthere is no flag -%s%s", about, name, nearFlag(f, name))
		}
		if err != nil {
			return wrongf("%s%v", about, err)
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
	least, most := c.verb.arity()
	if n := len(c.args); n < least || most >= 0 && n > most {
		return wrongf("%s%s: it is called as %s %s", about, count(n, "argument"), c.called(c.verb), c.verb.args)
	}
	return sayMoments(c, f, about)
}

// notNegative returns an error if a number that a flag has is below 0.
func notNegative(f *flag.FlagSet, about string) (err error) {
	f.Visit(func(one *flag.Flag) {
		if n, ok := one.Value.(flag.Getter); ok {
			if n, ok := n.Get().(int); ok && n < 0 {
				err = wrongf("%s-%s is %d: use 0 or more", about, one.Name, n)
			}
		}
	})
	return err
}

// nearFlag returns a question that names the flag that is most like a wrong one, "" if none is.
func nearFlag(f *flag.FlagSet, wrong string) string {
	var names []string
	f.VisitAll(func(one *flag.Flag) { names = append(names, one.Name) })
	if near := settings.Nearest(wrong, names); near != "" {
		return ": is it -" + near + "?"
	}
	return ""
}

// called returns how a verb is called, without its flags and arguments.
func (c *call) called(v *verb) string { return strings.TrimSpace(c.name + " " + v.name) }

// arg returns an argument, "" if it was left out.
func (c *call) arg(i int) string {
	if i < len(c.args) {
		return c.args[i]
	}
	return ""
}

// mostLines is how many lines of an error are printed.
const mostLines = 10

// end prints an error with what can be done about it, and returns the exit code.
func (c *call) end(ctx context.Context, err error) int {
	if flushed := c.out.Flush(); err == nil {
		err = flushed
	}
	if err == nil {
		return exitGood
	}
	if ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
		fmt.Fprintf(c.stderr, "%s: stopped\n", c.name)
		return exitCould
	}
	lines, prefix := strings.Split(strings.TrimRight(err.Error(), "\n"), "\n"), painterFor(c.stderr).paint(red, c.name+":")
	for i, line := range lines {
		if i == mostLines {
			fmt.Fprintf(c.stderr, "%s and %d more\n", prefix, len(lines)-mostLines)
			break
		}
		line = strings.ReplaceAll(line, "savepoint: ", "") // the library's errors begin with it
		line = strings.ReplaceAll(line, advice.ErrSalvage.Error(), advice.Salvage(`"`+c.name+` salvage"`))
		fmt.Fprintf(c.stderr, "%s %s\n", prefix, c.folded(printable(line)))
	}
	code := exitCould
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
	if code == exitWrong {
		if c.only != nil {
			return c.name + " -help"
		}
		if c.verb != nil {
			return fmt.Sprintf("%s help %s", c.name, c.verb.name)
		}
		return c.name + " help"
	}
	const stop = "stop the server first, or do it in the server"
	if errors.Is(err, savepoint.ErrLocked) && len(c.args) > 0 && hasSocket(c.args[0]) {
		return stop
	}
	if _, ok := errors.AsType[*backup.MomentError](err); ok {
		return fmt.Sprintf("\"%s backups ls\" has the moments, and -nearest takes the last one before", c.name)
	}
	if errors.Is(err, advice.ErrSalvage) { // it says already what can be done with the file
		return ""
	}
	if errors.Is(err, advice.ErrKeyStore) {
		return "name the directory with the keys of the machines: -key-store"
	}
	if c.verb != nil && c.verb.name == "recover" && errors.Is(err, savepoint.ErrCorrupt) {
		return "restore a backup, or give up what is damaged: -partial -dry-run says what that is"
	}
	for _, a := range []struct {
		is   error
		what string
	}{
		{savepoint.ErrBadEvent, "call the program that has the types of the kind"},
		{errNoTypes, "call the program that has them: its main function passes them to package cli"},
		{errLive, stop},
		{savepoint.ErrLocked, "stop the program that has it open, start it with ADMIN_SOCKET=true or\n  Options.Admin, or look into a backup"},
		{savepoint.ErrCorrupt, "restore a backup, or see: " + c.name + " help recover"},
		{savepoint.ErrForeign, "name a file that a program with package savepoint has written"},
		{savepoint.ErrNewer, "use the version of this command that belongs to the newer program"},
		{savepoint.ErrKey, "name the file with the keys: -keys, or ENCRYPTION_KEY_FILE"},
		{savepoint.ErrDiskFull, "free space on the disk"},
		{fs.ErrPermission, "call the command as the user whose file it is"},
	} {
		if errors.Is(err, a.is) {
			return a.what
		}
	}
	return ""
}

// printJSON prints a value as one JSON object.
func (c *call) printJSON(v any) {
	e := json.NewEncoder(c.out)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(v); err != nil {
		fmt.Fprintf(c.stderr, "%s: %v\n", c.name, err) // a float that JSON has no form for
	}
}

// confirm prints what a verb will do, and asks whether it may, unless -yes was given. Where nobody can answer, it may not.
func (c *call) confirm(ctx context.Context, what string) error {
	for line := range strings.Lines(printableLines(strings.TrimSpace(what))) {
		fmt.Fprintln(c.stderr, c.folded(strings.TrimRight(line, "\n")))
	}
	if c.yes || !c.verb.asks {
		return nil
	}
	if !isTerminal(c.stdin) {
		return wrongf("nothing was changed: -yes allows it")
	}
	fmt.Fprint(c.stderr, "Go on? [y/N] ")
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(c.stdin).ReadString('\n') // no answer is a no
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
