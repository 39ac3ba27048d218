// Package snapshots decides which snapshots of a machine are kept.
package snapshots

import (
	"cmp"
	"math/bits"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/record"
)

// Index is what pruning needs to know of a machine's snapshots, queued ones included. It is never changed in place: the methods
// return a new one, so that a write that is rolled back can put the old one back.
type Index struct {
	All []Entry // ordered by seq
}

// Entry is one snapshot in an Index.
type Entry struct {
	Seq     uint64
	Version uint64
	Taken   int64 // when, in microseconds since 1970
	Pinned  bool
	Saved   bool // see record.Snapshot
	Costly  bool // it was stored because the records before it are slow to replay
	Tags    []string
}

// EntryOf returns the entry of a stored snapshot.
func EntryOf(s *record.Snapshot) Entry {
	return Entry{Seq: s.Seq, Version: s.Version, Taken: s.Time, Pinned: s.Pinned, Saved: s.Saved,
		Costly: s.Reason == record.SnapshotReplayTime, Tags: s.Tags}
}

// Find returns the place in All of the entry with this seq, and whether there is one.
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

// Policy says which snapshots are kept.
type Policy struct {
	Newest int           // this many; negative = all
	Spread bool          // and ever fewer of those before them
	MaxAge time.Duration // but none that is older, if it is positive
}

// Prune returns the seqs of the snapshots that the policy does not keep. It always keeps the one at base, those that are pinned or have tags,
// the last one of each version before the newest, and the newest of the rest.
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

// The log is divided into stretches, which are longer the further back they are.
const (
	shortestStretch = 1024 // records: a replay of so many takes a millisecond or two
	stretchesBack   = 8    // a longer stretch is at least so many times its length before the newest snapshot
	costlyBack      = 32   // the same for a costly snapshot, whose stretch has no minimum length
)

// opensStretch reports whether snapshot i is the first one in its stretch of the log. Stretches begin at multiples of their length, which is a
// power of two. So as the log grows two of them become one, whose first snapshot is one that was kept.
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
