package offsite

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Rekey rewrites the file, but not the backup's full copy, so a restore of the latest state needs
// the old encryption keys until there is a new copy. A note lists those keys from before the
// rewrite until that copy is stored. Whenever the process stops in between, the next one makes the
// copy.

var retiredNote = notes.Declare[[]retiredKey](notes.Spec{Name: record.NoteRetiredKeys, What: "the list of replaced encryption keys", IfCorrupt: notes.Warn,
	Effect: "KeyUse may omit a key that the continuous backup needs: keep all keys until the backup has a new full copy"})

type retiredKey struct {
	Key uint32
	// BackedUp means that the backup was running during Rekey, or that the file has been used with
	// a backup's URL. Otherwise there may still be one: the command opens a file without its
	// backup.
	BackedUp bool
}

// RetireKeys records the keys that Rekey is about to replace.
func (b *Backup) RetireKeys(ctx context.Context, s notes.Store, file boltbridge.File) error {
	current, err := b.env.Encryption.Current()
	if err != nil {
		return nil // Rekey reports it.
	}
	used, err := file.Keys()
	if err != nil {
		return err
	}
	url, err := backupURLNote.Read(ctx, s)
	backedUp := b.continuous != nil || len(url) > 0 || err != nil
	return retiredNote.Update(ctx, s, func(retired *[]retiredKey) error {
		*retired = slices.DeleteFunc(*retired, func(r retiredKey) bool { return slices.Contains(used, r.Key) })
		for _, id := range used {
			if id != current.ID() {
				*retired = append(*retired, retiredKey{id, backedUp})
			}
		}
		return nil
	})
}

// AddRetiredKeys adds an entry without values to use for each key that only the backup needs.
func (b *Backup) AddRetiredKeys(ctx context.Context, s notes.Store, use []engine.KeyUse) ([]engine.KeyUse, error) {
	retired, err := retiredNote.Read(ctx, s)
	o := b.env.Options
	configured := o.URL != "" || o.Target != nil
	for _, r := range retired {
		i, listed := slices.BinarySearchFunc(use, r.Key, func(u engine.KeyUse, id uint32) int { return cmp.Compare(u.Key, id) })
		backupNeedsKey := r.BackedUp || configured
		if backupNeedsKey && !listed {
			use = slices.Insert(use, i, engine.KeyUse{Key: r.Key})
		}
	}
	return use, err
}

// ReleaseKeys requests a full copy if the backup needs keys that the file does not, and removes
// them from the note once the copy is stored. The result is closed when that has ended. It is nil
// if there is nothing to do.
func (b *Backup) ReleaseKeys(ctx context.Context, s notes.Store, file boltbridge.File) (<-chan struct{}, error) {
	if b.continuous == nil {
		return nil, nil
	}
	retired, err := retiredNote.Read(ctx, s)
	if len(retired) == 0 {
		return nil, err
	}
	used, err := file.Keys()
	retired = slices.DeleteFunc(retired, func(r retiredKey) bool { return slices.Contains(used, r.Key) })
	if err != nil || len(retired) == 0 {
		return nil, err
	}
	stored := b.continuous.RequestCopy()
	ended := make(chan struct{})
	started := b.env.Tasks.Go("release replaced encryption keys", func(ctx context.Context) {
		defer close(ended)
		select {
		case <-stored:
		case <-ctx.Done():
			return
		}
		err := retiredNote.Update(ctx, s, func(now *[]retiredKey) error {
			*now = slices.DeleteFunc(*now, func(r retiredKey) bool { return slices.Contains(retired, r) })
			return nil
		})
		if err != nil && ctx.Err() == nil {
			s.Log.Warn("cannot record that the continuous backup no longer needs the replaced encryption keys, so KeyUse lists them until the next start or Rekey", "error", err)
		}
	})
	if !started {
		return nil, engine.ErrClosed
	}
	return ended, nil
}

// AwaitRelease calls ReleaseKeys and waits for the copy. It stops waiting, without an error, if the
// backup is not working or ctx is done; the copy then follows in the background.
func (b *Backup) AwaitRelease(ctx context.Context, s notes.Store, file boltbridge.File) error {
	ended, err := b.ReleaseKeys(ctx, s, file)
	if ended == nil {
		return err
	}
	began := time.Now()
	for {
		select {
		case <-ended:
			return nil
		case <-ctx.Done():
		case <-time.After(pollEvery):
		}
		if why := cmp.Or(context.Cause(ctx), b.stallReason(began)); why != nil {
			s.Log.Warn("the file has been re-encrypted, but its continuous backup still needs the old encryption keys: keep them until KeyUse no longer lists them", "error", why)
			return nil
		}
	}
}

// stallReason returns the reason why a full copy that was requested at the given time cannot be
// expected soon, or nil.
func (b *Backup) stallReason(requested time.Time) error {
	if now := b.continuous.Stats(); now.Error != "" || now.CopyError != "" {
		return errors.New(cmp.Or(now.Error, now.CopyError))
	}
	if time.Since(requested) < takeoverGrace {
		return nil
	}
	// The backup reports no error while it is not running.
	if b.site != nil {
		return b.site.Held()
	}
	if b.env.Predecessor != nil {
		select {
		case <-b.env.Predecessor:
		default:
			return errors.New("the previous server has not finished its part of the backup")
		}
	}
	return nil
}
