package savepoint

import (
	"fmt"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// This file applies the decisions of package beside to a database whose path may be a symbolic link
// or a mount point.

// hasFile reports whether the database opens the file at its path itself.
func (db *DB) hasFile() bool { return db.opt.Engine == nil && db.path != Memory }

// findArchive sets the default archive, and returns its location. used reports whether the options
// now name that directory.
func (db *DB) findArchive() (a beside.Archive, used bool) {
	if !db.hasFile() {
		return a, false
	}
	a = db.file.Archive()
	db.opt.setDefaultArchive(a.Beside)
	return a, db.opt.Archive == archive.Dir(a.Dir())
}

// settleBeside sets the default archive, and reports what could be lost next to the file. The file
// must be locked, because its previous owner may create an archive until then.
func (db *DB) settleBeside() {
	if !db.hasFile() || db.opt.ReadOnly {
		return
	}
	named := db.opt.Archive != nil
	a, used := db.findArchive()
	if used || db.opt.Archive == nil {
		fills := !named && db.opt.archives()
		if err := a.Connect(fills); err != nil {
			db.log.Warn("cannot link to the archive, so an earlier release or a command with the file's other path may not find it", "archive", a.Dir(), "error", err)
		}
		for _, text := range a.Warnings() {
			db.log.Warn(text)
		}
		if (fills || a.Exists()) && a.OutsideMount() {
			db.warnOfMount("archived events in " + a.Dir())
		}
	}
	if db.backup.KeepsSeat() && db.file.Mounted() {
		db.warnOfMount("the .lease file, which lets the server start while the backup is unreachable,")
	}
}

func (db *DB) warnOfMount(what string) {
	text := fmt.Sprintf("only the file %s is mounted, so %s would be lost with the container: mount the file's directory instead", db.file.Real, what)
	db.log.Warn(text)
	db.unmounted = append(db.unmounted, text)
}
