package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"syscall"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/errs"
)

// A remedy is the advice for the errors that match a sentinel.
type remedy struct {
	sentinel error
	advice   string
}

// typesFromServer is for the commands that can use the types of a running server.
var typesFromServer = remedy{errNoTypes, "start the server with ADMIN_SOCKET=true, or run this command from your own\n  binary: cli.Main(cli.Kind(yourKind))"}

const stopServer = "stop the server first, or make the change from within the server"

// advice returns what the user can do about an error, or "".
func (c *call) advice(err error, code int) string {
	if code == exitUsage {
		return c.helpCommandLine()
	}
	if errors.Is(err, savepoint.ErrLocked) && c.onShard() {
		if c.command.prefersOwner() {
			return reachOwner
		}
		return stopOwner
	}
	if errors.Is(err, savepoint.ErrLocked) && len(c.args) > 0 && hasSocket(c.args[0]) {
		return stopServer
	}
	if e, ok := errors.AsType[*backup.MomentError](err); ok {
		if e.Nearest == nil {
			return ""
		}
		return fmt.Sprintf("run \"%s backups ls\" to see what can be restored, or pass -nearest", c.name)
	}
	for _, r := range c.allRemedies() {
		if errors.Is(err, r.sentinel) {
			return r.advice
		}
	}
	if errors.Is(err, fs.ErrPermission) && errors.As(err, new(syscall.Errno)) { // An object store's permission error contains its own advice.
		return "run the command as the user who owns the file"
	}
	return ""
}

// allRemedies returns the remedies in order of precedence. The exact causes come before the
// command's own remedies, because those errors also match ErrCorrupt or ErrNewer.
func (c *call) allRemedies() []remedy {
	tool := c.name
	if c.only != nil { // This program has no other commands.
		tool = "savepoint"
	}
	exact := []remedy{
		{errs.ErrSalvage, "see: " + tool + " help salvage"},
		{errs.ErrKeyStore, "specify the key store's directory or URL with -key-store or KEY_STORE_URL"},
	}
	general := []remedy{
		{savepoint.ErrBadEvent, "run this command from a binary that includes the kind's types"},
		{errNoTypes, "run this command from your own binary: cli.Main(cli.Kind(yourKind))"},
		{errLive, stopServer},
		{savepoint.ErrLocked, "stop the server that has the file open, or restart it with ADMIN_SOCKET=true"},
		{savepoint.ErrCorrupt, "see: " + tool + " help recover"},
		{savepoint.ErrForeign, "specify a savepoint database file"},
		{savepoint.ErrNewer, "use the version of this tool that matches the newer application"},
		{savepoint.ErrKey, "specify the key file with -keys or ENCRYPTION_KEY_FILE"},
		{savepoint.ErrDiskFull, "free up disk space"},
	}
	return slices.Concat(exact, c.remedies, general)
}

// helpCommandLine returns the command line that prints the help for this call.
func (c *call) helpCommandLine() string {
	switch {
	case c.only != nil:
		return c.name + " -help"
	case c.command != nil:
		return c.name + " help " + c.command.name
	}
	return c.name + " help"
}
