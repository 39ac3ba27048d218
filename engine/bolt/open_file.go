package bolt

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/diskspace"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// openFile opens the file for bbolt. It creates the file if it does not exist, locks it, checks its
// pages and repairs its meta page. If another file has taken its place at path in the meantime,
// openFile starts over.
func openFile(path string, o *config, found *fileState, rep *engine.OpenReport) (*os.File, error) {
	deadline := time.Now().Add(o.lockTimeout)
	for {
		made, err := ensureFile(path, o)
		if err != nil {
			return nil, err
		}
		f, err := openLocked(path, o, deadline)
		if err != nil {
			return nil, err
		}
		*found = fileState{}
		*rep = engine.OpenReport{Created: made}
		same, err := system.StillAt(path, f)
		if err == nil && same {
			if err = checkFile(f, o, found, rep); err == nil {
				same, err = system.StillAt(path, f) // the check can take a long time
			} else {
				err = fmt.Errorf("%s: %w", path, err)
			}
		}
		if err == nil && same {
			return f, nil
		}
		f.Close()
		if err != nil {
			return nil, err
		}
		if time.Now().After(deadline) { // the file was replaced each time
			return nil, fmt.Errorf("%w: %s is being replaced by another process", engine.ErrLocked, path)
		}
	}
}

// ensureFile creates the file if it does not exist, and returns an error if path is
// something other than a regular file. It does not create the target of a symbolic link, whose disk
// may not be mounted yet.
func ensureFile(path string, o *config) (made bool, err error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := beside.Locate(path).CheckTarget(); err != nil {
			return false, err
		}
		if o.readOnly {
			return false, fmt.Errorf("%w: the file is not created when ReadOnly is set", err)
		}
		if o.mustExist {
			return false, fmt.Errorf("%w: the file is not created when MustExist is set: check the path", err)
		}
		if dir, err := os.Stat(filepath.Dir(path)); err != nil {
			return false, fmt.Errorf("the directory of %s: %w: create it first", path, err)
		} else if !dir.IsDir() {
			return false, fmt.Errorf("%s is not a directory", filepath.Dir(path))
		}
		return o.creator().Create(path)
	case err != nil:
		return false, err
	case info.IsDir():
		return false, fmt.Errorf("%w: %s is a directory: specify a file in it", engine.ErrForeign, path)
	case !info.Mode().IsRegular():
		return false, fmt.Errorf("%w: %s is not a regular file", engine.ErrForeign, path)
	case info.Size() == 0 && beside.Locate(path).Mounted():
		return false, fmt.Errorf("%w: %s is empty, and is a mount point, so no database can be created or restored in its place: mount its directory instead", engine.ErrCorrupt, path)
	}
	return false, nil
}

// openLocked opens the file and locks it, waiting until the deadline if necessary.
// The lock is shared if the file is opened for reading only, otherwise exclusive.
func openLocked(path string, o *config, deadline time.Time) (*os.File, error) {
	flag := os.O_RDWR
	if o.readOnly {
		flag = os.O_RDONLY
	}
	f, err := o.seams.openFile(path, flag, o.mode)
	if errors.Is(err, fs.ErrPermission) && !o.readOnly {
		return nil, fmt.Errorf("%w: to read a file without write permission, open it with ReadOnly", err)
	}
	if err != nil {
		return nil, err
	}
	if err := system.LockUntil(f, !o.readOnly, deadline); err != nil {
		f.Close()
		if errors.Is(err, engine.ErrLocked) {
			return nil, fmt.Errorf("%w: %s is open in %s", engine.ErrLocked, path, system.LockHolder(path))
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return f, nil
}

// healMeta ensures that the current meta page is on the disk. After a failed sync in an earlier
// process, it may exist only in the page cache, and losing it would lose everything written from
// now on. healMeta rewrites the page only if the disk has different bytes or cannot be read,
// because a power failure can destroy a page that is being written, and this may be the only intact
// one.
func healMeta(f *os.File, latest *pagecheck.Meta, o *config) (written bool, err error) {
	there := make([]byte, len(latest.Raw))
	if err := o.seams.readDisk(f, latest.At, there); err != nil || !bytes.Equal(there, latest.Raw[:]) {
		if _, err := f.WriteAt(latest.Raw[:], latest.At); err != nil {
			return false, fmt.Errorf("rewrite the meta page of %s: %w", f.Name(), err)
		}
		written = true
	}
	if err := o.seams.syncFile(f); err != nil {
		return written, fmt.Errorf("rewrite the meta page of %s: %w", f.Name(), err)
	}
	return written, nil
}

// fillHoles allocates the holes of the file, or else only the journal's. If these do not fit either,
// the journal is not used: a write to a hole would fail on a full disk, and stop the engine (R6).
func (o *opening) fillHoles() {
	e := o.e
	err := diskspace.FillHoles(e.file, e.opt.seams.allocate, [2]int64{0, o.found.end})
	if !atomicfile.IsFull(err) {
		return
	}
	e.opt.logger.Warn("no disk space to allocate the holes of a copied or restored file, so deletes may fail once the disk is full; vacuum the file, or free space on the disk and open it again", "file", e.path, "error", err)
	if e.unjournaled {
		return
	}
	err = diskspace.FillHoles(e.file, e.opt.seams.allocate, o.found.journal.Records()...)
	if atomicfile.IsFull(err) {
		e.opt.logger.Warn(noSpaceForJournal, "file", e.path)
		e.unjournaled = true
	}
}
