//go:build linux

package main

import (
	"os"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
)

// The functions in this file leave a closed database whose free pages and journal have never been
// written, because it is a copy.

const (
	backupDir = "/mnt/backup"
	copyPath  = "/mnt/d/copy.db"
)

var backedUp = savepoint.Options{Backup: backup.Options{URL: "file://" + backupDir, Delay: 50 * time.Millisecond}}

// copyWithBackupFile creates a database with free pages, and replaces it with its backup.
func copyWithBackupFile() {
	s := get(open(dbPath, savepoint.Options{Journal: 1 << 20}))
	for _, id := range []string{"purged", "kept"} {
		for range 30 {
			must(s.move(id, 96_000))
		}
		must(s.checkpoint())
	}
	must(s.purge("purged"))
	must(s.move("kept", 200))
	must(s.checkpoint())
	get(s.BackupFile(ctx, copyPath))
	must(s.Close())
	must(os.Rename(copyPath, dbPath))
}

// restore is like copyWithBackupFile, but uses the continuous backup.
func restore() {
	copyWithBackupFile()
	must(os.Mkdir(backupDir, 0o700))
	s := get(open(dbPath, backedUp))
	time.Sleep(10 * time.Second) // for the first full copy; the guest skips idle time
	must(s.Close())
	must(os.Remove(dbPath))
	get(backup.Restore(ctx, backup.Dir(backupDir), dbPath, backup.Moment{}))
}

// copySparsely is like copyWithBackupFile, but cp then turns all zeros into holes. A server has
// opened the result once, while the disk had space.
func copySparsely() {
	copyWithBackupFile()
	must(sh("/usr/bin/cp --reflink=never --sparse=always " + dbPath + " " + copyPath))
	must(os.Rename(copyPath, dbPath))
	must(start().Close())
}
