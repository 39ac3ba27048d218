package layout

import (
	"encoding/binary"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

// CleanupNote is the name of the engine's note that holds a [Cleanup]. It describes the bytes of one
// file and not the database, so it must never be copied to a file that has other pages.
const CleanupNote = "cleanup"

// Cleanup records whether a file may hold bytes that should no longer be readable. The zero value
// stands for a missing or corrupt note.
type Cleanup struct {
	// Since is when the oldest erasure happened that no vacuum has followed, in microseconds since
	// 1970. It is 0 if no vacuum is owed.
	Since int64
	// Purged is the result of [Counters.Purged] when the file last had no erased bytes. It reveals
	// the purges of a release that does not know this note.
	Purged    uint64
	Encrypted bool // the buckets hold no plaintext
}

const cleanupLen = 17

// Purged returns how many machines have been purged in the life of the database.
func (c *Counters) Purged() uint64 { return c.Number - c.Machines }

// ReadCleanup returns the file's Cleanup.
func ReadCleanup(tx *buckets.Tx) Cleanup {
	stored := tx.Meta.Get(NoteKey(CleanupNote))
	if stored == nil {
		return Cleanup{}
	}
	b, err := ParseNote(tx.Keys, stored, CleanupNote)
	if err != nil || len(b) < cleanupLen {
		return Cleanup{}
	}
	return Cleanup{Since: int64(binary.BigEndian.Uint64(b)), Purged: binary.BigEndian.Uint64(b[8:]), Encrypted: b[16] == 1}
}

// Put stores c, unless the file has it already.
func (c Cleanup) Put(tx *buckets.Tx) error {
	if c == ReadCleanup(tx) {
		return nil
	}
	b := make([]byte, cleanupLen)
	binary.BigEndian.PutUint64(b, uint64(c.Since))
	binary.BigEndian.PutUint64(b[8:], c.Purged)
	if c.Encrypted {
		b[16] = 1
	}
	return PutNote(tx, CleanupNote, b)
}
