package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Dir returns a Target that stores objects as files under the directory path. The directory is
// created if its parent exists. Each file appears atomically: it is written under a temporary name,
// synced and renamed, and then its directory is synced.
//
// Put the directory on a different disk or host than the database.
func Dir(path string) Target { return dir(atomicfile.Abs(path)) }

type dir string

func (d dir) file(name string) (string, error) {
	if !fs.ValidPath(name) || strings.Contains(name, atomicfile.Unfinished) {
		return "", fmt.Errorf("invalid object name %q", name)
	}
	return filepath.Join(string(d), filepath.FromSlash(name)), nil
}

// Put implements Target.
func (d dir) Put(_ context.Context, name string, data []byte) error {
	file, err := d.file(name)
	if err != nil {
		return err
	}
	for range 100 {
		// A concurrent Delete may remove the still empty directory.
		err = d.put(name, file, data)
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return err
}

func (d dir) put(name, file string, data []byte) error {
	if _, err := os.Stat(string(d)); errors.Is(err, fs.ErrNotExist) && !strings.HasSuffix(name, "/"+continuous.StartName) {
		return fmt.Errorf("%s no longer exists (is its disk mounted?): %w", string(d), err)
	}
	parent := filepath.Dir(file)
	if err := d.makeDirs(parent); err != nil {
		return diskError(err)
	}
	return diskError(atomicfile.Write(file, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}))
}

// makeDirs creates a directory and its parents, up to the target's root, and syncs the parent of
// each.
func (d dir) makeDirs(path string) error {
	if _, err := os.Stat(path); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if path != filepath.Clean(string(d)) {
		if err := d.makeDirs(filepath.Dir(path)); err != nil {
			return err
		}
	}
	return atomicfile.Mkdir(path)
}

// Get implements Target.
func (d dir) Get(_ context.Context, name string) (io.ReadCloser, error) {
	file, err := d.file(name)
	if err != nil {
		return nil, err
	}
	return os.Open(file)
}

// temporaryName matches the name under which Put writes a file before it renames it.
var temporaryName = regexp.MustCompile(`^` + regexp.QuoteMeta(atomicfile.Unfinished) + `.+-\d+$`)

// dirPage is the number of names after which a page of a Dir ends, once the next directory begins.
var dirPage = threshold.New("backup.dirPage", 10000, 2)

// ListPage implements Target. It also removes temporary files that a crash left more than an hour
// ago. A token is the name of the directory with which its page begins, so that a directory of many
// files is read only once.
func (d dir) ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error) {
	from := string(d)
	if at := strings.LastIndexByte(prefix, '/'); at >= 0 {
		from = filepath.Join(from, filepath.FromSlash(prefix[:at]))
	}
	begun := token == ""
	err = filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // Nothing was stored yet, or it was removed concurrently.
		}
		if err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		name, err := filepath.Rel(string(d), path)
		if err != nil || path == from && e.IsDir() {
			return err
		}
		name = filepath.ToSlash(name)
		// This is the order of WalkDir. The token's directory may no longer exist.
		begun = begun || slices.Compare(strings.Split(name, "/"), strings.Split(token, "/")) >= 0
		switch {
		case !begun:
			if e.IsDir() && !strings.HasPrefix(token, name+"/") {
				return fs.SkipDir
			}
		case e.IsDir():
			if len(names) >= dirPage {
				next = name
				return fs.SkipAll
			}
		case strings.HasPrefix(e.Name(), atomicfile.Unfinished):
			if info, err := e.Info(); err == nil && temporaryName.MatchString(e.Name()) && time.Since(info.ModTime()) > time.Hour {
				_ = os.Remove(path) // The next listing tries again.
			}
		case strings.HasPrefix(name, prefix):
			names = append(names, name)
		}
		return nil
	})
	return names, next, err
}

// Delete implements Target. It also removes directories that become empty.
func (d dir) Delete(_ context.Context, name string) error {
	file, err := d.file(name)
	if err != nil {
		return err
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	root := filepath.Clean(string(d))
	for parent := filepath.Dir(file); parent != root; parent = filepath.Dir(parent) {
		if err := os.Remove(parent); err != nil { // It is not empty.
			break
		}
	}
	return nil
}

// diskError wraps a disk-full error so that it matches engine.ErrDiskFull.
func diskError(err error) error {
	if atomicfile.IsFull(err) {
		return fmt.Errorf("%w: %w", engine.ErrDiskFull, err)
	}
	return err
}
