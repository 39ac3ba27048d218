package savepoint

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/record"
)

// Names of the notes that keep track of projections.
const (
	noteProjections = record.NoteProjections // a list of enrolledProjection
	notePurges      = record.NotePurges      // a list of unreadPurge
	noteTimeline    = record.NoteTimeline    // a list of timelineStart
	noteLease       = record.NoteLease       // see package lease
)

// An enrolledProjection is the stored entry for a projection that project.Run has been called for.
// The projection's position is stored separately, where FeedPos reads it.
type enrolledProjection struct {
	Name     []byte // not necessarily UTF-8
	Timeline int64  // the Time of the latest timelineStart that it has been told about

	Goal    uint64        // retention is waiting for the projection to get here; 0 if it is not
	Since   time.Duration // when the wait began, on the clock of [ages]
	Expired bool          // the wait has exceeded Options.RetainUnread
	At      uint64        // the position of the projection when the wait expired
}

// enrollProjection adds a name to the list of projections.
func (db *DB) enrollProjection(ctx context.Context, name string) error {
	return updateList(ctx, db, noteProjections, func(all []enrolledProjection) []enrolledProjection {
		if slices.ContainsFunc(all, func(p enrolledProjection) bool { return string(p.Name) == name }) {
			return all
		}
		return append(all, enrolledProjection{Name: []byte(name)})
	})
}

// projectionPositions returns the saved position of each enrolled projection. An invalid position
// counts as 0.
func (db *DB) projectionPositions(ctx context.Context) (map[string]uint64, error) {
	all, _, err := readList[enrolledProjection](ctx, db, noteProjections)
	if err != nil {
		return nil, err
	}
	positions := make(map[string]uint64, len(all))
	for _, p := range all {
		pos, err := db.feedPos(ctx, string(p.Name))
		if _, foreign := errors.AsType[*HistoryError](err); err != nil && !foreign && !isCorruptNote(err) {
			return nil, err
		}
		positions[string(p.Name)] = pos
	}
	return positions, nil
}

func isCorruptNote(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, engine.ErrDamaged)
}

// readList returns the list in a note, and the stored bytes. A corrupt note is logged and removed,
// because it would otherwise block Purge, retention and all projections for good.
func readList[T any](ctx context.Context, db *DB, note string) (list []T, stored []byte, err error) {
	stored, err = db.eng.Note(ctx, note)
	if err == nil && stored != nil {
		err = codec.Unmarshal(stored, &list)
	} else if !isCorruptNote(err) {
		return nil, nil, err
	}
	if err != nil {
		db.log.Error("discarding corrupt metadata that tracks projections: restart the projections, and rebuild any that had not read all records yet; the machines' records are not affected", "note", note, "error", err)
		return nil, nil, db.setNote(ctx, note, nil)
	}
	return list, stored, nil
}

// updateList atomically changes the list in a note. After a conflict it calls change again.
func updateList[T any](ctx context.Context, db *DB, note string, change func([]T) []T) error {
	for {
		list, old, err := readList[T](ctx, db, note)
		if err != nil {
			return err
		}
		var value []byte
		if list = change(list); len(list) > 0 {
			if value, err = codec.Marshal(list); err != nil {
				return err
			}
		}
		if bytes.Equal(value, old) {
			return nil
		}
		if swapped, err := db.swapNote(ctx, note, old, value); swapped || err != nil {
			return err
		}
	}
}
