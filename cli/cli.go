// Package cli is the command line for the databases of a program: it shows machines as they were at any moment, checks files, backs them up and
// mends them.
//
// Command savepoint is this package alone. It knows the states of packages document and keep; of other kinds it shows what is stored. A program adds its
// kinds, and gets every verb for them:
//
//	func main() {
//		cli.Main(cli.Kind(tableKind()))
//	}
//
// docs/cli.md has all verbs. The files of the package: one for each verb, with its name, and
//
//	cli.go verb.go help.go   the program, its verbs, and what they print about themselves
//	call.go                  one run of a verb: flags, exit codes, questions
//	database.go names.go     opening a file; finding a machine by its name
//	typed.go stored.go       machines with the program's types, and without them
//	document.go record.go columns.go moment.go colour.go progress.go   what is printed, and what moments are called
//	line.go parse.go mapping.go pgn.go   what import reads
//	exportmarks.go           how import knows that an export is complete
//	copy.go                  the command that copies to a database server
package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// Option says what the command line knows of the program.
type Option func(*program)

// program is what the command line knows of the program.
type program struct {
	name    string       // of its binary
	only    func() *verb // the one that it has, without a name; nil if it has all
	kinds   []registrar
	options savepoint.Options
}

// Kind adds a kind: its machines are rebuilt, verified and changed with the program's own types and functions.
func Kind[S any](k savepoint.Kind[S]) Option {
	return func(p *program) { p.kinds = append(p.kinds, typedKind[S]{k}) }
}

// KeepKind adds a kind of package keep. The command can show, export and import such games without
// it; it is needed to migrate them, and to change games of an earlier version.
func KeepKind[T any](k keep.Kind[T]) Option {
	return func(p *program) { p.kinds = append(p.kinds, keepRegistrar(k.Name, k)) }
}

// Options sets how the program opens its database, such as Options.KeyStore or Options.Archive. Settings of the file that -config names,
// the environment and flags count more. Hooks, Logger, Now and Engine have no effect.
func Options(o *savepoint.Options) Option {
	return func(p *program) {
		if o != nil {
			p.options = *o
		}
	}
}

// Name sets the name of the program, which its help and its errors begin with. The default of [Run] is savepoint; [Main] takes that of the binary.
func Name(name string) Option { return func(p *program) { p.name = name } }

// Main runs the command line of this process, and ends the process with its exit code: 0 good, 1 found something bad, 2 wrong use,
// 3 could not.
func Main(options ...Option) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // the second Ctrl-C ends at once
	name := strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe")
	os.Exit(Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, append([]Option{Name(name)}, options...)...))
}

// Run is Main without the process: it returns the exit code. args are the arguments after the program's name. When ctx ends, so does
// what is under way.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, options ...Option) int {
	p := &program{name: "savepoint"}
	for _, o := range options {
		o(p)
	}
	c := newCall(p, stdin, stdout, stderr)
	return c.end(ctx, c.run(ctx, args))
}
