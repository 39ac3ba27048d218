package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// fileMissing reports whether there is no database at the path. An empty file is not a database,
// but if it is a mount point, nothing can take its place, and the engine reports that.
func (s *Site) fileMissing() bool {
	file := beside.Locate(s.path)
	info, err := os.Lstat(file.Real)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	empty := info.Mode().IsRegular() && info.Size() == 0
	return empty && !file.Mounted()
}

// Restore restores a missing database file from the backup, and does nothing if the file exists. It
// downloads the latest state, takes the lease, and only then gives the file its name. If the object
// store confirms that there is no backup, Restore returns nil without creating a file. An
// unreachable object store is an error.
func (s *Site) Restore(ctx context.Context, keys encryption.Keys) error {
	if !s.fileMissing() {
		return nil
	}
	file := beside.Locate(s.path)
	dir := filepath.Dir(file.Real)
	if _, err := os.Stat(dir); err != nil {
		return cmp.Or(file.CheckTarget(), err)
	}
	hidden, err := atomicfile.NewTempDir(dir)
	if err != nil {
		return err
	}
	defer hidden.Remove()
	temp := filepath.Join(hidden.Path, filepath.Base(s.path))
	var restored *backup.Restored
	var failed error
	a := s.newAdmission(false, false)
	a.verify = func(ctx context.Context, l *listing) error {
		if !s.fileMissing() {
			return errAppeared
		}
		restored, failed = s.fetch(ctx, l, temp, keys)
		return failed
	}
	err = a.run(ctx)
	appearedLate := err == nil && !s.fileMissing() // after the last call of verify
	switch {
	case errors.Is(err, errAppeared) || appearedLate:
		return nil // Join compares that file.
	case err != nil && errors.Is(err, failed):
		return err
	case err != nil:
		return unavailable(err)
	}
	if err := os.Remove(file.Real); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.admit()
	s.created = restored == nil
	if s.created {
		return nil
	}
	if err := atomicfile.InDir(dir, func() error { return atomicfile.Rename(temp, file.Real) }); err != nil {
		return err
	}
	s.log.Warn("restored the file from the backup", "file", s.path, "moment", restored.Moment.String(), "machines", restored.Machines, "bytes", restored.Bytes, "took", restored.Took)
	return nil
}

var errAppeared = errors.New("the previous holder of the lease has created the file")

// fetch restores the latest state to path, in place of any earlier attempt. It returns nil if there
// is no backup.
func (s *Site) fetch(ctx context.Context, l *listing, path string, keys encryption.Keys) (*backup.Restored, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	r, err := s.download(ctx, l, path, keys)
	refused, incomplete := errors.AsType[*backup.MomentError](err)
	empty := errors.Is(err, backup.ErrEmpty)
	dependsOnListing := err == nil || incomplete || empty
	unlisted := l.checkComplete()
	switch {
	case unlisted != nil && dependsOnListing:
		return nil, unlisted
	case empty:
		return nil, s.checkNotNested(ctx)
	case incomplete && refused.Nearest != nil:
		return nil, fmt.Errorf("%w; to continue without the later changes, run `savepoint restore %s -nearest`, and restart the server", err, s.path)
	case incomplete:
		return nil, fmt.Errorf("%w; to continue without the later changes, choose a point in time with `savepoint backups ls`, restore it with `savepoint restore`, and restart the server", err)
	}
	return &r, err
}

// checkNotNested is called when there is no backup at the URL. It returns an error if there is a
// backup one level down, in a subdirectory named after the database file. Options.Directory stores
// a backup in such a subdirectory, so this happens when a user has switched from that option to a
// URL with the same path.
func (s *Site) checkNotNested(ctx context.Context) error {
	name := filepath.Base(s.path)
	nested, err := values{target: s.target}.List(ctx, name+"/generations/")
	if len(nested) > 0 {
		return fmt.Errorf("%w: there is no backup at this URL, but there is one in a subdirectory: add /%s to the URL", fs.ErrInvalid, name)
	}
	if errors.Is(err, fs.ErrInvalid) { // The object store does not allow this name.
		return nil
	}
	return err
}

// progressEvery is the interval between progress messages while a slow part of startup is running.
const progressEvery = 5 * time.Second

// download restores the file to path, and logs its progress.
func (s *Site) download(ctx context.Context, l *listing, path string, keys encryption.Keys) (backup.Restored, error) {
	p := &progress{listing: l, begin: sync.OnceFunc(func() {
		s.log.Warn("the database file is missing: restoring it from the backup", "file", s.path, "backup", s.Location())
	})}
	stopLogging := s.logEvery(func() {
		s.log.Warn("restoring the file from the backup", "objects", p.read.Load(), "of", p.expected.Load())
	})
	defer stopLogging()
	return backup.Restore(ctx, p, path, backup.Moment{}, keys)
}

// logEvery calls log every progressEvery, until stop is called.
func (s *Site) logEvery(log func()) (stop func()) {
	ctx, cancel := context.WithCancel(s.background)
	var logging sync.WaitGroup
	logging.Go(func() {
		for pace.Rest(ctx, progressEvery) == nil {
			log()
		}
	})
	return func() {
		cancel()
		logging.Wait()
	}
}

// progress wraps a target and counts the objects that a restore reads from it, for progress
// messages.
type progress struct {
	*listing
	begin          func()
	read, expected atomic.Int64
}

func (p *progress) Expect(objects int) {
	p.begin()
	p.read.Store(0)
	p.expected.Store(int64(objects))
}

func (p *progress) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := p.Target.Get(ctx, name)
	if err == nil && p.read.Load() < p.expected.Load() {
		p.read.Add(1)
	}
	return r, err
}

// Created reports whether Restore found neither a file nor a backup, so that Open creates a new
// database.
func (s *Site) Created() bool { return s.created }

// RemoveFile removes the database file and its lease file. It is for a newly created database whose
// Open has failed.
func (s *Site) RemoveFile() error {
	s.removeLeaseFile()
	return os.Remove(beside.Locate(s.path).Real)
}
