package bolt

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
	"github.com/liap-tui/savepoint/internal/bolt/upgrade"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// backlog holds the groups that the previous process left in the journal without checkpointing
// them. They are loaded into a memtable, as they were in that process.
type backlog struct {
	memtable *memtable.Table
	counters layout.Counters // after the latest group
	counts   layout.Counts   // how the groups change the counts in the buckets
	events   int64
}

// resumeBytes is the default of config.resumeBytes. If the groups in the journal are smaller than
// this in total, Open checkpoints them immediately, which takes only a millisecond.
var resumeBytes = threshold.New[int64]("bolt.resumeBytes", 64<<10, 1)

// canResume reports whether Open should leave the existing groups in the journal and append after
// them, instead of checkpointing them first. That requires that nothing in the file needs repair,
// that the journal's size suits the options, and that the groups total at least config.resumeBytes.
func canResume(o *opening) bool {
	e := o.e
	r := &e.report
	if o.scanned == nil || !o.scanned.CanResume() {
		return false
	}
	isCopy := e.opt.copied || e.opt.adoptCopy
	if isCopy || !e.opt.keepsJournal(&o.found.journal) {
		return false
	}
	checkDeferred := !r.Check.Whole && r.Content.Entries == 0
	contentOK := r.Content.OK() || checkDeferred
	damaged := r.MetaDamaged || r.DamagedHeads != 0 || o.found.lostCounters != nil
	if !contentOK || damaged || upgrade.Needed(&o.found.identity) {
		return false
	}
	if e.unjournaled || e.handle.PageSize() < journal.Align {
		return false
	}
	bytes := int64(0)
	for i := range o.entries {
		bytes += int64(len(o.entries[i].Payload))
	}
	return bytes >= e.opt.resumeBytes
}

// readBacklog loads the journal's groups into a memtable without writing anything. If continued is
// set, new groups will be appended to the journal. Each group must then follow from the previous
// one, and the first from the state in the buckets. Otherwise the file is read-only, and the groups
// are accepted even if heads or counters are corrupt.
func readBacklog(o *opening, continued bool) (_ *backlog, err error) {
	parts := make([]entryParts, len(o.entries))
	err = onAllProcessors(len(parts), func(from, to int) (err error) {
		var s entrySplitter
		for i := from; i < to; i++ {
			if parts[i], err = s.split(o.entries[i].Payload); err != nil {
				return fmt.Errorf("%w: record %d: %w", layout.ErrJournalDiffers, o.entries[i].LSN, err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	b := &backlog{memtable: memtable.New(), counters: o.found.counters}
	defer func() {
		if err != nil {
			b.memtable.Reset()
		}
	}()
	for i, entry := range o.entries {
		p := &parts[i]
		c := b.counters
		if continued && p.before != c {
			return nil, fmt.Errorf("%w: journal record %d expects the file's counters to be %+v, but they are %+v", layout.ErrJournalDiffers, entry.LSN, p.before, c)
		}
		b.counters = layout.Counters{
			Number:   max(c.Number, p.number),
			Pos:      max(c.Pos, p.last),
			Machines: c.Machines + p.number - p.before.Number, // each new number is a new machine
		}
		b.events += int64(p.records)
		b.memtable.Adopt(entry, p.spans)
	}
	var follows followCheck
	if continued {
		follows = o.found.counters.Follows
	}
	if b.counts, err = countChanges(o.e, b.memtable, follows); err != nil {
		return nil, err
	}
	return b, nil
}

// resume opens the journal for appending after its existing groups. The first checkpoint stores
// those groups in the background. Storing them in the buckets before the file can be used would
// make Open take three times as long.
//
// Rule R1, that the groups must be durable before they are used, still holds. Every group but the
// latest was synced before the next one was written. journal.Resume rewrites the latest one before
// any group can be read or any new step is accepted.
func (b *backlog) resume(o *opening, file journalFile) error {
	e := o.e
	s := &o.found.journal
	e.useMemtable(b.memtable)
	opened, err := journal.Resume(s.File(file), s.Place, o.scanned, s.Salt)
	if err != nil {
		return errors.Join(ring.Error(e.path, err), file.Close())
	}
	e.report.Replay.Resumed = true
	e.journal = newJournalWriter(e, file, s, opened)
	e.journal.ahead = s.Ahead
	e.journal.lastCheckpoint = time.Time{} // this checkpoint does not indicate how fast the journal fills
	e.journal.checkpointer.due = true
	e.journal.checkpointer.wake()
	go e.journal.checkpointer.run(e.journal)
	return nil
}

// onAllProcessors splits the range from 0 to n among the processors, calls fn for the parts
// concurrently, and joins their errors. A panic is returned as an error.
func onAllProcessors(n int, fn func(from, to int) error) error {
	parts := min(runtime.GOMAXPROCS(0), max(1, n/16))
	errs := make([]error, parts)
	var all sync.WaitGroup
	for i := range parts {
		all.Go(func() {
			from, to := n*i/parts, n*(i+1)/parts
			errs[i] = buckets.Guarded(func() error { return fn(from, to) })
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// countChanges returns how the writes in the memtable mt change the stored layout.Counts. mt must be a
// new memtable with a single generation. If follows is not nil, it is called with the oldest write
// of each machine.
func countChanges(e *Engine, mt *memtable.Table, follows followCheck) (layout.Counts, error) {
	change := layout.Counts{}
	names := layout.PhaseNames{}
	var w format.StepWrite
	err := e.view(func(tx *buckets.Tx) error {
		for chain := range mt.Chains() {
			if err := w.Parse(chain.Latest()); err != nil {
				return err
			}
			h := layout.HeadOfWrite(&w)
			names.Set(&h, w.Head)
			change[h.Group()]++
			var before layout.Head
			if b := tx.Machines.Get(w.Machine); b != nil {
				var err error
				if before, err = layout.OpenHead(b, w.Machine, e.opt.keys); err != nil {
					before = layout.Head{}
				}
				names.Set(&before, before.Bytes)
				change[before.Group()]--
			}
			if follows == nil {
				continue
			}
			if err := w.Parse(chain.First()); err != nil {
				return err
			}
			if err := follows(&w, &before); err != nil {
				return err
			}
		}
		return nil
	})
	return change, err
}

// A followCheck verifies that w, a machine's oldest write in the journal, continues from before,
// the machine's head in the buckets. before is the zero value if the buckets have no head for the
// machine.
type followCheck func(w *format.StepWrite, before *layout.Head) error

// countersBeforeEntries recovers the counters of a file whose stored counters are lost. It returns
// the counters as they were before the first journal entry, which that entry records. If there are
// no entries, it returns c.
func countersBeforeEntries(entries []memtable.Entry, c layout.Counters) (layout.Counters, error) {
	if len(entries) == 0 {
		return c, nil
	}
	var head format.GroupHeader
	if _, err := head.Cut(entries[0].Payload); err != nil {
		return c, fmt.Errorf("%w: record %d: %w", layout.ErrJournalDiffers, entries[0].LSN, err)
	}
	return layout.Counters{Number: head.Number, Pos: head.Pos, Machines: head.Machines}, nil
}
