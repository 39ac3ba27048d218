package assembly

import (
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// This file applies the decisions of package beside to a database whose path may be a symbolic link
// or a mount point.

// prepareSideFiles sets the default archive, and reports what could be lost next to the file. The
// file must be locked, because its previous owner may create an archive until then.
func prepareSideFiles(db *core.DB) {
	if !db.HasFile() || db.Options.ReadOnly {
		return
	}
	named := db.Options.Archive != nil
	a, used := findArchive(db)
	if used || db.Options.Archive == nil {
		fills := !named && db.Options.Archives()
		if err := a.Connect(fills); err != nil {
			db.Log.Warn("cannot link to the archive, so a command with the file's other path may not find it",
				"archive", a.Dir(), "error", err)
		}
		_ = a.Restrict() // Some file systems have no modes, and Windows ignores them.
		a.WarnOfLocation(db.Log)
		if (fills || a.Exists()) && a.OutsideMount() {
			warnOfMount(db, "archived events in "+a.Dir())
		}
	}
	if db.Backup.UsesLeaseFile() && db.File.Mounted() {
		warnOfMount(db, "the .lease file, which lets the server start while the backup is unreachable,")
	}
}

// findArchive sets the default archive, and returns its location. used reports whether the options
// now name that directory.
func findArchive(db *core.DB) (a beside.Archive, used bool) {
	if !db.HasFile() {
		return a, false
	}
	a = db.File.Archive()
	db.Options.SetDefaultArchive(a.Beside)
	return a, db.Options.Archive == archive.Dir(a.Dir())
}

func warnOfMount(db *core.DB, what string) {
	text := fmt.Sprintf("only the file %s is mounted, so %s would be lost with the container: mount the file's directory instead",
		db.File.Real, what)
	db.Log.Warn("only the database file is mounted, so the files next to it would be lost with the container: mount the file's directory instead",
		"path", db.File.Real, "at_risk", strings.TrimSuffix(what, ","))
	db.Unmounted = append(db.Unmounted, text)
}
