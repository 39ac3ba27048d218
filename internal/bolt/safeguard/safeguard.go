// Package safeguard works around limits of bbolt through its private fields, and contains every use
// of them. In all functions, db is a *bbolt.DB.
//
// [UnlockAfterPanic] and [Locks] keep calls from blocking after the file was truncated or while it
// is copied. [NoteGrowth] limits the file's growth during a copy.
//
// An application may select a version of bbolt with different fields, so each use needs a warning
// in [WarnIfUnsupported].
package safeguard

import (
	"log/slog"
	"reflect"
	"time"
)

// TestedVersion is the version of bbolt that go.mod requires.
const TestedVersion = "v1.5.1"

// WarnIfUnsupported logs each safeguard that does not work with db, a *bbolt.DB. No write
// transaction may be running.
func WarnIfUnsupported(log *slog.Logger, path string, db any, readOnly bool) {
	warn := func(loss string, err error) {
		log.Warn("this version of bbolt is not fully supported: build with go.etcd.io/bbolt "+TestedVersion+", or upgrade savepoint",
			"file", path, "effect", loss, "error", err)
	}
	if _, _, err := Locks(db); err != nil {
		warn("if the file is truncated or becomes unreadable while it is open, reads, writes and Close may block forever instead of failing, and a write that grows the file may wait for a program that is copying it", err)
	}
	if readOnly { // The file does not grow, and bbolt has not loaded its free list.
		return
	}
	if _, err := allocations(db); err != nil {
		warn("while the file is being copied, it may grow with every transaction, because new pages are not reused", err)
	}
}

// UnlockAfterPanic releases the locks that bbolt leaves held if it cannot read the meta pages while
// starting a read transaction, for example because another program has just truncated the file.
// These are db.metalock and a read lock on db.mmaplock. Otherwise every running transaction would
// block forever when it ends, and Close would wait for those transactions.
//
// It does nothing if the locks cannot be found, or if bbolt has released metalock itself.
func UnlockAfterPanic(db any) {
	lock, mapped, err := Locks(db)
	if err != nil {
		return // Open has logged it
	}
	for range unlockTries { // a later version of bbolt may release them itself
		if lock.TryLock() {
			lock.Unlock()
			return
		}
		time.Sleep(time.Millisecond)
	}
	mapped.RUnlock()
	lock.Unlock()
}

// unlockTries is how many milliseconds a lock must be held before it counts as abandoned. Other
// transactions hold it for microseconds.
const unlockTries = 100

// NoteGrowth tells bbolt that transaction tx appended the pages [from, to) to the file, so that
// bbolt can reuse them while an old read transaction is open, as during a copy.
//
// In that situation, bbolt reuses a freed page only if it knows that the page was allocated after
// the read transaction began. It records that only for pages taken from its free list. Without
// NoteGrowth, every transaction would grow the file once that list is empty.
//
// It does nothing if bbolt's record cannot be found. No write transaction may be running.
func NoteGrowth(db any, tx uint64, from, to int64) {
	allocs, err := allocations(db)
	if err != nil {
		return // Open has logged it
	}
	by := reflect.ValueOf(tx).Convert(allocs.Type().Elem())
	for page := from; page < to; page++ {
		allocs.SetMapIndex(reflect.ValueOf(page).Convert(allocs.Type().Key()), by)
	}
}
