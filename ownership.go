package savepoint

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/erasure"
	"github.com/liap-tui/savepoint/internal/ownership"
)

// owns reports whether an archive segment belongs to this database, which may therefore delete it.
func (db *DB) owns(s *archive.Segment, h *outsideHistory) bool {
	return db.opt.OnlyUser || s.Owner == db.tag() || s.Owner == "" && len(db.claim.Older) == 0 && h.has(s.To, s.Digest)
}

// mayOwn reports whether an archive segment of uncertain ownership could hold records of this
// database. That is so if the segment was stored by a database from which this one was copied, or
// by the first release of savepoint, which recorded no owner.
func (db *DB) mayOwn(s *archive.Segment) bool {
	return s.Owner == "" && db.claim.Untagged ||
		slices.ContainsFunc(db.claim.Older, func(tag [4]byte) bool { return s.Owner == hex.EncodeToString(tag[:]) })
}

// tag returns, in hex, the identifier with which this database marks the data that it stores
// outside its file.
func (db *DB) tag() string { return hex.EncodeToString(db.claim.Tag[:]) }

// mayBelongToOthers returns an error that explains why data outside the file may belong to another
// database and must not be deleted. It returns nil if Options.OnlyUser allows the deletion.
func (db *DB) mayBelongToOthers() error {
	const only = "if no other database needs the data, set Options.OnlyUser (OUTSIDE_ONLY_USER=true) and repeat the call"
	switch {
	case db.opt.OnlyUser:
		return nil
	case db.claim.Other != "":
		return fmt.Errorf("this database is a copy, and %s may need the data: %s", db.claim.Other, only)
	}
	return fmt.Errorf("the data was stored by the first released version of savepoint, which did not record which database owns it: %s", only)
}

// readClaim reads the database's claim: the note that identifies which data in the key store, the
// archive and the mirrors belongs to this database. It updates the claim if the file has been moved
// or copied since the last Open.
func (db *DB) readClaim() {
	if db.opt.KeyStore == nil && db.opt.Archive == nil && len(db.opt.Mirrors) == 0 {
		return
	}
	var place ownership.Place
	if db.opt.Engine == nil && db.path != Memory {
		place = ownership.PlaceOf(db.path)
	}
	err := db.noteClaim(place)
	if err == nil {
		err = db.noteLocations()
	}
	if err != nil {
		db.claim.Other = "another database"
		db.log.Warn("cannot record which data in the key store, archive and mirrors belongs to this database, so Purge will not delete the data that is already stored there", "error", err)
	}
	if db.erasure != nil {
		db.erasure.Belong(erasure.Owner{Tag: db.claim.Tag, Refuses: db.mayBelongToOthers})
	}
}

// claimNewFile records that a vacuum has replaced the database's file. Otherwise the new file would
// count as a copy after being renamed or moved to another host.
func (db *DB) claimNewFile() {
	c, ctx := db.claim, context.Background()
	if c.Place.Path == "" {
		return
	}
	c.Place = ownership.PlaceOf(c.Place.Path)
	old, err := db.eng.Note(ctx, noteClaim)
	b, encoded := c.Bytes()
	if err = errors.Join(err, encoded); err == nil {
		_, err = db.eng.SwapNote(ctx, noteClaim, old, b)
	}
	if err != nil {
		db.log.Warn("cannot record that the new file written by Vacuum is the original database: do not move the file before it is next opened, or it will be treated as a copy, and Purge will not delete its existing data from the key store, archive and mirrors", "path", db.path, "error", err)
	}
}

func (db *DB) noteClaim(place ownership.Place) error {
	for { // Another process may update the note concurrently.
		old, err := db.eng.Note(db.background, noteClaim)
		if err != nil {
			return err
		}
		if db.claim, err = ownership.Parse(old); err != nil {
			return err
		}
		if db.opt.ReadOnly {
			return nil
		}
		if tag, ok := db.inheritedTag(); ok && old != nil {
			if !db.claim.Inherit(tag, place) {
				return nil
			}
		} else if !db.claim.MoveTo(place, ownership.Taken) {
			return nil
		}
		if old == nil {
			err := db.eng.Scan(db.background, "", "", 1, func(string, engine.Head) error { db.claim.Untagged = true; return nil })
			if err != nil {
				return err
			}
		}
		b, err := db.claim.Bytes()
		if err != nil {
			return err
		}
		if swapped, err := db.eng.SwapNote(db.background, noteClaim, old, b); swapped || err != nil {
			return err
		}
	}
}
