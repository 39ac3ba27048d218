package ring

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Ring describes the journal of an open file: its location, and the LSN up to which it is
// checkpointed.
type Ring struct {
	ID           journal.ID   // the file's ID
	There        bool         // the file has a journal
	Root         uint64       // the page that holds it
	Checkpointed uint64       // LSN of the latest group in the buckets
	Ahead        layout.Ahead // the parts of later groups that are already in the buckets
	Salt         journal.Salt
	Lost         error // why the state or the head must be recreated; nil if both are intact

	Place  journal.Range // as if all pieces followed the first one
	Head   journal.Head
	pieces pieces

	value []byte // zeroed buffer for one piece of a journal that is not in the file yet; released by Free
}

// Read locates the journal and reads its state. If the file was closed cleanly, the journal is
// empty and a corrupt state can be recreated. Otherwise a corrupt state is an error, because it is
// impossible to tell which journal records are newer than the buckets.
func (s *Ring) Read(tx *buckets.Tx, clean bool) (err error) {
	s.Root, s.There = tx.JournalRoot()
	if s.Checkpointed, s.Salt, err = layout.ParseJournalState(tx); err == nil {
		s.Ahead, err = layout.ParseAhead(tx)
	}
	switch {
	case errors.Is(err, format.ErrNewer):
		return fmt.Errorf("%w: journal state: %w", engine.ErrNewer, err)
	case err != nil && s.There && !clean:
		return fmt.Errorf("%w: journal state: %w: the file was not closed, so the journal may contain acknowledged writes, "+
			"and without the journal state those writes cannot be distinguished from older ones that are already checkpointed: %w", engine.ErrCorrupt, err, errs.ErrSalvage)
	case !s.There && tx.Counters.Get(buckets.JournalStateKey) != nil && !clean:
		return fmt.Errorf("%w: the journal's bucket is missing, and the file was not closed: the journal may contain acknowledged writes: %w", engine.ErrCorrupt, errs.ErrSalvage)
	case err != nil && s.There:
		s.Lost = fmt.Errorf("journal state: %w", err)
	}
	return nil
}

// CheckpointedAfter returns what the checkpointed LSN will be after entries have been stored in the
// buckets.
func (s *Ring) CheckpointedAfter(entries []memtable.Entry) uint64 {
	if n := len(entries); n > 0 {
		return entries[n-1].LSN
	}
	return s.Checkpointed
}

// Locate finds the journal in the file, starting from the page s.Root, and reads its header. It
// sets s.Place and s.Head. path names the file in errors.
func (s *Ring) Locate(h *buckets.Handle, path string) error {
	f := h.File
	info, err := f.Stat()
	if err != nil {
		return err
	}
	s.pieces = pieces{}
	place, values, err := FindValues(f, info.Size(), s.Root, h.PageSize())
	s.Place = place
	if err != nil {
		return err
	}
	if s.Head, err = journal.ReadHead(f, s.Place); err != nil {
		return Error(path, err)
	}
	s.pieces = pieces{values, s.Head.Start, s.Size() / int64(len(values))}
	return nil
}

// Reader wraps f so that package journal sees the pieces as one contiguous range.
func (s *Ring) Reader(f io.ReaderAt) io.ReaderAt {
	if len(s.pieces.values) == 1 {
		return f
	}
	return piecesReader{f, &s.pieces}
}

// File is like Reader, but for reading and writing.
func (s *Ring) File(f journal.File) journal.File {
	if len(s.pieces.values) == 1 {
		return f
	}
	pieces := s.pieces // s may later describe another journal
	return piecesFile{f, &pieces}
}

// PlanPieces sets s to describe a new journal of n pieces, for a file with the given page size, and
// allocates a buffer for it. It does not write to the file. segment is the size of a segment, and
// segments is the number of segments in each piece. The caller must call Free.
func (s *Ring) PlanPieces(page, segment, segments, n int64) (err error) {
	page = max(page, journal.Align)
	r := journal.Range{Offset: pagecheck.SingleAt(string(buckets.RingKey)), Page: page}
	headLen := (r.Offset+journal.HeadSize+page-1)/page*page - r.Offset // up to the end of a page
	piece := headLen + segment*segments
	r.Length = n * piece
	s.Place = r
	s.pieces = pieces{values: make([]int64, n)}
	s.Salt = journal.NewSalt()
	if s.Head, err = journal.NewHead(r, segment, s.ID); err != nil {
		return err
	}
	s.Head.Segments = n * segments
	s.value, err = system.MapZeros(int(piece))
	system.PrefaultZeros(s.value)
	return err
}

// Free releases the memory that PlanPieces allocated. No transaction may still be using it.
func (s *Ring) Free() {
	system.UnmapZeros(s.value)
	s.value = nil
}

// Blank returns the initial content of a new journal, or of each of its pieces. last is the last
// LSN that was assigned.
func (s *Ring) Blank(last uint64) []byte {
	s.Head.Append(s.value[:0])
	s.Head.Blank(s.value, last)
	return s.value
}

// Put stores the journal that PlanPieces prepared, replacing any existing one. The value is
// stored once, in full, and bbolt never rewrites it.
func (s *Ring) Put(tx *buckets.Tx, checkpointed uint64) error {
	if s.There {
		if err := tx.RemoveJournal(); err != nil {
			return err
		}
	}
	if err := tx.CreateJournal(s.Blank(checkpointed)); err != nil {
		return err
	}
	s.Checkpointed = checkpointed
	return layout.PutJournalState(tx, checkpointed, s.Salt)
}

// PutPieces is like Put, but runs its own transactions, through update, and also handles a journal of several
// pieces, with one transaction per piece. No groups may be committed concurrently.
func (s *Ring) PutPieces(update func(func(tx *buckets.Tx) error) error, checkpointed uint64) error {
	n := len(s.pieces.values)
	if n == 1 {
		return update(func(tx *buckets.Tx) error { return s.Put(tx, checkpointed) })
	}
	value := s.Blank(checkpointed)
	s.Checkpointed = checkpointed
	for i := range n + 1 {
		err := update(func(tx *buckets.Tx) error {
			if i < n {
				return tx.AddToSpare(i, n, value)
			}
			return errors.Join(tx.UseSpare(), layout.PutJournalState(tx, checkpointed, s.Salt))
		})
		if err != nil {
			return errors.Join(err, update((*buckets.Tx).RemoveSpare))
		}
	}
	return nil
}

// Aligned reports whether the file has a journal that can be written: each of its pieces starts on
// a page boundary (R2), and its format supports writing.
func (s *Ring) Aligned() bool {
	if !s.There || !s.Head.Writable() {
		return false
	}
	misaligned := func(at int64) bool { return (at+s.Head.Start)%s.Place.Page != 0 }
	return !slices.ContainsFunc(s.pieces.values, misaligned)
}

// Size returns the journal's capacity for records, in bytes.
func (s *Ring) Size() int64 { return s.Head.Segment * s.Head.Segments }

// Records returns the ranges of the file, as start and end offsets, that hold the records.
func (s *Ring) Records() (parts [][2]int64) {
	for _, at := range s.pieces.values {
		parts = append(parts, [2]int64{at + s.pieces.start, at + s.pieces.start + s.pieces.length})
	}
	return parts
}

// Error wraps an error of package journal so that it matches the errors of package engine.
func Error(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, journal.ErrNewer):
		return fmt.Errorf("%w: %w", engine.ErrNewer, err)
	case errors.Is(err, journal.ErrCorrupt), errors.Is(err, journal.ErrForeign):
		return fmt.Errorf("%w: %s: %w", engine.ErrCorrupt, path, err)
	}
	return err
}

// NumPieces returns the number of pieces.
func (s *Ring) NumPieces() int { return len(s.pieces.values) }
