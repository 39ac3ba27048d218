// Package restored records in a restored database file which commit of the original it ends with, so
// that the continuous backup can resume from there.
package restored

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/diskspace"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/bolt/unwritten"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// fieldRestored is a field number. Mark begins a new era, and stores this field in it.
//
// The field contains three big-endian 8-byte numbers: the two numeric arguments of Mark
// (opening, change), and the file's creation time. The next Open for writing replaces the era, so
// the field is gone before any new write.
const (
	fieldRestored = 1
	restoredLen   = 24
)

// restoredLockWait is how long Mark waits for the lock of the file.
const restoredLockWait = 3 * time.Second

// From identifies the last change to the original database that a restored file contains;
// see [Mark] for the two fields. The zero value means unknown.
type From struct{ Opening, Change uint64 }

// Mark prepares a restored file so that continuous backup can resume from it. It stores in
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
// Mark always begins a new [engine.Era] in the file. If the argument change is 0,
// Mark only begins the era, and stores neither argument. Mark needs no encryption
// keys, even if the file is encrypted.
//
// The argument taken becomes the time that the file reports as engine.Identity.Left.
func Mark(path string, opening, change uint64, taken time.Time) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	err = buckets.Guarded(func() error {
		// Retry, because a child process that is being started holds the previous Open's lock until
		// it calls exec.
		err := system.TryLock(f, true)
		deadline := time.Now().Add(restoredLockWait)
		for errors.Is(err, engine.ErrLocked) && time.Now().Before(deadline) {
			time.Sleep(system.LockPause)
			err = system.TryLock(f, true)
		}
		if err == nil {
			err = unwritten.Heal(f, atomicfile.SyncFile, slog.New(slog.DiscardHandler))
		}
		if err != nil {
			return errors.Join(err, f.Close())
		}
		h, err := buckets.Open(path, buckets.Options{OpenFile: buckets.UsingFile(f)})
		if err != nil {
			return errors.Join(err, f.Close())
		}
		err = h.Write(func(tx *buckets.Tx) error {
			if err := (From{opening, change}).put(tx); err != nil {
				return err
			}
			return layout.RetimeMark(tx, taken)
		}, (*buckets.Tx).Commit)
		if err == nil { // The disk may fill up before the file is opened.
			end, _ := h.Space()
			_ = diskspace.FillHoles(f, system.Allocate, [2]int64{0, end}) // The file is complete without that space, and Open tries again.
		}
		return errors.Join(err, h.Close())
	})
	if err != nil {
		return fmt.Errorf("mark %s as restored: %w", path, err)
	}
	return nil
}

// put begins a new era, and stores r in it unless r.Change is 0. It fails if the file is not marked
// as a backup.
func (r From) put(tx *buckets.Tx) error {
	id, err := layout.ReadIdentity(tx)
	if err != nil {
		return err
	}
	if layout.ParseMark(tx.Meta.Get(buckets.MarkKey)) != layout.MarkBackup {
		return errors.New("the file is not a backup, or has been opened for writing since the backup was made")
	}
	counters, err := layout.ReadCounters(tx)
	if err != nil {
		return err
	}
	fields := format.AppendNoFields(nil)
	if r.Change > 0 {
		var b []byte
		for _, n := range []uint64{r.Opening, r.Change, id.Made} {
			b = binary.BigEndian.AppendUint64(b, n)
		}
		fields = format.AppendField(nil, fieldRestored, b)
	}
	_, err = layout.BeginEraWith(tx, counters.Pos, fields)
	return err
}

// Read returns what Mark has recorded, or the zero value if the file has changed
// since then. last is the file's last position. It compares the file's creation time in order to detect a salvage, which keeps the
// eras.
func Read(tx *buckets.Tx, id *layout.Identity, last uint64) From {
	k, v := tx.History.Cursor().Last()
	era, err := layout.ParseEra(k, v)
	if err != nil || era.After != last || layout.ParseMark(tx.Meta.Get(buckets.MarkKey)) == layout.MarkOpen {
		return From{}
	}
	_, payload, _ := format.ParseValue(v, layout.LongestMeta) // layout.ParseEra has checked both.
	b, _ := format.Field(payload[layout.EraLen:], fieldRestored)
	if len(b) != restoredLen || binary.BigEndian.Uint64(b[16:]) != id.Made {
		return From{}
	}
	return From{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
}
