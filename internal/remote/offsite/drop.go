package offsite

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/liap-tui/savepoint/internal/remote/ownership"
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

// recorded returns the location of the backup that the file was last used with, or "", and the
// database's ownership tag at that time.
func recorded(ctx context.Context, s notes.Store) (location string, tag [4]byte) {
	note, _ := backupURLNote.Read(ctx, s) // NoteLocations reports a corrupt note.
	n := copy(tag[:], note)
	return string(note[n:]), tag
}

// RequireRecorded returns an error if the file records a backup although none is configured, unless
// the file is a copy in another place. If DropVariable names that backup, the file forgets it
// instead. Call it before the database's claim is updated.
func (b *Backup) RequireRecorded(ctx context.Context, s notes.Store) error {
	location, tag := recorded(ctx, s)
	if location == "" || b.continuous != nil {
		return nil
	}
	// The lease file also recognizes a disk that has moved to another host and path.
	original := localLeaseFile(b.env.Path).Location == location || ownership.InPlace(ctx, s, tag, b.env.Path)
	location = settings.Redact(location)
	name := DropName("backup", location)
	dropped := Drops(os.Getenv(DropVariable), name)
	if original && !dropped && !b.env.Returning {
		return fmt.Errorf("the file is backed up to %s, but no backup is configured: set BACKUP_URL (to give up that backup and its archive, start once with %s='%s')", location, DropVariable, name)
	}
	_ = markUnused(b.env.Path) // It only makes later reports more exact.
	if !original && !dropped {
		return nil
	}
	switch err := backupURLNote.Write(ctx, s, nil); {
	case err != nil: // A full disk must not keep the database from opening.
		s.Log.Warn("cannot record that the backup has ended: set "+DropVariable+" as shown for the next start", "setting", DropVariable+"='"+name+"'", "error", err)
	case dropped:
		s.Log.Warn("the database is no longer backed up, as "+DropVariable+" requests; you can unset the variable now", "backup", location)
	default:
		s.Log.Warn("the backup that the failed deploy began has ended", "backup", location)
	}
	return nil
}

// WarnOfRecorded reports a copy that runs without the backup of its original, in the log and through
// Unconfigured. It also logs a value of DropVariable that is left over.
func (b *Backup) WarnOfRecorded(ctx context.Context, s notes.Store) {
	location, _ := recorded(ctx, s)
	location = settings.Redact(location)
	name := DropName("backup", location)
	switch dropped := Drops(os.Getenv(DropVariable), name); {
	case location == "":
	case b.site != nil && dropped:
		s.Log.Warn(DropVariable+" names the backup that is in use, so a deploy could end it unnoticed: unset the variable", "backup", location)
	case b.continuous == nil && !dropped:
		const text = "this copy of a file that was backed up has no backup, so new changes would be lost with the disk: set BACKUP_URL; if it needs no backup, start once with "
		setting := DropVariable + "='" + name + "'"
		s.Log.Warn(text+DropVariable+" as shown", "backup", location, "setting", setting)
		b.unconfigured = text + setting
	}
}

// Unconfigured returns the problem that WarnOfRecorded has found, or "".
func (b *Backup) Unconfigured() string { return b.unconfigured }
