package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/errs"
)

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
	lines, prefix := strings.Split(strings.TrimRight(withoutSecrets(err.Error()), "\n"), "\n"), term.PainterFor(c.stderr).Paint(term.Red, c.name+":")
	for i, line := range lines {
		if i == maxErrorLines {
			fmt.Fprintf(c.stderr, "%s and %d more\n", prefix, len(lines)-maxErrorLines)
			break
		}
		line = strings.ReplaceAll(line, "savepoint: ", "") // the prefix of the library's errors
		line = strings.ReplaceAll(line, errs.ErrSalvage.Error(), errs.Salvage(`"`+c.name+` salvage"`))
		fmt.Fprintf(c.stderr, "%s %s\n", prefix, c.folded(term.Printable(line)))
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
	if c.command != nil && (c.command.name == "set" || c.command.name == "log") && errors.Is(err, errNoTypes) {
		return "start the server with ADMIN_SOCKET=true, or run this command from your own\n  binary: cli.Main(cli.Kind(yourKind))"
	}
	if c.command != nil && c.command.name == "expiry" && errors.Is(err, errNoTypes) { // It also needs the types of keep's games.
		return "run this command from your own binary: pass cli.Kind or cli.KeepKind to cli.Main"
	}
	if c.serverRepairs && errors.Is(err, savepoint.ErrNewer) {
		return "the running server cannot read what a newer release wrote: choose a point that its own release wrote"
	}
	for _, a := range []struct {
		is   error
		what string
	}{
		{savepoint.ErrBadEvent, "run this command from a binary that includes the kind's types"},
		{errNoTypes, "run this command from your own binary: cli.Main(cli.Kind(yourKind))"},
		{errLive, stop},
		{savepoint.ErrLocked, "stop the server that has the file open, or restart it with ADMIN_SOCKET=true"},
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
