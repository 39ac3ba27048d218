package bolt

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt/internal/journal"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// replay applies the steps of entries again, in order. Each step must get the same numbers and
// positions as when it was appended (R4, R11).
func (b *batch) replay(entries []journalEntry) error {
	r := stepReader{b: b}
	if b.changes.groups == nil {
		n := recordsIn(entries)
		b.changes.events = slices.Grow(b.changes.events, n)
		b.changes.indexEntries = slices.Grow(b.changes.indexEntries, n)
	}
	for i, entry := range entries {
		earlierAreStored := i == 0 || entries[i-1].lsn <= b.ahead.lsn
		if earlierAreStored && entry.lsn > b.ahead.lsn {
			b.leaveOutStored()
		}
		if i%yieldEvery == 0 {
			runtime.Gosched()
		}
		if err := r.replayGroup(entry.payload); err != nil {
			if errors.Is(err, errUntil) {
				return err
			}
			if !errors.Is(err, format.ErrNewer) {
				err = fmt.Errorf("%w: %w", errJournalDiffers, err)
			}
			return fmt.Errorf("journal record %d: %w", entry.lsn, err)
		}
	}
	if n := len(entries); n > 0 && entries[n-1].lsn <= b.ahead.lsn {
		b.leaveOutStored()
	}
	return nil
}

// errJournalDiffers means that the journal does not continue from the state in the buckets.
var errJournalDiffers = fmt.Errorf("%w: the journal does not continue from the point where the checkpointed data ends", engine.ErrDamaged)

// recordsIn estimates the number of events in entries, ignoring the last entry, so that their
// memory can be allocated in one go.
func recordsIn(entries []journalEntry) int {
	if len(entries) < 2 {
		return 0
	}
	var first, last format.GroupHeader
	_, firstErr := first.Cut(entries[0].payload)
	_, lastErr := last.Cut(entries[len(entries)-1].payload)
	if firstErr != nil || lastErr != nil || last.Pos < first.Pos {
		return 0
	}
	bytes := 0
	for i := range entries {
		bytes += len(entries[i].payload)
	}
	return int(min(last.Pos-first.Pos, uint64(bytes)))
}

// leaveOutStored drops from the batch the events and snapshots that an unfinished checkpoint has
// already stored in the buckets (see ahead). It is called after the entries up to b.ahead.lsn have
// been replayed, and before any later one.
func (b *batch) leaveOutStored() {
	b.changes.snapshots = slices.DeleteFunc(b.changes.snapshots, func(s pendingSnapshot) bool {
		return s.number <= b.ahead.number && s.hiddenUntilHead()
	})
	b.changes.events = slices.DeleteFunc(b.changes.events, func(ev pendingEvent) bool {
		return ev.number <= b.ahead.number
	})
}

// errUntil ends a replay at the position batch.until.
var errUntil = errors.New("the replay has reached the requested last position")

// stepReader parses the payloads of journal entries and passes their steps to
// a batch. Its buffers are reused for each step.
type stepReader struct {
	b       *batch
	w       format.StepWrite
	writes  []engine.Write
	numbers []uint64 // machine numbers, one per write, as they were when the step was appended
	pos     []uint64 // positions, likewise
	events  []engine.Event
	snaps   []engine.Snapshot
	drops   []uint64
}

// replayGroup replays all steps of one entry.
func (r *stepReader) replayGroup(payload []byte) error {
	var head format.GroupHeader
	rest, err := head.Cut(payload)
	if err != nil {
		return err
	}
	have := r.b.ledger.counters
	want := fileCounters{head.Number, head.Pos, head.Machines}
	if have != want {
		return fmt.Errorf("the journal record does not follow from the data before it: it expects the file's counters to be %+v, but they are %+v", want, have)
	}
	for len(rest) > 0 {
		n, tail, err := format.CutStepLen(rest)
		if err != nil {
			return err
		}
		if rest, err = r.replayStep(n, tail); err != nil {
			return err
		}
	}
	return nil
}

// replayStep replays a step of n writes from the start of rest, and returns the remaining bytes.
func (r *stepReader) replayStep(n int, rest []byte) ([]byte, error) {
	r.writes = r.writes[:0]
	r.numbers = r.numbers[:0]
	r.pos = r.pos[:0]
	r.events = r.events[:0]
	r.snaps = r.snaps[:0]
	r.drops = r.drops[:0]
	for range n {
		var b []byte
		var err error
		if b, rest, err = format.CutWrite(rest); err != nil {
			return nil, err
		}
		if err := r.w.Parse(b); err != nil {
			return nil, err
		}
		r.addWrite()
	}
	if r.passesUntil() {
		return nil, errUntil
	}
	s := engine.Step{Writes: r.writes}
	if err := r.b.take(&s); err != nil {
		return nil, err
	}
	for i, pos := range r.b.ledger.positions(&s) {
		if m := r.b.ledger.owners[i]; pos != r.pos[i] || m.head.number != r.numbers[i] {
			return nil, fmt.Errorf("replaying a write to machine %q assigned machine number %d and position %d, but the original write was assigned %d and %d", m.key, m.head.number, pos, r.numbers[i], r.pos[i])
		}
	}
	return rest, nil
}

// passesUntil reports whether the replay must stop before the current step, because it has reached
// the position batch.until or the step would exceed it.
func (r *stepReader) passesUntil() bool {
	until := r.b.until
	if until == 0 {
		return false
	}
	if r.b.ledger.counters.pos >= until {
		return true
	}
	return len(r.pos) > 0 && slices.Max(r.pos) > until
}

// addWrite adds the last parsed write to the step. Its byte slices point into the payload.
func (r *stepReader) addWrite() {
	w := &r.w
	l := &r.b.ledger
	m := l.machines[string(w.Machine)]
	if m == nil {
		m = l.machine(string(w.Machine))
		l.adoptHead(m, w)
	}
	events := len(r.events)
	snaps := len(r.snaps)
	drops := len(r.drops)
	for _, ev := range w.Events {
		r.events = append(r.events, engine.Event{Bytes: ev.Bytes, Terms: engine.Terms{Time: ev.Time}})
	}
	for _, s := range w.Snaps {
		r.snaps = append(r.snaps, engine.Snapshot{Seq: s.Seq, Bytes: s.Bytes})
	}
	r.drops = append(r.drops, w.Drop...)
	ew := engine.Write{Machine: m.key, Kind: w.Kind, Schema: w.Schema, Expect: w.Expect, Seq: w.Seq, Head: w.Head,
		Events: r.events[events:], Snapshots: r.snaps[snaps:], Drop: r.drops[drops:], Purge: w.Purge, TrimTo: w.TrimTo}
	for _, ev := range w.Restore {
		ew.Restore = append(ew.Restore, engine.StoredEvent{Event: engine.Event{Bytes: ev.Bytes, Terms: engine.Terms{Time: ev.Time}}, Seq: ev.Seq, Pos: ev.Pos})
	}
	copy(ew.Token[:], w.Token)
	r.writes = append(r.writes, ew)
	r.numbers = append(r.numbers, w.Number)
	r.pos = append(r.pos, w.Pos)
}

// countersBeforeEntries recovers the counters of a file whose stored counters are lost. It returns
// the counters as they were before the first journal entry, which that entry records. If there are
// no entries, it returns c.
func countersBeforeEntries(entries []journalEntry, c fileCounters) (fileCounters, error) {
	if len(entries) == 0 {
		return c, nil
	}
	var head format.GroupHeader
	if _, err := head.Cut(entries[0].payload); err != nil {
		return c, fmt.Errorf("%w: record %d: %w", errJournalDiffers, entries[0].lsn, err)
	}
	return fileCounters{head.Number, head.Pos, head.Machines}, nil
}

// backlog holds the groups that the previous process left in the journal without checkpointing
// them. They are loaded into a memtable, as they were in that process.
type backlog struct {
	memtable *memtable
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
	needsUpgrade := o.found.identity.format != fileFormat
	if !contentOK || damaged || needsUpgrade {
		return false
	}
	if e.unjournaled || e.handle.pageSize() < journal.Align {
		return false
	}
	bytes := int64(0)
	for i := range o.entries {
		bytes += int64(len(o.entries[i].payload))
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
			if parts[i], err = s.split(o.entries[i].payload); err != nil {
				return fmt.Errorf("%w: record %d: %w", errJournalDiffers, o.entries[i].lsn, err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	b := &backlog{memtable: newMemtable(), counters: o.found.counters}
	defer func() {
		if err != nil {
			b.memtable.reset()
		}
	}()
	for i, entry := range o.entries {
		p := &parts[i]
		c := b.counters
		if continued && p.before != c {
			return nil, fmt.Errorf("%w: journal record %d expects the file's counters to be %+v, but they are %+v", errJournalDiffers, entry.lsn, p.before, c)
		}
		b.counters = fileCounters{
			number:   max(c.number, p.number),
			pos:      max(c.pos, p.last),
			machines: c.machines + p.number - p.before.number, // each new number is a new machine
		}
		b.events += int64(p.records)
		b.memtable.put(entry, p.spans)
	}
	var follows followCheck
	if continued {
		follows = o.found.counters.follows
	}
	if b.counts, err = b.memtable.countChanges(o.e, follows); err != nil {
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
