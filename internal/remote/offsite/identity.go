package offsite

import (
	"context"
	"errors"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// These notes tie a database file to its locations.
var (
	chosenNote      = notes.Declare[[]byte](notes.Spec{Name: record.NoteChosen, What: "the time at which the file was restored", Encoding: notes.Raw, IfCorrupt: notes.Ignore})
	backupURLNote   = notes.Declare[[]byte](notes.Spec{Name: record.NoteBackupURL, What: "the location of the backup", Encoding: notes.Raw, IfCorrupt: notes.Fail})
	keyStoreURLNote = notes.Declare[[]byte](notes.Spec{Name: record.NoteKeyStoreURL, What: "the location of the key store", Encoding: notes.Raw, IfCorrupt: notes.Fail})
)

// NoteChosen stores the time that a restored or copied file records in its file mark. That time
// decides whether the file may replace the timeline in the backup; see [File]. It has to be stored
// at once, because Open replaces the file mark.
func NoteChosen(ctx context.Context, s notes.Store, taken time.Time) {
	if err := chosenNote.Write(ctx, s, []byte(taken.UTC().Format(time.RFC3339Nano))); err != nil {
		s.Log.Warn("cannot record when the database file was restored, so a later Open may reject it as outdated (backup.ErrStale)", "error", err)
	}
}

// Join calls [Site.Join] if the backup has a URL. The time that NoteChosen has stored replaces
// f.Chosen if it is later.
func (b *Backup) Join(ctx context.Context, s notes.Store, f File) error {
	if b.site == nil {
		return nil
	}
	note, _ := chosenNote.Read(ctx, s) // Without it, the file counts as an ordinary one.
	if at, err := time.Parse(time.RFC3339Nano, string(note)); err == nil && at.After(f.Chosen) {
		f.Chosen = at
	}
	was, _ := recorded(ctx, s)
	backedUpElsewhere := was != "" && was != b.site.Location()
	f.Misdirected = b.env.Predecessor != nil || backedUpElsewhere
	return b.withURL(b.site.Join(ctx, f, b.env.Predecessor))
}

// InheritedTag returns the ownership tag (see ownership.Claim) that the database had when it last
// used the current backup URL. A restored file can thus keep the tag of its original. ok is false
// if no tag is stored for this address, or if the backup's lease does not prove that all other
// copies of the database are out of use.
func (b *Backup) InheritedTag(ctx context.Context, s notes.Store) (tag [4]byte, ok bool) {
	if b.site == nil || !b.site.Exclusive() {
		return tag, false
	}
	note, err := backupURLNote.Read(ctx, s)
	known, err2 := endpointsNote.Read(ctx, s)
	now := b.site.address()
	recorded := err == nil && err2 == nil && len(note) > len(tag)
	if !recorded || recordedAddress(note[len(tag):], known.Backup, now) != now {
		return tag, false
	}
	return [4]byte(note), true
}

// NoteLocations stores the addresses of the backup and of the key store, and logs a warning if
// either has changed. The note for the backup also holds the tag that InheritedTag reads.
func (b *Backup) NoteLocations(ctx context.Context, s notes.Store, tag [4]byte) error {
	keys := b.env.KeyStoreURL != "" && !b.env.ReadOnly
	if b.site == nil && !keys {
		return nil
	}
	known, err := endpointsNote.Read(ctx, s)
	if err != nil {
		return err
	}
	before := known
	store := func(note notes.Note[[]byte], prefix []byte, entry *address, now address, message string) error {
		last := *entry
		*entry = now
		return note.Update(ctx, s, func(stored *[]byte) error {
			if len(*stored) > len(prefix) {
				if was := recordedAddress((*stored)[len(prefix):], last, now); was != now {
					s.Log.Warn(message, "was", was.String(), "now", now.String())
				}
			}
			*stored = append(prefix, now.Location...)
			return nil
		})
	}
	if b.site != nil {
		err = store(backupURLNote, tag[:], &known.Backup, b.site.address(),
			"the URL of the backup has changed: archived games are missing unless you copy archive/ from the old location")
	}
	if keys {
		err = errors.Join(err, store(keyStoreURLNote, nil, &known.KeyStore, addressOf(b.env.KeyStoreURL, nil),
			"the URL of the key store has changed: erasable games cannot be read unless you copy their keys from the old location"))
	}
	if err != nil || known == before {
		return err
	}
	// This comes last. Otherwise a crash could leave a copy's endpoint with the original's tag.
	return endpointsNote.Write(ctx, s, known)
}
