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
// docs/cli.md describes all commands. Most commands are implemented in a file named after the
// command, and the shared code is in these files:
//
//	cli.go command.go help.go     the options, the definition of a command, and the help text
//	call.go                       one run of a command: flags, exit statuses, confirmation
//	database.go names.go          opening a file, and finding a machine by name
//	repair.go                     changing a machine, in the file or through a running server
//	typed.go stored.go            machines with and without the application's types
//	document.go record.go         printing states and records
//	columns.go color.go           tables and colors
//	inspector.go                  the page command, which serves the web inspector
//	progress.go                   progress bars
//	point.go                      parsing and printing points in time
//	line.go parse.go              the input of import
//	mapping.go pgn.go             mapping files and chess games for import
//	exportmarks.go                how import detects an incomplete export
//	url.go target.go              URLs, and the backup that -from names
//	backupstatus.go               the exit statuses of the backup commands
//	external.go                   keys and archived records that a file needs
//	copy.go                       the command that copies to a database server
//
// The source uses these terms:
//
//   - line: one unit of the output of export or the input of import. It usually describes a record.
//   - mapping: a file that tells import how to convert another program's log into records.
//   - template: a string in a mapping with field names in braces, such as "{payload.phase}".
//   - row: a line of another program's log while the mapping is applied to it.
//   - type tag: a JSON object such as {"$time": "..."}, which stands for a value that JSON lacks.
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
func KeepKind[T any](k keep.Kind[T]) Option {
	return func(p *program) { p.kinds = append(p.kinds, keepRegistrar(k.Name, k)) }
}

// Options sets the options with which the database is opened, such as Options.KeyStore or
// Options.Archive. Settings from the -config file, from environment variables and from flags
// override these options. The fields Hooks and Logger are ignored. Leave Engine unset: commands
// that write would use it, while the others read the file.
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
