package bolt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// journalState describes the journal of an open file: its location, and the LSN up to which it is
// checkpointed.
type journalState struct {
	id           journal.ID // the file's ID
	there        bool       // the file has a journal
	root         uint64     // the page that holds it
	checkpointed uint64     // LSN of the latest group in the buckets
	ahead        ahead      // the parts of later groups that are already in the buckets
	salt         journal.Salt
	lost         error // why the state or the head must be recreated; nil if both are intact

	place  journal.Range // as if all pieces followed the first one
	head   journal.Head
	pieces pieces

	value []byte // zeroed buffer for one piece of a journal that is not in the file yet; released by free
}

// read locates the journal and reads its state. If the file was closed cleanly, the journal is
// empty and a corrupt state can be recreated. Otherwise a corrupt state is an error, because it is
// impossible to tell which journal records are newer than the buckets.
func (s *journalState) read(tx *txn, clean bool) (err error) {
	s.root, s.there = tx.journalRoot()
	if s.checkpointed, s.salt, err = parseJournalState(tx); err == nil {
		s.ahead, err = parseAhead(tx)
	}
	switch {
	case errors.Is(err, format.ErrNewer):
		return fmt.Errorf("%w: journal state: %w", engine.ErrNewer, err)
	case err != nil && s.there && !clean:
		return fmt.Errorf("%w: journal state: %w: the file was not closed, so the journal may contain acknowledged writes, "+
			"and without the journal state those writes cannot be distinguished from older ones that are already checkpointed: %w", engine.ErrCorrupt, err, errs.ErrSalvage)
	case !s.there && tx.counters.get(countersJournal) != nil && !clean:
		return fmt.Errorf("%w: the journal's bucket is missing, and the file was not closed: the journal may contain acknowledged writes: %w", engine.ErrCorrupt, errs.ErrSalvage)
	case err != nil && s.there:
		s.lost = fmt.Errorf("journal state: %w", err)
	}
	return nil
}

// parseJournalState returns the checkpointed LSN and the salt, both zero if the file
// never had a journal.
func parseJournalState(tx *txn) (checkpointed uint64, salt journal.Salt, err error) {
	b := tx.counters.get(countersJournal)
	if b == nil {
		if _, there := tx.journalRoot(); there {
			return 0, salt, errors.New("it is missing")
		}
		return 0, salt, nil
	}
	h, payload, err := format.ParseValue(b, longestMeta)
	if err != nil {
		return 0, salt, err
	}
	if h.Type != format.TypeJournal || len(payload) < journalStateLen {
		return 0, salt, fmt.Errorf("value is a %s of %d bytes, not the journal's state", h.Type, len(payload))
	}
	fields, err := format.Field(payload[journalStateLen:], fieldAhead, fieldOlderSalt)
	if err != nil {
		return 0, salt, err
	}
	salt.Own = [8]byte(payload[8:journalStateLen])
	if len(fields) == aheadLen+olderSaltLen {
		older := fields[aheadLen:]
		salt.Older = [8]byte(older)
		salt.Until = binary.BigEndian.Uint64(older[8:])
	}
	return binary.BigEndian.Uint64(payload), salt, nil
}

// putJournalState stores the checkpointed LSN and the salt. If the buckets already contain part of
// a group after that LSN, use putJournalStateAhead instead.
func putJournalState(tx *txn, checkpointed uint64, salt journal.Salt) error {
	return putJournalStateAhead(tx, checkpointed, salt, ahead{})
}

func putJournalStateAhead(tx *txn, checkpointed uint64, salt journal.Salt, a ahead) error {
	b := append(binary.BigEndian.AppendUint64(nil, checkpointed), salt.Own[:]...)
	if salt.Until > checkpointed {
		older := binary.BigEndian.AppendUint64(append(a.numbers(), salt.Older[:]...), salt.Until)
		b = format.AppendField(b, fieldOlderSalt, older)
	} else {
		b = a.append(b)
	}
	h := format.Header{Type: format.TypeJournal, Raw: uint32(len(b))}
	return tx.counters.put(countersJournal, format.AppendValue(nil, &h, b, nil))
}

// checkpointedAfter returns what the checkpointed LSN will be after entries have been stored in the
// buckets.
func (s *journalState) checkpointedAfter(entries []memtable.Entry) uint64 {
	if n := len(entries); n > 0 {
		return entries[n-1].LSN
	}
	return s.checkpointed
}

// journalStateLen is the length of the fixed part of the stored journal state: the checkpointed LSN
// (8 bytes, big-endian) and the salt (8 bytes).
const journalStateLen = 16

// locate finds the journal in the file, starting from the page s.root, and reads its header. It
// sets s.place, s.head and s.pieces.
func (s *journalState) locate(e *Engine) error {
	info, err := e.file.Stat()
	if err != nil {
		return err
	}
	s.pieces = pieces{}
	place, values, err := findJournal(e.file, info.Size(), s.root, e.handle.pageSize())
	s.place = place
	if err != nil {
		return err
	}
	if s.head, err = journal.ReadHead(e.file, s.place); err != nil {
		return journalError(e.path, err)
	}
	s.pieces = pieces{values, s.head.Start, s.size() / int64(len(values))}
	return nil
}

// reader wraps f so that package journal sees the pieces as one contiguous range.
func (s *journalState) reader(f io.ReaderAt) io.ReaderAt {
	if len(s.pieces.values) == 1 {
		return f
	}
	return piecesReader{f, &s.pieces}
}

// file is like reader, but for reading and writing.
func (s *journalState) file(f journal.File) journal.File {
	if len(s.pieces.values) == 1 {
		return f
	}
	pieces := s.pieces // s may later describe another journal
	return piecesFile{f, &pieces}
}

// find looks up the root page of the journal's bucket as of the last transaction, and then calls
// locate.
func (s *journalState) find(e *Engine) error {
	err := e.view(func(tx *txn) error {
		s.root, s.there = tx.journalRoot()
		return nil
	})
	if err != nil {
		return err
	}
	return s.locate(e)
}

// planSinglePiece sets s to describe a new journal of the given size, in one piece, and allocates a
// buffer for it. It does not write to the file. The caller must call free.
func (s *journalState) planSinglePiece(e *Engine, size int64) error {
	segment, segments := e.opt.segmentSize(size)
	return s.planPieces(e, segment, segments, 1)
}

// planPieces is like planSinglePiece for a journal of n pieces. segment is the size of a segment,
// and segments is the number of segments in each piece. The caller must call free.
func (s *journalState) planPieces(e *Engine, segment, segments, n int64) (err error) {
	page := max(e.handle.pageSize(), journal.Align)
	r := journal.Range{Offset: pagecheck.SingleAt(string(journalValue)), Page: page}
	headLen := (r.Offset+journal.HeadSize+page-1)/page*page - r.Offset // up to the end of a page
	piece := headLen + segment*segments
	r.Length = n * piece
	s.place = r
	s.pieces = pieces{values: make([]int64, n)}
	s.salt = journal.NewSalt()
	if s.head, err = journal.NewHead(r, segment, s.id); err != nil {
		return err
	}
	s.head.Segments = n * segments
	s.value, err = system.MapZeros(int(piece))
	system.PrefaultZeros(s.value)
	return err
}

// free releases the memory that planSinglePiece allocated. No transaction may still be using it.
func (s *journalState) free() {
	system.UnmapZeros(s.value)
	s.value = nil
}

// blank returns the initial content of a new journal, or of each of its pieces. last is the last
// LSN that was assigned.
func (s *journalState) blank(last uint64) []byte {
	s.head.Append(s.value[:0])
	s.head.Blank(s.value, last)
	return s.value
}

// put stores the journal that planSinglePiece prepared, replacing any existing one. The value is
// stored once, in full, and bbolt never rewrites it.
func (s *journalState) put(tx *txn, checkpointed uint64) error {
	if s.there {
		if err := tx.removeJournal(); err != nil {
			return err
		}
	}
	if err := tx.createJournal(s.blank(checkpointed)); err != nil {
		return err
	}
	s.checkpointed = checkpointed
	return putJournalState(tx, checkpointed, s.salt)
}

// putPieces is like put, but runs its own transactions and also handles a journal of several
// pieces, with one transaction per piece. No groups may be committed concurrently.
func (s *journalState) putPieces(e *Engine, checkpointed uint64) error {
	n := len(s.pieces.values)
	if n == 1 {
		return e.update(func(tx *txn) error { return s.put(tx, checkpointed) })
	}
	value := s.blank(checkpointed)
	s.checkpointed = checkpointed
	for i := range n + 1 {
		err := e.update(func(tx *txn) error {
			if i < n {
				return tx.addToSpare(i, n, value)
			}
			return errors.Join(tx.useSpare(), putJournalState(tx, checkpointed, s.salt))
		})
		if err != nil {
			return errors.Join(err, e.update((*txn).removeSpare))
		}
	}
	return nil
}

// aligned reports whether the file has a journal that can be written: each of its pieces starts on
// a page boundary (R2), and its format supports writing.
func (s *journalState) aligned() bool {
	if !s.there || !s.head.Writable() {
		return false
	}
	misaligned := func(at int64) bool { return (at+s.head.Start)%s.place.Page != 0 }
	return !slices.ContainsFunc(s.pieces.values, misaligned)
}

// size returns the journal's capacity for records, in bytes.
func (s *journalState) size() int64 { return s.head.Segment * s.head.Segments }

// records returns the ranges of the file, as start and end offsets, that hold the records.
func (s *journalState) records() (parts [][2]int64) {
	for _, at := range s.pieces.values {
		parts = append(parts, [2]int64{at + s.pieces.start, at + s.pieces.start + s.pieces.length})
	}
	return parts
}

// journalError wraps an error of package journal so that it matches the errors of package engine.
func journalError(path string, err error) error {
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
