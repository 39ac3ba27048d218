// Package nosync lets this module's own tests skip syncs, on systems where they cannot keep their
// files in memory. A skipped sync loses nothing unless the operating system stops.
//
// No option, flag or environment variable of an application leads here. Only internal/test/long
// calls Enable, and only in a test binary; TestHouse_Syncs checks that nothing else does.
package nosync

import (
	"os"
	"sync/atomic"
)

var enabled atomic.Bool

// Enable makes the process skip syncs from now on.
func Enable() { enabled.Store(true) }

// Enabled reports whether syncs are skipped.
func Enabled() bool { return enabled.Load() }

// Sync calls f.Sync, unless syncs are skipped. In both cases it fails if f is closed.
func Sync(f *os.File) error {
	if Enabled() {
		_, err := f.Stat()
		return err
	}
	return f.Sync()
}
