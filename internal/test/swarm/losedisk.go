package swarm

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// These are parts of the warnings of a database whose backup has a URL.
var urlWarnings = []string{
	"creating a new database",
	"the file from the backup", "restoring it from the backup", "waiting for the first full copy",
	"has taken over the backup's lease", // on a new disk
	"this file replaces the timeline",   // after a restore to an earlier point in time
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

// awaitBackup returns when the backup contains every write so far. Its queue may never be empty,
// because each pass of background retention stores a note.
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
