package bolt

import (
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/diskspace"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Limits on the size of a journal and its segments. A configured size outside these limits is
// clamped.
const (
	journalSegments = 8 // unless segments would be too small or too large
	minSegment      = journal.Align
	maxSegment      = journal.MaxSegment / 4 // 64 MiB
	maxJournal      = 1 << 30                // a bbolt value must be shorter than 2 GiB
)

// A journal without an explicit size grows from firstJournal to lastJournal, by a factor of at
// least journalGrowth each time, until the interval between checkpoints reaches checkpointsApart. A
// busy file is thus checkpointed in large batches, which update each bucket page once for many
// writes.
//
// A file with less than smallContent bytes of data has few pages to update, so its journal grows
// only to smallJournal. There are no further size classes, because each one would make a busy file
// create one more journal and run more checkpoints.
const (
	lastJournal      = 40 << 20
	journalGrowth    = 4
	mostGrowth       = 10 // largest factor at a time: groups must fit into the current journal while the next one is written
	checkpointsApart = 10 * time.Second
	smallJournal     = 8 << 20
	smallContent     = 4 << 20
	fillSample       = 512 << 10 // bytes that must be written before the fill rate is evaluated
)

// Writing the largest journal costs as much as several checkpoints, which a short burst of moves
// never repays. The journal therefore exceeds smallJournal only once groups have occupied
// burstBlocks bytes since Open, or burstData bytes of them wait for a checkpoint.
const (
	burstBlocks = lastJournal / 2
	burstData   = smallJournal / 2
)

var firstJournal = threshold.New[int64]("bolt.firstJournal", 1<<20, 64<<10)

// When the journal grows, the new journal is written in pieces, so that groups can be committed in
// between; see [pieces].
const (
	journalPiece = 1 << 20
	mostPieces   = 64 // the list of pieces must fit into one page

	maxSinglePieceJournal = 8 << 20 // Open also creates larger journals in pieces, because bbolt keeps all pages of a transaction in memory
)

// journalSizes returns the initial and the maximum size of the journal for a value of
// Options.Journal. A maximum of 0 means that the journal does not grow.
//
// The journal makes a write durable with one sync instead of two, and lets a checkpoint move many
// groups of writes into the file's pages together. If a log is trimmed at every write, a database
// without a journal is faster.
func journalSizes(option int64) (first, most int64) {
	switch {
	case option > 0:
		return option, 0
	case option == 0:
		return firstJournal, lastJournal
	}
	return 0, 0
}

// segmentSize returns the size and the number of segments for a journal of the given size.
func (c *config) segmentSize(size int64) (segment, segments int64) {
	segment = c.journalSegment
	if segment == 0 {
		segment = min(max(size/journalSegments, minSegment), maxSegment)
	}
	segment = (segment + journal.Align - 1) / journal.Align * journal.Align
	return segment, max(2, min(size, maxJournal)/segment)
}

// pieceSizes splits a journal of the given size into n pieces. It returns the size of a segment and
// the number of segments in each piece. Segments may be shortened to fit into a piece, but not
// below the argument least, which is at least the current journal's segment size. A group that fits
// into the current journal therefore also fits into the new one.
func (c *config) pieceSizes(size, least int64) (segment, segments, n int64) {
	segment, _ = c.segmentSize(size)
	piece := max(c.journalPiece, size/mostPieces)
	if c.journalSegment == 0 {
		segment = max(least, min(segment, piece))
	}
	total := max(2, size/segment)
	segments = max(1, min(total, piece/segment))
	for total%segments != 0 { // All pieces have the same size.
		segments--
	}
	return segment, segments, total / segments
}

// keepsJournal reports whether the file's existing journal can be reused. It must be page-aligned
// and have the configured size or, if it may grow, a size within the limits.
func (c *config) keepsJournal(s *ring.Ring) bool {
	if !s.Aligned() {
		return false
	}
	mayGrow := c.journalMaxBytes > 0
	withinLimits := c.journalBytes <= s.Size() && s.Size() <= c.journalMaxBytes
	if mayGrow && withinLimits {
		return true
	}
	segment, segments := c.segmentSize(c.journalBytes)
	return s.Head.Segment == segment && s.Head.Segments == segments
}

// fillRate measures how fast the current journal fills.
type fillRate struct {
	bytes int64 // of groups
	since time.Time
}

// trackFillRate records that n bytes were appended, and reports whether the journal fills so fast
// that it should grow. Growth starts while the current journal still has space, so that no group
// waits for it and the small journal needs no checkpoint. The caller holds Engine.writing.
func (j *journalWriter) trackFillRate(n int64) bool {
	f := &j.fill
	size := j.place.Size()
	f.bytes += n
	j.written.Add(n)
	sample := min(size/2, fillSample)
	tooEarly := f.bytes < max(size/8, sample)
	if tooEarly || !j.grows() || j.targetSize.Load() != 0 {
		return false
	}
	now := time.Now()
	elapsed := max(now.Sub(f.since), time.Millisecond)
	samples := max(1, size/f.bytes) // a vacuum may have made the journal smaller than bytes
	full := elapsed * time.Duration(samples)
	*f = fillRate{since: now}
	if full >= checkpointsApart {
		return false
	}
	target := j.sizeFor(full)
	j.targetSize.Store(target)
	return target > 0
}

// timeCheckpoint is called when a checkpoint starts. It returns a larger size for the journal if
// checkpoints are too frequent, and 0 otherwise.
func (j *journalWriter) timeCheckpoint() int64 {
	now := time.Now()
	apart := max(now.Sub(j.lastCheckpoint), time.Millisecond)
	j.lastCheckpoint = now
	if apart < checkpointsApart && j.grows() {
		return j.sizeFor(apart)
	}
	return 0
}

// sizeFor returns the size to which the journal should grow, or 0 to keep the current size. full is
// how long the current journal takes to fill up. The result also depends on how much data the file
// contains, including the data that the next checkpoint will store.
func (j *journalWriter) sizeFor(full time.Duration) int64 {
	used, _ := j.e.reserve.Pages()
	u := j.e.memtable.Unstored()
	inBuckets := max(0, used-j.place.Place.Length)
	content := inBuckets + 2*(u.Bytes+u.NewMachines*diskspace.BytesOfMachine)
	size := j.place.Size() * max(journalGrowth, int64(checkpointsApart/full))
	burst := j.written.Load() < burstBlocks && u.Bytes < burstData
	if burst || content < smallContent {
		size = min(size, smallJournal)
	}
	if size < 2*j.place.Size() {
		return 0
	}
	return size
}

// grows reports whether the journal may become larger, which takes at least one more segment.
func (j *journalWriter) grows() bool {
	return j.place.Size()+j.place.Head.Segment <= j.maxSize.Load()
}

// blocked reports whether the journal is short of free segments because segments are being retained
// for another program that is copying the file (see copyHold). A blocked journal is replaced by a
// new one of the same size.
func (j *journalWriter) blocked() bool {
	s := j.journal.Load().State()
	return s.Kept > 0 && s.Free < max(1, s.Segments/4)
}

// shortSegments reports whether the segments were shortened to fit the pieces in which the journal
// was created. If so, a group that is too large for a segment may still fit into a new journal of
// the same size with larger pieces.
func (j *journalWriter) shortSegments() bool {
	segment, _ := j.e.opt.segmentSize(j.place.Size())
	return j.maxSize.Load() > 0 && j.place.Head.Segment < segment
}

// nextSize returns the size of the journal that will replace the current one. That is larger than
// the current size, unless the journal cannot grow or is replaced only because it is blocked (see
// blocked).
func (j *journalWriter) nextSize() int64 {
	size := j.place.Size()
	switch target := j.targetSize.Load(); {
	case !j.grows() || target == size: // the target equals size if the journal is blocked
	case target > 0:
		size = min(target, size*mostGrowth, j.maxSize.Load())
	default: // a group is too large for the current journal
		size = min(size*journalGrowth, j.maxSize.Load())
	}
	return size
}
