package bolt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// fieldRestored is a field number. markRestored begins a new era, and stores this field in it.
//
// The field contains three big-endian 8-byte numbers: the two numeric arguments of markRestored
// (opening, change), and the file's creation time. The next Open for writing replaces the era, so
// the field is gone before any new write.
const (
	fieldRestored = 1
	restoredLen   = 24
)

// restoredLockWait is how long markRestored waits for the lock of the file.
const restoredLockWait = 3 * time.Second

// restoredFrom identifies the last change to the original database that a restored file contains;
// see [markRestored] for the two fields. The zero value means unknown.
type restoredFrom struct{ opening, change uint64 }

// markRestored prepares a restored file so that continuous backup can resume from it. It stores in
// the file which commit of the original database was the last to be restored. The file at path must
// have been written by a backup or a restore, and must not be open.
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
// markRestored always begins a new [engine.Era] in the file. If the argument change is 0,
// markRestored only begins the era, and stores neither argument. markRestored needs no encryption
// keys, even if the file is encrypted.
//
// The argument taken becomes the time that the file reports as engine.Identity.Left.
func markRestored(path string, opening, change uint64, taken time.Time) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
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
			err = healUnwritten(f, atomicfile.SyncFile, slog.New(slog.DiscardHandler))
		}
		if err != nil {
			return errors.Join(err, f.Close())
		}
		h, err := openHandle(path, handleOptions{openFile: usingFile(f)})
		if err != nil {
			return errors.Join(err, f.Close())
		}
		err = h.write(func(tx *txn) error {
			if err := (restoredFrom{opening, change}).put(tx); err != nil {
				return err
			}
			return retimeFileMark(tx, taken)
		}, (*txn).commit)
		if err == nil { // The disk may fill up before the file is opened.
			end, _ := h.space()
			_ = fillHoles(f, system.Allocate, [2]int64{0, end}) // The file is complete without that space, and Open tries again.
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

// readRestored returns what markRestored has recorded, or the zero value if the file has changed
// since then. last is the file's last position. It compares the file's creation time in order to detect a salvage, which keeps the
// eras.
func readRestored(tx *txn, id *fileIdentity, last uint64) restoredFrom {
	k, v := tx.history.cursor().last()
	era, err := parseEra(k, v)
	if err != nil || era.After != last || parseFileMark(tx.meta.get(metaMark)) == markOpen {
		return restoredFrom{}
	}
	_, payload, _ := format.ParseValue(v, longestMeta) // parseEra has checked both.
	b, _ := format.Field(payload[eraLen:], fieldRestored)
	if len(b) != restoredLen || binary.BigEndian.Uint64(b[16:]) != id.made {
		return restoredFrom{}
	}
	return restoredFrom{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
}
