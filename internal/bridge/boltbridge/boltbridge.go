// Package boltbridge gives the library and tests access to operations and settings that
// package bolt does not export.
package boltbridge

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/unexported"
)

// File provides the unexported operations of a *bolt.Engine. Most serve a quick handover.
type File interface {
	// Prepare does part of Close's work in advance, while commits continue. That work is mainly a
	// checkpoint of the journal. leaving means that another process is waiting for the file, so
	// that every millisecond of Close counts. Prepare then checkpoints even a small journal, and
	// releases the file's mapped pages.
	Prepare(ctx context.Context, leaving bool) error
	// Stopped returns an error that matches engine.ErrStopped if the file must be opened again
	// before it accepts writes, and otherwise nil. If the file is read-only because the disk was
	// full at Open, that is so only once the disk has space, because a restart is of no use earlier.
	Stopped() error
	// KeepSpace makes Close leave the journal and the file at their current sizes.
	KeepSpace()
	// ComparedHeads returns the checksum of the heads with which Close has left the file. It returns
	// "" unless this process has found that the heads match their checksum.
	ComparedHeads() string
	// TrustHeads lets reads and writes of single machines proceed while the heads are compared with
	// their checksum, if the file is as the process that reported sum has closed it.
	TrustHeads(sum string)
	// RunningCheckpoint returns a function that waits for the checkpoint in progress, or nil if
	// there is none.
	RunningCheckpoint() (await func())
	// Protection reports how the engine was configured to protect its data.
	Protection() Protection
	// Keys returns the IDs of the encryption keys without which the file does not open.
	Keys() ([]uint32, error)
	// KeyChecks returns the encryption.Key.Check of each of those keys, by ID.
	KeyChecks() (map[uint32][8]byte, error)

	// Cleanup reports what has yet to be removed from the file. It never blocks.
	Cleanup() Cleanup
	// Content returns how many bytes a vacuum would copy.
	Content() int64
	// EncryptRest encrypts the values from before the file had a key, if there are any.
	EncryptRest(ctx context.Context) error
	// VacuumIfOwed vacuums the file if it holds erased bytes, and reports whether it has. Unlike
	// Vacuum, it fails if the free pages may help to repair the file.
	VacuumIfOwed(ctx context.Context, rate int64) (replaced bool, err error)
}

// Cleanup describes the bytes of a file that should no longer be readable.
type Cleanup struct {
	Since     time.Time // of the oldest erasure that no vacuum has followed; zero if there is none
	Plaintext bool      // there are keys, but some values may be unencrypted
}

// Protection describes how a database's data is protected.
type Protection struct{ Encrypted, BackedUp bool }

// FileOf returns the File of an engine of package bolt, or of a type that embeds one. It returns
// nil for anything else.
func FileOf(engine any) File {
	if e, ok := engine.(unexported.Holder[File]); ok {
		return unexported.Get(e)
	}
	return nil
}

// OpenReleased is like bolt.Open, for a file that another server has just closed. To start quickly,
// it always defers the checks of the file's pages. bolt.Open defers them only for large files.
//
// It is a variable, which package bolt sets, because two public types cross: options is a
// *bolt.Options, and the result is a *bolt.Engine.
var OpenReleased func(path string, options any) (engine.Engine, error)

// MarkRestored marks the file at path as restored from a backup, and sets the time that it reports
// as engine.Identity.Left. It is a variable, which package bolt sets, because no engine is open.
var MarkRestored func(path string, opening, change uint64, taken time.Time) error
