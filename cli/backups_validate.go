package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

func backupsValidateCommand() *command {
	var b continuous
	return &command{name: "backups validate", args: "<file.db>", group: groupBackup, summary: "verify the integrity of the continuous backup", opens: true, flags: b.flag,
		text: `
Read the entire continuous backup of a database, and verify that it matches what
was written. Then restore its latest state to a temporary file in TMPDIR, and
check that the key store and the archive contain everything that state refers
to. Run it once a week, with -keys and -key-store if the server uses them.
Without them, it warns about what it skipped, and the exit status is still 0.
Wrong keys are an error. With -json, the findings about keys and archived
records are in the field External.

The command also fails if the backup belongs to another database, or has stopped
following the file. If a server runs without ADMIN_SOCKET=true and its file is
newer than the backup, the file is copied to TMPDIR to compare them. Set the
server's BACKUP_DELAY_SECONDS too, so that the command waits long enough for a
recent purge to reach the backup.` + backupStatuses,
		run: withBackupStatus(func(ctx context.Context, c *call) error {
			if err := b.open(c); err != nil {
				return err
			}
			v := validation{c: c, b: &b}
			if err := v.run(ctx); err != nil {
				return err
			}
			return v.report()
		})}
}

// A validation is one run of "backups validate". Its exported fields are printed as JSON.
type validation struct {
	backup.Checked
	External external
	Behind   string `json:",omitempty"` // set if the backup has stopped following the file

	c       *call
	b       *continuous
	foreign bool // the backup belongs to a different database than the file
}

func (v *validation) run(ctx context.Context) error {
	generations, err := v.b.list(ctx)
	if err != nil && !isBroken(err) { // checkLatest reports that.
		return err
	}
	stop := v.b.read.progress().Show(v.c.stderr)
	v.Checked, err = backup.Check(ctx, v.b.target)
	stop()
	if err == nil {
		err = v.compareWithFile(ctx, generations)
	}
	if err != nil {
		return err
	}
	switch err = v.checkLatest(ctx); {
	case isBroken(err):
		if v.OK() {
			v.Problems = append(v.Problems, backup.Problem{Object: "generations", Why: err})
		}
	case errors.Is(err, savepoint.ErrKey):
		// A host may have the server's settings without access to its key file.
		given := v.b.settings.Encryption != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission)
		if given && v.OK() && !v.foreign { // Findings take precedence.
			return fmt.Errorf("the backup is intact, but cannot be opened with these keys: %v; use the server's key file", err)
		}
		v.External.skip(fmt.Errorf("%w: pass -keys, or set ENCRYPTION_KEY_FILE", err))
	case errors.Is(err, savepoint.ErrDiskFull):
		v.External.skip(fmt.Errorf("%w: set TMPDIR to a directory with room for the database", err))
	default:
		return err
	}
	return nil
}

// compareWithFile checks that the backup belongs to the database file, and has the file's latest
// records. Even an intact backup can fail these checks.
func (v *validation) compareWithFile(ctx context.Context, generations []backup.Generation) error {
	d, err := v.c.open(ctx, v.c.args[0])
	_, _, unused := offsite.LastLease(atomicfile.Abs(v.c.args[0]))
	running := errors.Is(err, savepoint.ErrLocked)
	if running && v.mayTrail(ctx) {
		dir, tempErr := atomicfile.NewTempDir(os.TempDir())
		if err = tempErr; err == nil {
			defer dir.Remove()
			d, err = v.openCopy(ctx, filepath.Join(dir.Path, "copy.db"))
		}
		if err != nil {
			v.c.warn("the file was modified after the backup's last change, and cannot be compared with it; set ADMIN_SOCKET=true for the server: " + err.Error())
			return nil
		}
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			v.c.note("cannot tell whether the backup belongs to this file: %v", err)
		}
		return nil
	}
	last, err := lastPosition(ctx, d)
	running = running || d.live != nil
	v.foreign = isForeignBackup(generations, d.OpenReport().Identity.ID)
	if err := errors.Join(err, d.Close()); err != nil || v.foreign || last == 0 || len(generations) == 0 {
		return err
	}
	lag := followLag
	if unused {
		lag = v.b.settings.Backup.Delay + unusedLag
	}
	deadline := time.Now().Add(lag)
	for running && latestPosition(generations) < last && time.Now().Before(deadline) {
		if err := pace.Rest(ctx, time.Second); err != nil {
			return err
		}
		if generations, err = v.b.list(ctx); err != nil {
			return err
		}
	}
	lacks := fmt.Sprintf("the file has records up to position %s, but the backup does not", term.Thousands(last))
	switch {
	case latestPosition(generations) >= last:
	case running, unused:
		v.Behind = "the backup has stopped following the file: " + lacks + ": check the server's health and its backup settings"
	default: // This is normal after a crash, or after a command has written to the file.
		v.c.note("%s: %s with this backup", lacks, backupCatchesUp)
	}
	return nil
}

const (
	// followLag is how long a running server may take to back up a record, as in its Health. It
	// exceeds every Options.Backup.Delay, which the command may not know.
	followLag = time.Minute
	// unusedLag applies, in addition to the delay, if the lease file shows that the server runs
	// without the backup that the lease file names. The server may still have another one.
	unusedLag = 10 * time.Second
)

// latestPosition returns the position at which the latest generation ends. One that a restore has
// abandoned may end at a higher position.
func latestPosition(generations []backup.Generation) uint64 {
	for _, g := range slices.Backward(generations) {
		if g.Newest != nil {
			return g.Newest.Pos
		}
	}
	return 0
}

// mayTrail reports whether the backup stays behind the time at which the file was last modified.
// That proves nothing, because checkpoints and vacuums modify the file too. But a busy server whose
// backup works is spared the copy.
func (v *validation) mayTrail(ctx context.Context) bool {
	info, err := os.Stat(v.c.args[0])
	if err != nil {
		return false
	}
	lag := v.b.settings.Backup.Delay + purgeLag
	if pace.Rest(ctx, min(lag, lag-time.Since(info.ModTime()))) != nil {
		return false
	}
	generations, err := v.b.list(ctx)
	return err == nil && !slices.ContainsFunc(generations, func(g backup.Generation) bool {
		return g.Newest != nil && !g.Newest.Time.Before(info.ModTime())
	})
}

// openCopy copies the file of a server that has no admin socket to path, and opens the copy.
func (v *validation) openCopy(ctx context.Context, path string) (*database, error) {
	from, err := os.Open(v.c.args[0])
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { from.Close() })()
	err = atomicfile.Write(path, func(to io.Writer) error { _, err := io.Copy(to, from); return err })
	if err = errors.Join(err, from.Close()); err == nil {
		_, err = savepoint.AdoptCopy(path, v.b.settings.Encryption)
	}
	if err != nil {
		return nil, err
	}
	return v.c.open(ctx, path)
}

// purgeLag is how long a purge may take to reach the backup, in addition to Options.Backup.Delay.
const purgeLag = 3 * time.Second

// checkLatest restores the latest state, and looks for the keys and archived records that it needs.
func (v *validation) checkLatest(ctx context.Context) error {
	k, err := v.b.externalCheck(v.c.args[0])
	if err != nil {
		return err
	}
	var found []lack
	var pos uint64
	inLatest := func(fn func(engine.Engine) error) error {
		stop := v.b.read.progress().Show(v.c.stderr)
		defer stop()
		return v.b.withLatest(ctx, func(generation string) {
			v.c.warn("the backup has several timelines; keys and archived records are checked only for the one that began last, which you can restore with -generation " + generation)
		}, func(path string, r backup.Restored) error {
			stop()
			pos = r.Moment.Pos
			return readEngine(path, v.b.settings, fn)
		})
	}
	err = inLatest(func(eng engine.Engine) (err error) {
		found, err = k.all(ctx, v.c, eng)
		return err
	})
	confirm := func(later engine.Engine) error {
		confirmed, err := k.confirm(ctx, later, found)
		if err == nil {
			found = confirmed
		}
		return err
	}
	// The file reflects every purge, unless it is older than the backup. If the file cannot be
	// used, wait for the backup to catch up.
	if err == nil && slices.ContainsFunc(found, func(l lack) bool { return !l.unchecked }) && v.inFile(ctx, pos, confirm) != nil {
		select {
		case <-time.After(v.b.settings.Backup.Delay + purgeLag):
			err = inLatest(confirm)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	v.External.add(found)
	return err
}

// inFile calls fn with the engine of the database file. It returns an error instead if the file has
// not reached position pos, or if the backup belongs to another database.
func (v *validation) inFile(ctx context.Context, pos uint64, fn func(engine.Engine) error) error {
	return v.c.read(ctx, func(d *database) error {
		if last, err := lastPosition(ctx, d); err != nil || last < pos || v.foreign {
			return errors.New("the database file does not contain the backup's latest state")
		}
		return fn(d.engine)
	})
}

func (v *validation) report() error {
	c := v.c
	if c.json {
		c.printJSON(v)
	} else {
		for _, p := range v.Problems {
			fmt.Fprintln(c.out, term.Printable(p.String()))
		}
		problems := len(v.Problems) + len(v.External.Missing)
		if v.Behind != "" {
			problems++
		}
		fmt.Fprintf(c.out, "%s, %s and %s of changes read, %s: %s\n", term.Count(v.Copies, "full copy"), term.Count(v.Chunks, "chunk"),
			term.Count(v.Segments, "segment"), term.Size(v.Bytes), term.Count(problems, "problem"))
	}
	v.External.print(c)
	switch {
	case !v.OK():
		return problemsf("parts of the backup are corrupt or missing")
	case v.foreign:
		return problemsf("this is the backup of another database: give %s a different backup location; to get that database back instead, without the machines of this file, stop its server, move it aside and restore", c.args[0])
	case v.Behind != "" && len(v.External.Missing) == 0:
		return problemsf("%s", v.Behind)
	case v.Behind != "":
		c.warn(v.Behind)
	}
	return v.External.verdict()
}
