// Package destination moves a finished backup to its path. It replaces only a backup of the same
// database, and keeps that one under another name if it has records that the database lacks.
package destination

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/newfile"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/system"
)

// existingBackup is the metadata of an existing backup file.
type existingBackup struct {
	id       journal.ID
	made     uint64 // the creation time, which a salvage changes
	timeline engine.History
}

// readBackup reads the metadata of a file that may be a backup. It returns errNoBackup if the file
// is not a backup, or has been written to since it was created.
func readBackup(f *os.File) (old existingBackup, err error) {
	info, err := f.Stat()
	if err != nil {
		return old, err
	}
	if !info.Mode().IsRegular() {
		return old, errNoBackup
	}
	if err := system.TryLock(f, false); err != nil {
		return old, fmt.Errorf("the destination file is open: %w", err)
	}
	defer system.Unlock(f)
	metas := pagecheck.ReadMetas(f)
	_, top, err := layout.ReadTop(f, info.Size(), &metas)
	if err != nil {
		return old, fmt.Errorf("%w: %w", errNoBackup, err)
	}
	id, err := layout.ParseIdentity(top.Identity, func() bool { return true })
	if err != nil || layout.ParseMark(top.Mark) != layout.MarkBackup {
		return old, errNoBackup
	}
	old.id = id.ID
	old.made = id.Made
	old.timeline.Last = engine.MaxSeq // assumed if the last position cannot be read
	pages, err := pagecheck.New(f, info.Size(), &metas)
	if err == nil {
		err = pages.Top(old.see, string(buckets.History), string(buckets.Counters))
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", errNoBackup, err)
	}
	return old, err
}

var errNoBackup = errors.New("the destination exists and is not a backup of this database: choose another path, or remove the file")

// see is called for each entry of the backup's history and counters buckets. It collects the eras
// and the last position in m.timeline.
func (m *existingBackup) see(bucket string, key, value []byte) {
	switch bucket {
	case string(buckets.History):
		if era, err := layout.ParseEra(key, value); err == nil {
			m.timeline.Eras = append(m.timeline.Eras, era)
		}
	case string(buckets.Counters):
		if c, err := layout.ParseCounters(value); err == nil && string(key) == string(buckets.CountersKey) {
			m.timeline.Last = c.Pos
		}
	}
}

// containsAllRecords reports whether one copy of a database contains every record of a second copy.
// first is the timeline of the first copy, and other is the timeline of the second.
func containsAllRecords(first, other *engine.History) bool {
	end := func(h *engine.History, i int) uint64 {
		if i+1 < len(h.Eras) {
			return h.Eras[i+1].After
		}
		return h.Last
	}
	for i := len(other.Eras) - 1; i >= 0; i-- {
		for j := range first.Eras {
			if first.Eras[j].ID == other.Eras[i].ID {
				return other.Last <= min(end(first, j), end(other, i))
			}
		}
	}
	if len(first.Eras) == 0 {
		return other.Last <= first.Last
	}
	return other.Last <= first.Eras[0].After // earlier eras are no longer kept
}

// A Destination is the path at which a backup of a database is to be stored.
type Destination struct {
	Path     string
	Database *os.File
	// Describe returns the database's identity, and its current timeline.
	Describe func() (layout.Identity, engine.History, error)
	Move     func(from, to string) error // is os.Rename, unless a test injects faults

	Kept string // the new name for the existing file at path; "" if it is replaced
}

// Check returns an error if the file at d.Path is not a backup of this database. If it
// is a backup with records that the database lacks, it must be kept, and Check sets
// d.Kept.
func (d *Destination) Check() error {
	d.Kept = ""
	f, err := os.Open(d.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if same, err := system.SameFile(info, d.Database); err != nil || same {
		return errors.Join(err, errors.New("the destination is the database file itself: choose another path"))
	}
	old, err := readBackup(f)
	if err != nil {
		return err
	}
	mine, timeline, err := d.Describe()
	if err != nil {
		return err
	}
	if old.id != mine.ID {
		return errNoBackup
	}
	if old.made < mine.Made {
		return d.keepUnsalvaged()
	}
	if old.made == mine.Made && containsAllRecords(&timeline, &old.timeline) {
		return nil
	}
	d.Kept = d.Path + keptSuffix
	return d.checkKeptName(&old)
}

// keptSuffix is appended to the name of a backup that is kept because it has records that the
// database lacks.
const keptSuffix = ".kept"

// keepUnsalvaged sets d.Kept to an unused name for an existing backup that was made before the
// database was salvaged. Such a backup is always kept, because comparing positions cannot show
// whether it has records that the salvage lost.
func (d *Destination) keepUnsalvaged() error {
	d.Kept = d.Path + keptSuffix
	for n := 2; ; n++ {
		if _, err := os.Lstat(d.Kept); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		d.Kept = fmt.Sprintf("%s%s.%d", d.Path, keptSuffix, n)
	}
}

// checkKeptName checks whether the backup old may be renamed to d.Kept. It returns an error if a
// file with that name exists, unless that file is a backup whose records are all in old too.
func (d *Destination) checkKeptName(old *existingBackup) error {
	f, err := os.Open(d.Kept)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	before, err := readBackup(f)
	sameDatabase := err == nil && before.id == old.id && before.made == old.made
	if sameDatabase && containsAllRecords(&old.timeline, &before.timeline) {
		return nil
	}
	return fmt.Errorf("the existing backup contains records that the database lacks, so it must be kept under another name, but an earlier backup is already kept at %s: move one of the two backups, or choose another path", d.Kept)
}

// Install checks the destination again, because a server or another backup may have taken it while
// the copy was being written, and then moves the new backup there. In between, locks keep other
// processes from creating a database at that path, or opening it for writing. If it succeeds, d.Kept
// is the new name of the older backup, or "" if that was replaced.
func (d *Destination) Install(temp string) error {
	unlock, err := newfile.LockName(filepath.Dir(d.Path), filepath.Base(d.Path), installWait)
	if err == nil { // A backup must also work where the directory cannot be locked.
		defer unlock()
	}
	if runtime.GOOS != "windows" { // an open file cannot be replaced on Windows
		if old, err := os.Open(d.Path); err == nil {
			defer old.Close()
			if system.TryLock(old, false) == nil { // otherwise Check reports that it is in use
				defer system.Unlock(old)
			}
		}
	}
	if err := d.Check(); err != nil {
		return err
	}
	return d.rename(temp)
}

// installWait is how long a backup waits for a process that is creating a file in its directory.
const installWait = time.Second

// rename moves the new backup to its final path. If the existing file must be kept, it gets another
// name first.
func (d *Destination) rename(temp string) error {
	if d.Kept == "" {
		return d.Move(temp, d.Path)
	}
	second := filepath.Join(filepath.Dir(temp), "kept.db")
	if os.Link(d.Path, second) != nil { // the file system has no hard links
		second = d.Path
	}
	if err := os.Rename(second, d.Kept); err != nil {
		return err
	}
	if err := d.Move(temp, d.Path); err != nil {
		err = errors.Join(err, os.Rename(d.Kept, d.Path))
		_ = os.Remove(d.Kept) // rename does nothing if both names refer to the same file
		return err
	}
	return nil
}

// HoldReplacedOpen holds the file at path open while it is being replaced, until release is called.
// The system frees a replaced file's space when the file is last closed, which is slow for a large
// file. release therefore closes it in the background.
func HoldReplacedOpen(path string) (release func()) {
	if runtime.GOOS == "windows" { // an open file cannot be replaced on Windows
		return func() {}
	}
	old, err := os.Open(path)
	if err != nil {
		return func() {}
	}
	return func() { go old.Close() }
}
