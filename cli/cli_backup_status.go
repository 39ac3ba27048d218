package cli

import (
	"context"
	"errors"
	"io/fs"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
)

// The additional exit statuses of the restore and backups commands.
const (
	exitNoBackup    = 4
	exitUnreachable = 5
)

// backupStatuses is appended to the help text of the restore and backups commands.
const backupStatuses = `

The exit status is 1 if the backup is corrupt or incomplete, 4 if there is no
backup yet, and 5 if the object store is unreachable or the backup's directory
is missing.`

var errFileExists = errors.New("file already exists: move it aside, or choose another name")

// An outageError wraps an error from remote storage, such as a backup's target, that may be
// temporary.
type outageError struct{ error }

func (e outageError) Unwrap() error { return e.error }

// markOutage wraps an error from remote storage in an outageError. It returns err unchanged if err
// is nil or permanent, such as a missing object or a missing permission.
func markOutage(err error) error {
	for _, answer := range []error{nil, fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid, errors.ErrUnsupported, savepoint.ErrCorrupt, savepoint.ErrNewer} {
		if errors.Is(err, answer) {
			return err
		}
	}
	return outageError{err}
}

// isBroken reports whether a restore failed because parts of the backup are corrupt or missing,
// rather than because of the requested point in time.
func isBroken(err error) bool {
	e, ok := errors.AsType[*backup.MomentError](err)
	if ok && (errors.Is(err, backup.ErrEmpty) || errors.As(err, new(*backup.HistoriesError))) {
		return false
	}
	return errors.Is(err, savepoint.ErrCorrupt) || (ok && (errors.Is(err, fs.ErrNotExist) || (e.Wanted.Pos == 0 && e.Wanted.Time.IsZero() && e.Wanted.Generation == "")))
}

// withBackupStatus wraps a command's function so that a script can tell its errors apart, by the
// exit status and by the object that -json prints.
func withBackupStatus(run func(context.Context, *call) error) func(context.Context, *call) error {
	return func(ctx context.Context, c *call) error {
		err := run(ctx, c)
		code, reason := exitFailed, "failed"
		e, coded := errors.AsType[*exitError](err)
		switch {
		case err == nil, ctx.Err() != nil, coded && e.code == exitProblems: // Findings are in the command's own output.
			return err
		case coded:
			code, reason = e.code, "usage"
		case errors.Is(err, errFileExists):
			reason = "file_exists"
		case errors.Is(err, backup.ErrEmpty):
			code, reason = exitNoBackup, "no_backup"
		case errors.As(err, new(outageError)), errors.Is(err, context.DeadlineExceeded):
			code, reason = exitUnreachable, "unreachable"
		case isBroken(err):
			code, reason = exitProblems, "broken"
		}
		if c.json {
			c.printJSON(map[string]any{"status": code, "reason": reason, "error": withoutSecrets(err.Error())})
		}
		return &exitError{code, err}
	}
}
