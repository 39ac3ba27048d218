package exchange

import "github.com/liap-tui/savepoint/internal/storage/record"

// A Stamp identifies the state of a machine. Every record changes it, and so does a redaction.
// Snapshots and compaction do not. The fields are those of record.Head.
type Stamp struct {
	Seq, Life       uint64
	Digest          [16]byte
	Created, Active int64
	Deleted         bool
	Origins         record.Origins
}

// Exists reports whether the machine has records, and is not deleted.
func (s Stamp) Exists() bool { return s.Seq > 0 && !s.Deleted }

// A KeepWrite is an Update by package keep. It is valid during the Update's callback.
type KeepWrite interface {
	// Stamp returns the machine's stamp, including the records of this write.
	Stamp() Stamp
	// OnlyMaintainedSince reports whether only migrations and marks are known to lead from an
	// earlier stamp to the start of this write. If the log no longer has those records, the error
	// is savepoint.ErrCompacted.
	OnlyMaintainedSince(Stamp) (bool, error)
	// OriginsOf returns the machines that another machine of the kind was forked from.
	OriginsOf(id string) (record.Origins, error)
	// LeavesNewerPhase reports whether from is a phase of a release that was rolled back, and to is
	// one that Legal lists. Such a change is always legal.
	LeavesNewerPhase(from, to string) bool
	// TagNewGame adds record.TagNewGame to the records that follow.
	TagNewGame()
}
