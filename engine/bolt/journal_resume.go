package bolt

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// backlog holds the groups that the previous process left in the journal without checkpointing
// them. They are loaded into a memtable, as they were in that process.
type backlog struct {
	memtable *memtable.Table
	counters fileCounters // after the latest group
	counts   headCounts   // how the groups change the counts in the buckets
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
	if !contentOK || damaged || needsUpgrade(&o.found.identity) {
		return false
	}
	if e.unjournaled || e.handle.pageSize() < journal.Align {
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
				return fmt.Errorf("%w: record %d: %w", errJournalDiffers, o.entries[i].LSN, err)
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
			return nil, fmt.Errorf("%w: journal record %d expects the file's counters to be %+v, but they are %+v", errJournalDiffers, entry.LSN, p.before, c)
		}
		b.counters = fileCounters{
			number:   max(c.number, p.number),
			pos:      max(c.pos, p.last),
			machines: c.machines + p.number - p.before.number, // each new number is a new machine
		}
		b.events += int64(p.records)
		b.memtable.Adopt(entry, p.spans)
	}
	var follows followCheck
	if continued {
		follows = o.found.counters.follows
	}
	if b.counts, err = countChanges(o.e, b.memtable, follows); err != nil {
		return nil, err
	}
	return b, nil
}

// follows is a followCheck. w is a machine's oldest write in the journal, before is the machine's
// head in the buckets, and c holds the counters in the buckets. follows returns an error unless w
// continues from that head. If w creates the machine, its machine number must be higher than the
// last one that c records.
func (c fileCounters) follows(w *format.StepWrite, before *storedHead) error {
	continuesHead := before.number == w.Number && before.seq == w.Expect
	createsMachine := before.number == 0 && w.Expect == 0 && w.Number > c.number
	if continuesHead || createsMachine {
		return nil
	}
	return fmt.Errorf("%w: machine %q has number %d and is at seq %d, but the journal expects number %d and seq %d", errJournalDiffers, w.Machine, before.number, before.seq, w.Number, w.Expect)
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
	e.memtable = b.memtable
	opened, err := journal.Resume(s.file(file), s.place, o.scanned, s.salt)
	if err != nil {
		return errors.Join(journalError(e.path, err), file.Close())
	}
	e.report.Replay.Resumed = true
	e.journal = newJournalWriter(e, file, s, opened)
	e.journal.ahead = s.ahead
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
			errs[i] = guarded(func() error { return fn(from, to) })
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
