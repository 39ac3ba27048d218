package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// A directory implements conditional writes without locks, so that they work on network file
// systems, and a frozen process cannot block others. Version N of an object is the file
// NAME.versions/N/value. A writer prepares a temporary directory and renames it to the next version
// number. The rename fails if another writer has already created that version.

const versionsSuffix = ".versions"

// versions returns the directory of an object's versions, and their numbers in ascending order.
func (d dir) versions(name string) (parent string, numbers []uint64, err error) {
	if parent, err = d.file(name + versionsSuffix); err != nil {
		return "", nil, err
	}
	entries, err := os.ReadDir(parent)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = os.Stat(string(d)); err != nil { // It must not look like a missing object.
			err = fmt.Errorf("cannot access %s (is its disk mounted?): %v", string(d), err)
		}
	}
	for _, e := range entries {
		if n, err := strconv.ParseUint(e.Name(), 10, 64); err == nil {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return parent, numbers, err
}

// Read implements Target.
func (d dir) Read(_ context.Context, name string) ([]byte, string, error) {
	var missing string // the version whose file the previous round did not find
	for {
		parent, numbers, err := d.versions(name)
		if err != nil {
			return nil, "", err
		}
		if len(numbers) == 0 {
			return nil, "", fmt.Errorf("%s: %w", parent, fs.ErrNotExist)
		}
		version := strconv.FormatUint(slices.Max(numbers), 10)
		b, err := os.ReadFile(filepath.Join(parent, version, "value"))
		if !errors.Is(err, fs.ErrNotExist) {
			return b, version, err
		}
		if version == missing { // No writer has replaced it, so the file was removed manually.
			return nil, version, nil
		}
		missing = version
	}
}

// Swap implements Target. An object that was stored by Put has no version, so Swap cannot replace
// it, and returns ErrChanged.
func (d dir) Swap(_ context.Context, name, version string, data []byte) (string, error) {
	parent, numbers, err := d.versions(name)
	if err != nil {
		return "", err
	}
	var last uint64
	if len(numbers) > 0 {
		last = slices.Max(numbers)
	}
	_, err = os.Stat(parent[:len(parent)-len(versionsSuffix)])
	storedByPut := err == nil
	var conditionHolds bool
	if version == "" {
		conditionHolds = last == 0 && !storedByPut
	} else {
		conditionHolds = last > 0 && version == strconv.FormatUint(last, 10)
	}
	if !conditionHolds {
		return "", ErrChanged
	}
	next := strconv.FormatUint(last+1, 10)
	if err := d.addVersion(parent, next, data); err != nil {
		return "", diskError(err)
	}
	// A writer that was delayed may have reused a number that later writers had already removed.
	if _, numbers, err = d.versions(name); err != nil {
		return "", err
	}
	if len(numbers) == 0 || slices.Max(numbers) != last+1 {
		return "", ErrChanged
	}
	for _, n := range numbers[:max(0, len(numbers)-keptVersions)] {
		_ = os.RemoveAll(filepath.Join(parent, strconv.FormatUint(n, 10))) // The next Swap tries again.
	}
	return next, nil
}

// keptVersions is how many versions of an object Swap keeps. It keeps several so that a reader that
// lists the versions during a Swap still finds one.
const keptVersions = 4

// addVersion stores a version, or returns ErrChanged if it exists.
func (d dir) addVersion(parent, version string, data []byte) error {
	if err := d.makeDirs(parent); err != nil {
		return err
	}
	prepared, err := os.MkdirTemp(parent, atomicfile.Unfinished)
	if err != nil {
		return err
	}
	defer os.RemoveAll(prepared)
	atomicfile.Belong(prepared, parent)
	err = atomicfile.Write(filepath.Join(prepared, "value"), func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	if err != nil {
		return err
	}
	final := filepath.Join(parent, version)
	return atomicfile.InDir(parent, func() error {
		err := os.Rename(prepared, final)
		if err == nil {
			return nil
		}
		if _, absent := os.Stat(final); absent == nil || errors.Is(err, fs.ErrExist) {
			return ErrChanged
		}
		return err
	})
}
