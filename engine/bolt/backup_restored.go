package bolt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// fieldRestored is a field number. MarkRestored begins a new era, and stores this field in it. The
// number is odd, so older releases skip the field.
//
// The field contains three big-endian 8-byte numbers: the two numeric arguments of MarkRestored
// (opening, change), and the file's creation time. The next Open for writing replaces the era, so
// the field is gone before any new write.
const (
	fieldRestored = 1
	restoredLen   = 24
)

// restoredLockWait is how long MarkRestored waits for the lock of the file.
const restoredLockWait = 3 * time.Second

// restoredFrom identifies the last change to the original database that a restored file contains;
// see [MarkRestored] for the two fields. The zero value means unknown.
type restoredFrom struct{ opening, change uint64 }

// MarkRestored prepares a restored file so that continuous backup can resume from it. It stores in
// the file which commit of the original database was the last to be restored. The file at path must
// have been written by [Engine.Backup] or [Apply], and must not be open.
//
// Two arguments identify that commit:
//   - change is the commit's number, [engine.Change].Number.
//   - opening is the ID that the original database had when it made the commit. A database gets a
//     new random ID, [engine.Origin].Opening, each time it is opened.
//
// When the restored file is next opened for writing, its [engine.Subscriber] receives both
// arguments: Origin.Restored is set to the argument change, and Origin.Before to the argument
// opening.
//
// MarkRestored always begins a new [engine.Era] in the file. If the argument change is 0,
// MarkRestored only begins the era, and stores neither argument. MarkRestored needs no encryption
// keys, even if the file is encrypted.
func MarkRestored(path string, opening, change uint64) error {
	return markRestored(path, opening, change, time.Now())
}

func init() { boltbridge.MarkRestored = markRestored }

func markRestored(path string, opening, change uint64, taken time.Time) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	o := config{}.withDefaults()
	err = guarded(func() error {
		// Retry, because a child process that is being started holds the previous Open's lock until
		// it calls exec.
		err := system.TryLock(f, true)
		deadline := time.Now().Add(restoredLockWait)
		for errors.Is(err, engine.ErrLocked) && time.Now().Before(deadline) {
			time.Sleep(system.LockPause)
			err = system.TryLock(f, true)
		}
		if err == nil {
			err = healUnwritten(f, &o)
		}
		if err != nil {
			return errors.Join(err, f.Close())
		}
		h, err := openHandle(path, false, &o, 0, func(string, int, os.FileMode) (*os.File, error) { return f, nil })
		if err != nil {
			return errors.Join(err, f.Close())
		}
		err = writeOnce(h, &o, func(tx *txn, _ *config) error {
			if err := (restoredFrom{opening, change}).put(tx); err != nil {
				return err
			}
			return retimeFileMark(tx, taken)
		})
		if err == nil { // The disk may fill up before the file is opened.
			end, _ := h.space()
			_ = fillHoles(f, &o.seams, [2]int64{0, end}) // The file is complete without that space, and Open tries again.
		}
		return errors.Join(err, h.close())
	})
	if err != nil {
		return fmt.Errorf("mark %s as restored: %w", path, err)
	}
	return nil
}

// put begins a new era, and stores r in it unless r.change is 0. It fails if the file is not marked
// as a backup.
func (r restoredFrom) put(tx *txn) error {
	id, err := parseFile(tx.meta.get(metaFile), func() bool { return false })
	if err != nil {
		return err
	}
	if parseFileMark(tx.meta.get(metaMark)) != markBackup {
		return errors.New("the file is not a backup, or has been opened for writing since the backup was made")
	}
	counters, err := storedCounters(tx)
	if err != nil {
		return err
	}
	fields := format.AppendNoFields(nil)
	if r.change > 0 {
		var b []byte
		for _, n := range []uint64{r.opening, r.change, id.made} {
			b = binary.BigEndian.AppendUint64(b, n)
		}
		fields = format.AppendField(nil, fieldRestored, b)
	}
	_, err = beginEraWith(tx, counters.pos, fields)
	return err
}

// readRestored returns what MarkRestored has recorded, or the zero value if the file has changed
// since then. It compares the file's creation time in order to detect a salvage, which keeps the
// eras.
func readRestored(tx *txn, found *fileState) restoredFrom {
	if !tx.history.there() {
		return restoredFrom{}
	}
	k, v := tx.history.cursor().last()
	era, err := parseEra(k, v)
	if err != nil || era.After != found.counters.pos || !found.clean {
		return restoredFrom{}
	}
	_, payload, _ := format.ParseValue(v, longestMeta) // parseEra has checked both.
	b, _ := format.Field(payload[eraLen:], fieldRestored)
	if len(b) != restoredLen || binary.BigEndian.Uint64(b[16:]) != found.identity.made {
		return restoredFrom{}
	}
	return restoredFrom{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
}
