package bolt

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/batch"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
	"github.com/liap-tui/savepoint/internal/pace"
)

// spareJournal is the journal that will replace the current one. [spareJournal.prepare] adds it to
// the file piece by piece, usually while groups are still committed to the current journal. It then
// copies the groups that are not yet checkpointed into it, keeping their LSNs.
//
// The final switch is short: it copies the last few groups, and moves the spare journal's bucket
// into the place of the current journal. Before the switch nothing refers to the spare journal, so
// after a crash the next Open removes it.
type spareJournal struct {
	making pace.Mutex // held by prepare; locked before journalWriter.checkpointing

	// Guarded by journalWriter.checkpointing.
	next   *ring.Ring // in the file; nil if there is none
	opened *journal.Journal

	ready atomic.Bool // the next group may use it

	// awaited is set while the committer waits for the spare journal after a group that did not fit.
	// No commit can then run between the pieces, so they follow each other without a pause, and are
	// large enough for segments of the full length.
	awaited atomic.Bool
}

const (
	// The spare journal is ready once a round of copying has at most fewGroups groups to copy,
	// because the next commit can afford to wait for that many. It is also declared ready after
	// followRounds rounds, and the switch then copies whatever is left.
	fewGroups    = 4
	followRounds = 8
)

// prepare builds the spare journal, if a new journal has been requested because checkpoints are too
// frequent or the current journal is blocked. The checkpointer calls prepare, and so does the
// committer when a group does not fit into the current journal.
func (s *spareJournal) prepare(j *journalWriter) error {
	s.making.Lock()
	defer s.making.Unlock()
	if j.targetSize.Load() == 0 {
		return nil
	}
	if err := s.put(j); err != nil {
		return err
	}
	for range followRounds {
		n, err := s.catchUp(j)
		if errors.Is(err, journal.ErrFull) { // a checkpoint frees space in both journals
			err = j.checkpointInParts()
		}
		if err != nil {
			return err
		}
		if n <= fewGroups {
			break
		}
	}
	j.checkpointing.Lock()
	defer j.checkpointing.Unlock()
	s.ready.Store(s.next != nil)
	return nil
}

// put adds the spare journal to the file. If the disk has no space for it, the current journal
// stays in use permanently.
func (s *spareJournal) put(j *journalWriter) error {
	next, salt, err := s.planLayout(j)
	if err != nil || next == nil {
		return err
	}
	defer next.Free()
	value := next.Blank(j.journal.Load().State().Last) // a copy of the file must not mistake the new blocks for unused blocks of the current journal
	for i := range next.NumPieces() {
		if i > 0 && !s.awaited.Load() {
			proceed := j.pause(j.journal.Load().State().Segments / 2)
			if !proceed {
				return nil
			}
		}
		err := s.ifJournalCurrent(j, salt, func() error {
			unwritten := next.Place.Length - int64(i*len(value))
			if err := j.e.reserve.FullWith(j.e.memtable.Unstored(), unwritten); err != nil {
				return err
			}
			err := j.e.update(func(tx *buckets.Tx) error { return tx.AddToSpare(i, next.NumPieces(), value) })
			if err == nil {
				j.e.reserve.SetJournalBytes(j.place.Place.Length + int64(i+1)*int64(len(value)))
			}
			return err
		})
		switch {
		case errors.Is(err, errOtherJournal):
			return nil
		case errors.Is(err, engine.ErrDiskFull):
			_ = s.ifJournalCurrent(j, salt, func() error {
				s.abandon(j, i > 0)
				return nil
			})
			return nil
		case err != nil:
			return err
		}
	}
	err = s.ifJournalCurrent(j, salt, func() error { return s.open(j, next) })
	if errors.Is(err, errOtherJournal) {
		return nil
	}
	return err
}

// abandon ends all growth of the journal, because the disk is full. inFile says whether the
// file has pieces of the spare journal. The caller holds checkpointing.
func (s *spareJournal) abandon(j *journalWriter, inFile bool) {
	couldGrow := j.maxSize.Swap(0) > 0
	if couldGrow {
		j.e.opt.logger.Warn("the disk has no space for a new journal, so writes may be slower until the file is opened again; check the free disk space", "file", j.e.path)
	}
	j.targetSize.Store(0)
	if inFile {
		j.e.reserve.SetJournalBytes(j.place.Place.Length)
		_ = j.e.update((*buckets.Tx).RemoveSpare) // If this fails, Close or Open removes the pieces.
	}
}

// errOtherJournal means that the journal that the spare was meant to replace is no longer in use.
var errOtherJournal = errors.New("the journal that was to be grown has already been replaced by another one")

// ifJournalCurrent calls fn with checkpointing held, so that no other write transaction runs. salt
// identifies the journal that the spare journal is meant to replace. If that journal is no longer
// in use, it returns errOtherJournal without calling fn.
func (s *spareJournal) ifJournalCurrent(j *journalWriter, salt journal.Salt, fn func() error) error {
	j.checkpointing.Lock()
	defer j.checkpointing.Unlock()
	if j.place.Salt != salt {
		return errOtherJournal
	}
	return fn()
}

// planLayout computes the layout of the spare journal, without writing it. It also returns the salt
// of the current journal, which the caller passes to [spareJournal.ifJournalCurrent]. next is nil
// if no new journal is needed.
func (s *spareJournal) planLayout(j *journalWriter) (next *ring.Ring, salt journal.Salt, err error) {
	j.checkpointing.Lock()
	defer j.checkpointing.Unlock()
	if s.next != nil || j.targetSize.Load() == 0 {
		return nil, salt, nil
	}
	at := j.place
	size := j.nextSize()
	least := at.Head.Segment
	if s.awaited.Load() {
		full, _ := j.e.opt.segmentSize(size)
		least = max(least, full)
	}
	segment, segments, n := j.e.opt.pieceSizes(size, least)
	if err := at.PlanPieces(j.e.handle.PageSize(), segment, segments, n); err != nil {
		return nil, salt, fmt.Errorf("grow the journal: %w", err)
	}
	return &at, j.place.Salt, nil
}

// open opens the spare journal before the switch, so that no commit has to wait for it. Its blocks
// need not be read, because they are blank and its salt is new.
func (s *spareJournal) open(j *journalWriter, next *ring.Ring) error {
	err := j.e.view(func(tx *buckets.Tx) error {
		next.Root = tx.SpareRoot()
		return nil
	})
	if err != nil {
		return err
	}
	if err := next.Locate(j.e.handle, j.e.path); err != nil {
		return err
	}
	opened, err := journal.OpenUnread(next.File(j.file), next.Place, next.ID, next.Salt, j.journal.Load().State().Checkpointed)
	if err != nil {
		return ring.Error(j.e.path, err)
	}
	s.next = next
	s.opened = opened
	return nil
}

// catchUp calls follow with checkpointing held.
func (s *spareJournal) catchUp(j *journalWriter) (groups int, err error) {
	j.checkpointing.Lock()
	defer j.checkpointing.Unlock()
	if s.next == nil {
		return 0, nil
	}
	return s.follow(j)
}

// follow brings the spare journal up to date. It copies the groups that are neither checkpointed
// nor already in the spare journal, and returns how many it copied. If it returns
// [journal.ErrFull], it can be retried after a checkpoint. The caller holds checkpointing.
func (s *spareJournal) follow(j *journalWriter) (groups int, err error) {
	if err := s.opened.Continue(j.journal.Load().State().Checkpointed); err != nil {
		return 0, err
	}
	r := batch.NewRecord(j.e.opt.keys, j.e.opt.noCompression)
	first := s.opened.Next()
	entries := j.e.memtable.EntriesFrom(first)
	err = s.opened.Transfer(func() *journal.Group {
		if groups == len(entries) || entries[groups].LSN != first+uint64(groups) {
			return nil
		}
		r.Payload = entries[groups].Payload
		r.Pack(s.next.Head.Segment)
		groups++
		return &r.Group
	})
	switch {
	case errors.Is(err, journal.ErrFull), errors.Is(err, journal.ErrTooLarge):
		return groups, journal.ErrFull
	case err == nil && groups < len(entries):
		err = fmt.Errorf("journal record %d cannot be copied to the new journal: the record must keep its number, but the new journal expects number %d", entries[groups].LSN, s.opened.Next())
	}
	if err != nil { // R6
		err = fmt.Errorf("grow the journal: %w", err)
		j.e.halt(err)
	}
	return groups, err
}

// use switches to the spare journal, unless a checkpoint is running. The caller holds
// Engine.writing. After an error, nothing more can be written.
func (s *spareJournal) use(j *journalWriter) error {
	if !j.checkpointing.TryLock() {
		return nil
	}
	defer j.checkpointing.Unlock()
	return s.useLocked(j)
}

// useLocked is like use, for a caller that also holds checkpointing.
func (s *spareJournal) useLocked(j *journalWriter) error {
	e := j.e
	next := s.next
	opened := s.opened
	if next == nil {
		return nil
	}
	if _, err := s.follow(j); err != nil {
		s.ready.Store(false) // prepare continues after a checkpoint
		return e.writableErr()
	}
	s.recordCopiedRange(j)
	err := e.update(func(tx *buckets.Tx) error {
		if err := tx.UseSpare(); err != nil {
			return err
		}
		if root, _ := tx.JournalRoot(); root != next.Root {
			return fmt.Errorf("%w: the new journal moved from page %d to page %d, but must never move", engine.ErrCorrupt, next.Root, root)
		}
		return layout.PutJournalStateAhead(tx, next.Checkpointed, next.Salt, j.ahead)
	})
	s.drop()
	j.targetSize.Store(0)
	if err != nil {
		if e.writableErr() == nil { // The disk is full.
			s.abandon(j, true)
			return nil
		}
		return fmt.Errorf("%w: grow the journal: %w", engine.ErrNothingStored, opaqueError{err})
	}
	if err = j.switchTo(next, opened); err != nil {
		e.halt(err)
		return e.writableErr()
	}
	return nil
}

// recordCopiedRange records in s.next the range of LSNs that were copied from the current journal:
// those after the checkpointed LSN, up to the latest one.
func (s *spareJournal) recordCopiedRange(j *journalWriter) {
	st := j.journal.Load().State()
	s.next.Checkpointed = st.Checkpointed
	s.next.Salt.Older = s.next.Salt.Own
	s.next.Salt.Until = st.Last
}

func (s *spareJournal) drop() {
	s.next = nil
	s.opened = nil
	s.ready.Store(false)
}
