package swarm

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// warnRestored is part of the warning that Open has restored a missing file.
const warnRestored = "restored the file from the backup"

// urlWarnings returns parts of the warnings that a database whose backup has a URL may log.
func (w *world) urlWarnings() []string {
	warnings := []string{
		"has taken over the backup's lease", // from a lost disk, a rival or a killed Open
		"waiting for the first full copy",   // on a slow host
	}
	if _, err := os.Stat(w.path()); err != nil {
		warnings = append(warnings, "creating a new database", "restoring it from the backup",
			"restoring the file from the backup", warnRestored)
	}
	if w.Restored {
		warnings = append(warnings, "this file replaces the timeline")
	}
	return warnings
}

// url returns the URL of a directory that outlives the disk of the database.
func (s *setup) url(name string) string {
	return "file://" + filepath.ToSlash(filepath.Join(string(filepath.Separator), s.file(name)))
}

// opLoseDisk stops the application, and starts it on a new, empty disk.
func (w *world) opLoseDisk(name) {
	w.close()
	w.loseDisk()
	w.moveClock(1)
	w.open()
	w.expectWarning(warnRestored, true)
	w.checkAll()
}

func (w *world) loseDisk() {
	w.log("the disk is lost")
	w.must("remove the disk", os.RemoveAll(filepath.Dir(w.path())))
	w.Disk++
	w.prepareDir()
	w.Restored = true
	w.changeTimeline()
	w.use("losedisk")
}

// loseDiskAfterKill also removes the lease of the killed process, instead of waiting for it to
// expire.
func (w *world) loseDiskAfterKill() {
	w.must("remove the lease", os.RemoveAll(filepath.Join(w.file("backup"), "lease.versions")))
	w.loseDisk()
}

// pruneMarkers returns the paths of the markers of prunes in the backup.
func (w *world) pruneMarkers() (paths []string) {
	for _, target := range []string{w.file("backup"), filepath.Join(w.file("backup"), filepath.Base(w.path()))} {
		dir := filepath.Join(target, continuous.PruningIn)
		entries, _ := os.ReadDir(dir) // Most runs have no such directory.
		for _, e := range entries {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

// expirePruneMarkers removes the markers that a killed process has added to the earlier ones. A full
// copy that needs one of their chunks would otherwise wait for many minutes.
func (w *world) expirePruneMarkers(earlier []string) {
	for _, path := range w.pruneMarkers() {
		if !slices.Contains(earlier, path) {
			w.must("remove the marker of a prune", os.RemoveAll(path))
		}
	}
}

// awaitBackup returns when the backup contains every write so far. Its queue may never be empty,
// because background work stores notes.
func (w *world) awaitBackup() {
	w.flush()
	flushed := time.Now()
	w.eventually("the continuous backup stays behind", func() error {
		waited := time.Since(flushed)
		if s := w.db.Stats().Continuous; s.Incomplete || (s.Waiting > 0 && s.Behind >= waited) {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}
