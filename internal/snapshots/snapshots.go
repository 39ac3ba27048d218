// Package snapshots decides which snapshots of a machine are kept.
package snapshots

import (
	"cmp"
	"math/bits"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/record"
)

// Index lists a machine's snapshots, including queued ones, for pruning. It is immutable: its
// methods return a new Index, so that a write that is rolled back can restore the old one.
type Index struct {
	All []Entry // ordered by seq
}

// Entry is one snapshot in an Index.
type Entry struct {
	Seq     uint64
	Version uint64
	Taken   int64 // when it was taken, in Unix microseconds
	Pinned  bool
	Saved   bool // see record.Snapshot
	Removed record.Removal
	Costly  bool // it was stored because the records before it are slow to replay
	Tags    []string
}

// EntryOf returns the entry of a stored snapshot.
func EntryOf(s *record.Snapshot) Entry {
	return Entry{Seq: s.Seq, Version: s.Version, Taken: s.Time, Pinned: s.Pinned, Saved: s.Saved, Removed: s.Removed,
		Costly: s.Reason == record.SnapshotReplayTime, Tags: s.Tags}
}

// Find returns the index in All of the entry with this seq, and reports whether it exists.
func (x *Index) Find(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(x.All, seq, func(e Entry, seq uint64) int { return cmp.Compare(e.Seq, seq) })
}

// With returns the index with e, which replaces an entry of the same seq.
func (x *Index) With(e Entry) *Index {
	i, found := x.Find(e.Seq)
	if found {
		all := slices.Clone(x.All)
		all[i] = e
		return &Index{all}
	}
	return &Index{slices.Insert(slices.Clip(x.All), i, e)}
}

// Without returns the index without the snapshots in drop.
func (x *Index) Without(drop ...uint64) *Index {
	return &Index{slices.DeleteFunc(slices.Clone(x.All), func(e Entry) bool { return slices.Contains(drop, e.Seq) })}
}

// Policy specifies which snapshots are kept.
type Policy struct {
	Newest int           // keep this many of the latest; negative keeps all
	Spread bool          // also keep earlier ones, more sparsely the older they are
	MaxAge time.Duration // if positive, keep none that is older
}

// Prune returns the seqs of the snapshots that the policy does not keep. It always keeps the
// snapshot at base, pinned and tagged snapshots, the last snapshot of each earlier version, and the
// latest of the remaining ones.
func (x *Index) Prune(p Policy, base uint64, now int64) (drop []uint64) {
	counted := 0
	for i, e := range slices.Backward(x.All) {
		if e.Pinned || len(e.Tags) > 0 || e.Seq == base || i+1 < len(x.All) && x.All[i+1].Version != e.Version {
			continue
		}
		counted++
		tooMany := p.Newest >= 0 && counted > p.Newest && !(p.Spread && x.opensStretch(i))
		tooOld := p.MaxAge > 0 && now-e.Taken > p.MaxAge.Microseconds()
		if counted > 1 && (tooMany || tooOld) {
			drop = append(drop, e.Seq)
		}
	}
	return drop
}

// The log is divided into stretches, which get longer toward the past.
const (
	shortestStretch = 1024 // in records; replaying this many takes a millisecond or two
	stretchesBack   = 8    // a longer stretch lies at least this many of its lengths before the latest snapshot
	costlyBack      = 32   // the same for a costly snapshot, whose stretch has no minimum length
)

// opensStretch reports whether snapshot i is the first in its stretch of the log. A stretch's
// length is a power of two, and it starts at a multiple of its length. As the log grows, two
// stretches therefore merge into one, whose first snapshot has been kept.
func (x *Index) opensStretch(i int) bool {
	seq := x.All[i].Seq
	back := x.All[len(x.All)-1].Seq - seq
	length := max(shortestStretch, back/stretchesBack)
	if x.All[i].Costly {
		length = max(1, back/costlyBack)
	}
	shift := bits.Len64(length) - 1
	return i == 0 || x.All[i-1].Seq>>shift != seq>>shift
}
