package cli

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
)

// continuous holds the -from flag of the commands that use a continuous backup, and the backup that
// the flag names.
type continuous struct {
	from string
	only bool // if the directory contains only one backup, use it whatever its name

	// These are set by open.
	target   backup.Target
	settings *savepoint.Options // with the backup's URL or archive in place of the configured ones
	read     *meteredTarget
}

func (cont *continuous) flag(f *flag.FlagSet) {
	f.StringVar(&cont.from, "from", "", "`directory` or URL of the continuous backup; default: BACKUP_URL or BACKUP_DIRECTORY, or the setting in -config")
}

// open finds the continuous backup of the file that the first argument names. It does not acquire
// the backup's lease.
func (cont *continuous) open(c *call) (err error) {
	if cont.settings, err = c.settings(); err != nil {
		return err
	}
	o := cont.settings
	t := o.Backup.Target
	switch cont.from = cmp.Or(cont.from, o.Backup.URL, o.Backup.Directory); {
	case isURL(cont.from):
		o.Backup.URL = cont.from
		if t, err = targetOf(o, c.args[0]); err != nil {
			return markOutage(err)
		}
	case cont.from != "":
		dir, err := cont.directory(c, filepath.Base(c.args[0]))
		if err != nil {
			return err
		}
		t = backup.Dir(dir)
		if o.Archive == nil && isDir(dir, "archive") { // A backup at a file URL contains its archive.
			o.Archive = archive.Dir(filepath.Join(dir, "archive"))
		}
	case t == nil:
		return usageErrorf("%s: specify the backup's directory or URL with -from", c.command.name)
	}
	cont.read = &meteredTarget{Target: t}
	cont.target = cont.read
	return nil
}

func isDir(path ...string) bool {
	info, err := os.Stat(filepath.Join(path...))
	return err == nil && info.IsDir()
}

// directory returns the directory that holds the backup of the database file with the given name.
// The directory in -from either is a backup itself, or has one subdirectory for each database.
func (cont *continuous) directory(c *call, name string) (string, error) {
	if isDir(cont.from, "generations") {
		return cont.from, nil
	}
	if isDir(cont.from, name) {
		return filepath.Join(cont.from, name), nil
	}
	entries, err := os.ReadDir(cont.from)
	if errors.Is(err, fs.ErrNotExist) {
		return "", outageError{fmt.Errorf("the directory %s does not exist: check its name, or mount its disk", cont.from)}
	}
	if err != nil {
		return "", err
	}
	var names []string
	for _, e := range entries {
		if isDir(cont.from, e.Name(), "generations") {
			names = append(names, filepath.Join(cont.from, e.Name()))
		}
	}
	if len(names) == 0 { // Package backup tells an empty directory from the remains of a backup.
		return cont.from, nil
	}
	if cont.only && len(names) == 1 {
		c.note("using the backup in %s", names[0])
		return names[0], nil
	}
	return "", usageErrorf("%s contains no backup of %s; pass one of these directories to -from: %s", cont.from, name, strings.Join(names, " "))
}

// list returns the generations of the backup. If there is no backup yet, the error matches
// backup.ErrEmpty.
func (cont *continuous) list(ctx context.Context) ([]backup.Generation, error) {
	all, err := backup.List(ctx, cont.target)
	if err != nil || slices.ContainsFunc(all, func(g backup.Generation) bool { return len(g.Copies) > 0 }) {
		return all, err
	}
	// Only a restore can tell a backup that never had a full copy from one that has lost them all.
	err = cont.withLatest(ctx, nil, func(string, backup.Restored) error { return nil })
	switch {
	case errors.Is(err, backup.ErrEmpty):
		return nil, cont.errEmpty()
	case isBroken(err) && len(all) > 0:
		return all, nil
	}
	return all, err
}

// errEmpty returns backup.ErrEmpty with the location that was searched. A Target that the
// application supplies has no location to report.
func (cont *continuous) errEmpty() error {
	if cont.from == "" {
		return backup.ErrEmpty
	}
	where := cont.from
	if isURL(where) {
		where = offsite.Location(where)
	}
	return fmt.Errorf("%w in %s", backup.ErrEmpty, where)
}

// restore calls backup.Restore with the configured encryption keys.
func (cont *continuous) restore(ctx context.Context, path string, when backup.Moment) (backup.Restored, error) {
	return backup.Restore(ctx, cont.target, path, when, cont.settings.Encryption)
}

// withLatest restores the latest state to a temporary file, and calls fn with the file's path.
//
// If the backup has more than one timeline, withLatest chooses the timeline that began last. It
// calls the function several with the generation of that timeline, and then restores it. If several
// is nil, such a backup is an error.
func (cont *continuous) withLatest(ctx context.Context, several func(generation string), fn func(path string, r backup.Restored) error) error {
	dir, err := os.MkdirTemp("", "savepoint-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "latest.db")
	restored, err := cont.restore(ctx, path, backup.Moment{})
	if e, ok := errors.AsType[*backup.HistoriesError](err); ok && several != nil {
		last := e.Histories[0].Newest.Generation
		several(last)
		restored, err = cont.restore(ctx, path, backup.Moment{Generation: last})
	}
	if err != nil {
		return err
	}
	return fn(path, restored)
}

// externalCheck returns an externalCheck that uses the backup's own archive. If the backup has
// none, the check uses the archive next to the file at path.
func (cont *continuous) externalCheck(path string) (*externalCheck, error) {
	a, err := namedArchive(cont.settings)
	if err != nil {
		return nil, err
	}
	if local, exists := localArchive(path); a == nil && exists {
		a = local
	}
	return newExternalCheck(cont.settings, a)
}

// A meteredTarget wraps a backup.Target. It counts the bytes and objects read, for the progress
// bar, and passes errors through markOutage. Only the number of objects is known in advance, so
// their total size is extrapolated.
type meteredTarget struct {
	backup.Target
	bytes, objects, expected atomic.Int64
}

// Expect records how many more objects will be read. backup.Restore and backup.Check call it.
func (t *meteredTarget) Expect(objects int) { t.expected.Store(t.objects.Load() + int64(objects)) }

// progress returns how much has been read.
func (t *meteredTarget) progress() *term.Progress {
	return &term.Progress{Poll: func() (done, total int64) {
		done, read, expected := t.bytes.Load(), t.objects.Load(), t.expected.Load()
		if read > 0 && expected > 0 {
			total = int64(float64(done) / float64(read) * float64(max(read, expected)))
		}
		return done, total
	}}
}

// Get implements backup.Target.
func (t *meteredTarget) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := t.Target.Get(ctx, name)
	if r != nil {
		t.objects.Add(1)
		r = objectReader{countedReader{r, &t.bytes}}
	}
	return r, markOutage(err)
}

// ListPage implements backup.Target.
func (t *meteredTarget) ListPage(ctx context.Context, prefix, token string) ([]string, string, error) {
	names, next, err := t.Target.ListPage(ctx, prefix, token)
	return names, next, markOutage(err)
}

// Delete implements backup.Target.
func (t *meteredTarget) Delete(ctx context.Context, name string) error {
	return markOutage(t.Target.Delete(ctx, name))
}

// An objectReader reads an object from a backup, and passes read errors through markOutage.
type objectReader struct{ io.ReadCloser }

func (r objectReader) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b)
	if err != io.EOF {
		err = markOutage(err)
	}
	return n, err
}

// openAndList calls open and then list. If the application supplies its own Target, an empty backup
// is not an error, because scripts rely on that.
func (cont *continuous) openAndList(ctx context.Context, c *call) ([]backup.Generation, error) {
	if err := cont.open(c); err != nil {
		return nil, err
	}
	if cont.from == "" {
		return backup.List(ctx, cont.target)
	}
	return cont.list(ctx)
}

const backupCatchesUp = "it will catch up when the server next starts"

// isForeignBackup reports whether the backup was written only by databases other than the one with
// this ID.
func isForeignBackup(generations []backup.Generation, id string) bool {
	return slices.ContainsFunc(generations, func(g backup.Generation) bool { return g.Database != "" }) &&
		!slices.ContainsFunc(generations, func(g backup.Generation) bool { return g.Database == id })
}
