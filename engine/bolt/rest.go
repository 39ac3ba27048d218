package bolt

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// idleAfter is how long nothing is due before memory and disk space are given back that groups have taken. If no group comes for as
// long again, the file is made shorter.
const idleAfter = 15 * time.Second

// idle is called whenever nothing was due for idleAfter.
func (c *checkpointer) idle(j *journalWriter) {
	switch next := j.journal.Load().Next(); {
	case next == c.seen:
		if s := j.e.vacuums.atRest.Load(); s != nil {
			s.start(j.e, next)
		}
	case rest(j):
		c.seen = next
	}
}

// rest stores what only the journal holds, so that its memory is free, and returns what the file has reserved for that to the disk. The next group takes both again. It
// reports whether it could: not while a group is committed, or if there is an error, which the next checkpoint reports.
func rest(j *journalWriter) bool {
	e := j.e
	if e.writableErr() != nil || j.checkpointInParts() != nil {
		return false
	}
	if !e.writing.TryLock() { // whoever has it may wait for the checkpointer to end
		return false
	}
	defer e.writing.Unlock()
	j.checkpointing.Lock()
	defer j.checkpointing.Unlock()
	e.reserve.giveBack(e.memtable.unstored()) // of groups that came after the checkpoint
	return true
}

// shortener vacuums a file at rest that is longer than twice its keys and values, and restSlack: a journal that has grown, and pages that deletes have
// freed. So a vacuum never copies more than it gains. Nobody has asked for it, so it is left out wherever the old file has something that the new one would not.
type shortener struct {
	rate int64
	done func()
	busy atomic.Bool // its goroutine runs, or has failed; it guards fill
	fill float64     // the share of keys and values in the pages in use when it was last measured; 0 = never
}

const restSlack = 8 << 20

// errKeptWhole ends a vacuum that nobody has asked for.
var errKeptWhole = errors.New("the file has damaged values, and its free pages may have good copies of them")

// start looks at the file in a goroutine: a vacuum needs the checkpointer. next is the LSN of the next group.
func (s *shortener) start(e *Engine, next uint64) {
	if !s.busy.CompareAndSwap(false, true) {
		return
	}
	go func() {
		if err := s.shorten(e, next); err == nil {
			s.busy.Store(false)
		} else if e.vacuums.ending.Err() == nil {
			e.opt.logger.Info("the file keeps its free space until it is closed", "file", e.path, "reason", err)
		}
	}()
}

func (s *shortener) shorten(e *Engine, next uint64) error {
	ctx, end, err := e.vacuums.begin(context.Background())
	if err != nil {
		return err
	}
	defer end()
	if due, err := s.due(ctx, e); !due || e.journal.journal.Load().Next() != next { // it may have waited for a long backup
		return err
	}
	if hasAttributes(e.file) {
		return errors.New("it has extended attributes or an access list, which a new file would lack")
	}
	v := vacuum{e: e, rate: s.rate, unasked: true}
	if _, err = v.make(ctx); err == nil && s.done != nil {
		s.done()
	}
	s.fill = 0
	return err
}

// due reports whether the file is too long, and can be vacuumed without troubling anybody. It reads the pages only if an estimate says so.
func (s *shortener) due(ctx context.Context, e *Engine) (bool, error) {
	info, err := e.file.Stat()
	if err != nil {
		return false, err
	}
	pages := float64(max(1, e.reserve.content()))
	// A vacuum gains little where the pages are short of full only because entries are small.
	long := func() bool { return float64(info.Size()) > max(2*s.fill, 1.25)*pages+restSlack }
	if free, _ := diskSpace(e.file); !long() || free < 2*info.Size() || e.copies.held.Load() > 0 {
		return false, nil
	}
	u, err := e.Buckets(ctx)
	if err != nil {
		return false, err
	}
	s.fill = float64(storedBytes(&u)) / pages
	return long(), nil
}

// storedBytes returns the bytes of all keys and values but those of the journal.
func storedBytes(u *engine.Usage) (n int64) {
	for _, b := range u.Buckets {
		if b.Name != string(bucketJournal) {
			n += b.KeyBytes + b.ValueBytes
		}
	}
	return n
}
