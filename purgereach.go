package savepoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file keeps Purge from silently missing the archive that has a machine's data.

// errNoArchive is only logged, because a database may have given up its archive on purpose.
var errNoArchive = errors.New("a purged machine may still have records in an archive, but the database was opened without one: if that archive still exists, call Purge again with Options.Archive or BACKUP_URL set")

// checkReach returns err if a machine must not be purged, because the move from a file to an engine
// has left its archive behind. It returns left if the purge may go ahead, but must then report that
// it has missed the machine's archive. A machine that cannot be read passes, unless the move has
// left its key store behind or a newer release is needed.
func (db *DB) checkReach(ctx context.Context, k *kind, id string) (left, err error) {
	moved, err := db.cameFromFile(ctx)
	if err != nil || db.opt.Archive != nil && !moved {
		return nil, err
	}
	defer func() {
		if errors.Is(err, ErrNotFound) || unreadable(err) && !(moved && errors.Is(err, ErrNewer)) {
			err = nil
		}
	}()
	log := db.logOf(k, id)
	stored, h, err := log.readHead(ctx)
	base := &record.Snapshot{Removed: record.Discarded}
	if err == nil && h.Base > 0 {
		base, err = log.base(ctx, h.Base)
	}
	if err != nil {
		return nil, err
	}
	archived := base.Removed == record.Archived
	if db.opt.Archive != nil {
		if archived {
			if _, err := (&unarchiver{db: db, kind: k, id: id}).get(ctx, base); errors.Is(err, archive.ErrNotFound) {
				left = errors.New("the machine was removed, but its archived records are not in Options.Archive: if the file's archive still exists, call Purge again with that one")
			}
		}
		return left, nil
	}
	archived = archived || moved && base.Removed == record.Unmarked
	if !archived && versionOf(&stored, &h).rewrites > 0 {
		archived, err = ownership.MayBeArchived(ctx, db.notes, h.Created)
	}
	if archived && !moved {
		return errNoArchive, nil
	}
	if archived {
		err = fmt.Errorf(`%w: nothing was removed, because the machine may have records in an archive: set Options.Archive to it (by default it is at BACKUP_URL, or at the file's path plus ".archive"), or to an empty one if it is gone`, ErrCompacted)
	}
	return nil, err
}

// cameFromFile reports whether the database was moved to an engine from a file with data outside it.
func (db *DB) cameFromFile(ctx context.Context) (bool, error) {
	if db.opt.Engine == nil || db.fileEngine() != nil {
		return false, nil
	}
	return ownership.CameFromFile(ctx, db.notes)
}

// rememberArchived is called before a machine's base is replaced by one that may not show that the
// machine has archived records.
func (db *DB) rememberArchived(ctx context.Context, k *kind, id string) error {
	_, h, err := db.logOf(k, id).readHead(ctx)
	if err != nil {
		return err
	}
	return ownership.NoteArchived(ctx, db.notes, h.Created)
}
