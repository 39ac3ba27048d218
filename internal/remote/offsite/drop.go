package offsite

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/text/settings"
)

// DropVariable lists the protections that an operator gives up on purpose, separated by commas.
const DropVariable = "SAVEPOINT_DROP"

// DropName returns an entry for DropVariable. It includes the location, so that a value that was
// left over from one drop does not allow another.
func DropName(kind, location string) string {
	return kind + ":" + strings.NewReplacer(",", "%2C", "'", "%27").Replace(location)
}

// Drops reports whether a value of DropVariable lists name.
func Drops(value, name string) bool {
	for entry := range strings.SplitSeq(value, ",") {
		if Location(strings.TrimSpace(entry)) == Location(name) {
			return true
		}
	}
	return false
}

// recordedLocation returns the location of the backup that the file was last used with, or "".
func recordedLocation(ctx context.Context, s notes.Store) string {
	const tagLen = 4
	note, _ := backupURLNote.Read(ctx, s) // NoteLocations reports a corrupt note.
	return string(note[min(tagLen, len(note)):])
}

// CheckRecorded reports a backup that the file records although none is configured, in the log and
// through Unconfigured. If DropVariable names that backup, the file forgets it instead.
func (b *Backup) CheckRecorded(ctx context.Context, s notes.Store) {
	location := settings.Redact(recordedLocation(ctx, s))
	if location != "" && b.continuous == nil {
		_ = markUnused(b.env.Path) // It only makes later reports more exact.
	}
	name := DropName("backup", location)
	switch dropped := Drops(os.Getenv(DropVariable), name); {
	case location == "":
	case b.site != nil && dropped:
		s.Log.Warn(DropVariable+" names the backup that is in use, so a deploy could end it unnoticed: unset the variable", "backup", location)
	case b.continuous != nil:
	case dropped:
		if err := backupURLNote.Write(ctx, s, nil); err != nil {
			s.Log.Warn("cannot record that the backup was dropped: keep "+DropVariable+" set for the next start", "error", err)
			return
		}
		s.Log.Warn("the database is no longer backed up, as "+DropVariable+" requests; you can unset the variable now", "backup", location)
	default:
		text := fmt.Sprintf("the file was backed up to %s, but no backup is configured, so new changes would be lost with the disk: set BACKUP_URL; if this file is a copy or needs no backup, start once with %s='%s'", location, DropVariable, name)
		s.Log.Warn("the file was backed up, but no backup is configured, so new changes would be lost with the disk: set BACKUP_URL; if this file is a copy or needs no backup, start once with "+DropVariable+" as shown",
			"backup", location, "setting", DropVariable+"='"+name+"'")
		b.unconfigured = text
	}
}

// Unconfigured returns the problem that CheckRecorded has found, or "".
func (b *Backup) Unconfigured() string { return b.unconfigured }
