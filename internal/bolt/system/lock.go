package system

import (
	"errors"
	"os"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// LockPause is the time between two attempts to lock a file. It is short because players may be
// waiting for the server to get the lock.
const LockPause = 2 * time.Millisecond

// LockUntil is like [TryLock], but tries again until the deadline while the lock is taken.
func LockUntil(f *os.File, exclusive bool, deadline time.Time) error {
	for {
		err := TryLock(f, exclusive)
		if !errors.Is(err, engine.ErrLocked) {
			return err
		}
		if time.Now().After(deadline) {
			return err
		}
		time.Sleep(LockPause)
	}
}
