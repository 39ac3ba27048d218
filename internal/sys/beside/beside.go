// Package beside decides where to put what belongs next to a database file, whose path may be a
// symbolic link or a mount point.
//
// A link is often in a directory that lasts for one release, so everything belongs next to its
// target:
//
//   - Sockets and the lease file are only there; see [File.Real].
//   - The archive is there, with a link from the other place; see [File.Archive].
//   - Temporary files are there if its directory is writable; see [File.Home].
//
// Only the last element of a path counts. A link in a parent directory leads to the same neighbors.
package beside

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/fileid"
)

// A File holds the paths of a database file, which need not exist.
type File struct {
	Given string // as passed to Locate
	Real  string // the absolute path of the target if Given is a symbolic link; otherwise Given
}

// Locate returns the paths of the file at path.
func Locate(path string) File {
	if _, err := os.Readlink(path); err != nil {
		return File{path, path}
	}
	return File{path, follow(path)}
}

// maxLinks ends a chain of links that is a loop.
const maxLinks = 255

// follow returns the absolute path that path leads to. Unlike filepath.EvalSymlinks, it also
// follows a link to a missing file.
func follow(path string) string {
	path = atomicfile.Abs(path)
	for range maxLinks {
		path = resolveDir(path)
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) { // Join would remove ".." without regard to links.
			target = filepath.Dir(path) + string(filepath.Separator) + target
		}
		path = target
	}
	return path
}

// resolveDir resolves the links in the directory of an absolute path, if that directory exists.
func resolveDir(path string) string {
	dir, name := filepath.Split(path)
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	return filepath.Join(dir, name)
}

// IsLink reports whether the given path is a symbolic link.
func (f File) IsLink() bool { return f.Given != f.Real }

// Link returns a path of the link that stays valid if a link in a parent directory, such as
// "current", is changed.
func (f File) Link() string { return resolveDir(atomicfile.Abs(f.Given)) }

// Home returns the path next to which new files are created. That is the real path, unless only the
// link's directory is writable.
func (f File) Home() string {
	if f.IsLink() && !fileid.Writable(filepath.Dir(f.Real)) && fileid.Writable(filepath.Dir(f.Given)) {
		return f.Given
	}
	return f.Real
}

// CheckTarget returns an error that matches fs.ErrNotExist if the path is a link to a missing file.
func (f File) CheckTarget() error {
	if _, err := os.Lstat(f.Real); f.IsLink() && os.IsNotExist(err) {
		return fmt.Errorf("%s is a symbolic link to %s: %w: mount its disk or correct the link; to create a new database there, use that path once", f.Given, f.Real, fs.ErrNotExist)
	}
	return nil
}

// IsMount reports whether something is mounted on a path whose last element is not a link. It is
// always false on systems other than Linux. It is a variable so that tests can replace it.
var IsMount = fileid.IsMount

// Mounted reports whether the file is mounted by itself, without its directory.
func (f File) Mounted() bool { return IsMount(f.Real) }

// CheckReplaceable returns an error if no other file can be renamed to the file's path.
func (f File) CheckReplaceable() error {
	if f.Mounted() {
		return mountError{f.Real}
	}
	return nil
}

// A mountError matches EBUSY, like the error of the rename that it anticipates.
type mountError struct{ path string }

func (e mountError) Error() string {
	return e.path + " is a mount point, which cannot be replaced: mount its directory instead"
}

func (mountError) Unwrap() error { return syscall.EBUSY }

// sameFile reports whether both paths lead to one existing file or directory.
func sameFile(a, b string) bool {
	x, err := os.Stat(a)
	if err != nil {
		return false
	}
	y, err := os.Stat(b)
	return err == nil && os.SameFile(x, y)
}
