// Package cli implements the savepoint command-line tool. The tool shows machines as they were at
// any point in time, and checks, backs up and repairs database files.
//
// The standard savepoint binary calls [Main] with no options. It can rebuild the states of kinds
// that use package document or keep. For other kinds it lacks the Go types, so it can only show the
// stored records and snapshots. To use every command on your own kinds, build your own binary:
//
//	func main() {
//		cli.Main(cli.Kind(tableKind()))
//	}
//
// docs/cli.md lists all commands. In the source, each command has a file with its name, and the
// code that commands share is in the files that start with cli_.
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
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/keep"
)

// An Option configures the command-line tool for your application.
type Option func(*program)

// program holds the configuration that the options set.
type program struct {
	name    string          // the name of the binary
	only    func() *command // the only command, which has no name; nil if all commands are available
	kinds   []registrar
	options savepoint.Options
	views   []inspect.View
}

// Kind adds a kind, so that the commands can rebuild, verify and change its machines with your
// types and functions.
func Kind[S any](k savepoint.Kind[S]) Option {
	return func(p *program) { p.kinds = append(p.kinds, typedKind[S]{k}) }
}

// KeepKind adds a kind of package keep. Without this option, the commands can still show, export
// and import the games of such a kind. The option is needed to migrate the games, to set their
// fields, and to change a game of an earlier version, unless a running server does that work.
//
// With the option, import and verify also check the games against your types. Without it, they
// check only the schema in the file, which learns a new field when the server first saves a game,
// and does not describe values that encode themselves or that an interface holds. An import without
// the option does not record the types, so Register cannot report fields that the games would lose.
func KeepKind[T any](k keep.Kind[T]) Option {
	return func(p *program) { p.kinds = append(p.kinds, keepRegistrar(k.Name, k)) }
}

// Options sets the options with which the database is opened, such as Options.KeyStore or
// Options.Archive. Settings from the -config file, from environment variables and from flags
// override these options. The fields Hooks and Logger are ignored. Leave Engine unset: commands
// that write would use it, while the others read the file.
//
// If Options.Backup.Target is set but contains no backup, "backups ls" and "backups prune" exit
// with status 0 rather than 4.
func Options(o *savepoint.Options) Option {
	return func(p *program) {
		if o != nil {
			p.options = *o
		}
	}
}

// Name sets the name that appears in help and error messages. The default is "savepoint" for [Run],
// and the name of the binary for [Main].
func Name(name string) Option { return func(p *program) { p.name = name } }

// Main runs the command that os.Args names, and exits the process. The exit status is 0 for
// success, 1 if problems were found, 2 for a usage error, and 3 if the command failed. The restore
// and backups commands also use 4 (no backup yet) and 5 (the backup's storage is unreachable).
func Main(options ...Option) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C exits immediately
	name := strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe")
	os.Exit(Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, append([]Option{Name(name)}, options...)...))
}

// Run is like Main, but uses the given arguments and streams, and returns the exit status instead
// of exiting. args does not include the name of the binary. The command stops when ctx is done.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, options ...Option) int {
	p := &program{name: "savepoint"}
	for _, o := range options {
		o(p)
	}
	c := newCall(p, stdin, stdout, stderr)
	return c.end(ctx, c.run(ctx, args))
}
