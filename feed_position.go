package savepoint

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// PositionText encodes a record's position as a string, for readers that store it outside this
// file, such as in the database of a read model. Restoring a backup causes positions to be reused
// for different records. The string therefore also identifies the file's current history, so that
// [DB.ParsePosition] can detect that the file has since been restored or replaced.
//
// If pos comes from another process, and this one has not read that far, PositionText queries the
// store and waits for up to five seconds.
func (db *DB) PositionText(pos uint64) string {
	return base64.RawURLEncoding.EncodeToString(db.appendPosition(nil, pos))
}

// ParsePosition decodes a string from [DB.PositionText] and returns the position from which
// [DB.Feed] continues. The error is a [*HistoryError] if the records up to that position are not
// the ones that existed when the string was made. This happens if a backup has been restored since,
// or if the string comes from another file. The error matches ErrBadCursor if the string is
// invalid.
func (db *DB) ParsePosition(ctx context.Context, text string) (uint64, error) {
	if db.closed.Load() {
		return 0, ErrClosed
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	var pos uint64
	if err == nil {
		if pos, b, err = db.cutPosition(ctx, b); err != nil && !isBadPosition(err) {
			return 0, outwardf("check position %d: %w", pos, err)
		}
	}
	if he, ok := errors.AsType[*HistoryError](err); ok {
		return 0, he
	}
	if err != nil || len(b) > 0 {
		return 0, fmt.Errorf("%w: %.40q was not returned by PositionText", ErrBadCursor, text)
	}
	return pos, nil
}

// A HistoryError reports that a reader's saved position is no longer valid, because this file does
// not contain the same records that the reader saw up to that position. This happens after a backup
// is restored. The records that the reader saw after Common may not exist in this file, and their
// positions may be used for other records.
type HistoryError struct {
	// At is the reader's saved position.
	At uint64
	// Common is the last position up to which this file is known to contain the records that the
	// reader saw. Undo whatever was built from the records after Common, and resume reading after
	// Common. A value of 0 means that no such position is known, and you must read again from the start.
	//
	// Common can be earlier than the end of the restored backup if the database was opened more than
	// once between the backup and At, because a saved position holds only a sample of the history.
	Common uint64
}

func (e *HistoryError) Error() string {
	if e.Common == 0 {
		return fmt.Sprintf("savepoint: position %d is from another timeline (was a backup restored?); restart from 0", e.At)
	}
	return fmt.Sprintf("savepoint: position %d is from another timeline (was a backup restored?); resume from %d, the last common position", e.At, e.Common)
}

// positionEras is the maximum number of eras (see [engine.Era]) that are encoded with a position.
// Only a sample of the eras up to the position is encoded: the latest, the 2nd, 4th, 8th and so on
// up to the 512th latest, and the oldest. The sample lets commonPosition find a shared position
// even after a very old backup has been restored.
const positionEras = 11

// appendPosition appends to b a position and a sample of the eras (see [engine.Era]) up to it,
// latest first. The layout is:
//   - the position, as a uvarint;
//   - the number of eras, as a uvarint;
//   - for each era, its ID in 8 bytes, and then a boundary as a uvarint.
//
// The boundary is the last position of the next older era in the sample. The oldest era has no such
// neighbor, so its boundary is the last position assigned before it began.
func (db *DB) appendPosition(b []byte, pos uint64) []byte {
	var eras []engine.Era
	list := func(era engine.Era, end uint64) {
		if n := len(eras); n > 0 {
			eras[n-1].After = end
		}
		eras = append(eras, era)
	}
	var oldest engine.Era
	end, oldestEnd, gave := pos, pos, 0 // end is the last position of the next era that assigned any
	for _, era := range slices.Backward(db.erasUpTo(pos)) {
		if era.After >= end {
			continue
		}
		if gave++; gave&(gave-1) == 0 {
			list(era, end)
		}
		oldest, oldestEnd, end = era, end, era.After
	}
	if gave&(gave-1) != 0 {
		list(oldest, oldestEnd)
	}
	b = binary.AppendUvarint(b, pos)
	b = binary.AppendUvarint(b, uint64(len(eras)))
	for _, era := range eras {
		b = binary.BigEndian.AppendUint64(b, era.ID)
		b = binary.AppendUvarint(b, era.After)
	}
	return b
}

// erasUpTo returns a list of eras that includes the one in which pos was assigned.
func (db *DB) erasUpTo(pos uint64) []engine.Era {
	w, ok := contract.As[engine.Witness](db.eng)
	if !ok {
		return db.eras
	}
	if f, ok := contract.As[engine.Feeder](db.eng); ok && db.owner == nil && pos > w.Witnessed().Last {
		ctx, cancel := context.WithTimeout(db.background, 5*time.Second)
		defer cancel()
		_, _ = f.History(ctx) // At worst, outdated eras cause a HistoryError later.
	}
	return w.Witnessed().Eras
}

var errPosition = errors.New("invalid position")

// isBadPosition reports whether an error from cutPosition is about the position, as opposed to a
// failure to read the store.
func isBadPosition(err error) bool {
	_, diverged := errors.AsType[*HistoryError](err)
	return diverged || errors.Is(err, errPosition)
}

// cutPosition reads the output of appendPosition from the front of b. The error is a *HistoryError
// if the position belongs to another history.
func (db *DB) cutPosition(ctx context.Context, b []byte) (pos uint64, rest []byte, err error) {
	pos, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, errPosition
	}
	b = b[n:]
	count, n := binary.Uvarint(b)
	if n <= 0 || count > positionEras {
		return 0, nil, errPosition
	}
	b = b[n:]
	eras := make([]engine.Era, count)
	for i := range eras {
		if len(b) < 8 {
			return 0, nil, errPosition
		}
		after, n := binary.Uvarint(b[8:])
		if n <= 0 {
			return 0, nil, errPosition
		}
		eras[i] = engine.Era{ID: binary.BigEndian.Uint64(b), After: after}
		b = b[8+n:]
	}
	return pos, b, db.checkPosition(ctx, pos, eras)
}

// checkPosition returns a *HistoryError if pos, which was assigned in eras[0], does not belong to
// this file's history. eras is sorted latest first. Without eras, it can only check that the file
// has reached pos.
func (db *DB) checkPosition(ctx context.Context, pos uint64, eras []engine.Era) error {
	f, ok := contract.As[engine.Feeder](db.eng)
	if !ok || pos == 0 {
		return nil
	}
	have, err := f.History(ctx)
	if err != nil {
		return err
	}
	if common := commonPosition(have, pos, eras); common < pos {
		return &HistoryError{At: pos, Common: common}
	}
	return nil
}

// commonPosition compares the file's own history (have) with the history in which pos was assigned
// (eras, the list that appendPosition encodes). It returns the last position, at most pos, up to
// which the two are known to have the same records, or 0 if none is known.
func commonPosition(have engine.History, pos uint64, eras []engine.Era) uint64 {
	if len(eras) == 0 && pos <= have.Last {
		return pos
	}
	upTo := pos
	for _, era := range eras {
		i := slices.IndexFunc(have.Eras, func(e engine.Era) bool { return e.ID == era.ID })
		if i < 0 {
			upTo = era.After
			continue
		}
		end := have.Last
		if i+1 < len(have.Eras) {
			end = have.Eras[i+1].After
		}
		return min(upTo, end)
	}
	return 0
}

// readEras reads the file's eras (see [engine.Era]) and its last position. The eras do not change
// while the file is open, unless the engine is an [engine.Witness].
func (db *DB) readEras() error {
	f, ok := contract.As[engine.Feeder](db.eng)
	if !ok {
		return nil
	}
	h, err := f.History(context.Background())
	db.eras, db.lastPos = h.Eras, h.Last
	db.metrics.recorded.Store(h.Last)
	if c, ok := db.eng.(*contract.Checked); ok {
		c.Begin(h.Last)
	}
	if err != nil {
		return fmt.Errorf("read the metadata that identifies the database's history of record positions: %w", err)
	}
	return nil
}
