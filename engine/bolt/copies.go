package bolt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt/internal/journal"
	"github.com/liap-tui/savepoint/internal/format"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/record"
)

// copyHold keeps what other programs need that copy the file while it is written. Such a program reads the meta
// pages first and the pages that they lead to later, when bbolt would have used many of them for something else. So
// a read transaction begins when somebody opens the file, which keeps the pages of the newest tree, and the journal's
// records that are not in that tree stay where they are: when the journal reaches them, it is replaced by a new one, and
// the pages of the old one are kept like those of the tree.
//
// That ends when the file is closed again. It ends earlier if it takes too long or too many bytes, if the disk is
// full, and before bbolt has to map the file again, which would wait for the transaction: the copy is then refused when it is
// opened. While nobody else has the file open, it costs nothing.
//
// Only Linux reports who opens a file.
type copyHold struct {
	owner     atomic.Pointer[Engine]
	committed atomic.Int64 // when the last transaction was committed, in nanoseconds since 1970
	held      atomic.Int32 // len(trees)

	mu     sync.Mutex // never held while a transaction begins
	watch  *openWatch // nil if nothing is watched
	open   int        // descriptors of other programs
	opened time.Time  // when the last one was opened
	upTo   uint64     // the journal's last lsn then
	trees  []heldTree // oldest first
	newest heldTree   // without a transaction: the newest journal that has replaced another one, and from which lsn on its tree needs it
	expiry *time.Timer
	counts engine.CopyHolds
}

// holdLimits bound what copyHold keeps.
type holdLimits struct {
	time  time.Duration // 0 = 10 min, below 0 = nothing is kept
	bytes int64         // of pages, 0 = 1 GiB
}

// heldTree is a tree whose pages are kept.
type heldTree struct {
	tx      *txn
	id      uint64
	wanted  time.Time        // when the last program opened the file that may copy this tree
	journal *journal.Journal // that holds what is not in the tree; nil in direct mode
	root    uint64           // of that journal, in copyHold.newest
	after   uint64           // the lsn after which the tree, or the one before it, needs the journal's records
}

const (
	// settleTime is how long after the opening of the file each new tree is kept as well: the program may
	// read the meta pages only then. settleTrees bounds them, as do the trees of a file without a journal.
	settleTime  = time.Second
	settleTrees = 8
	// recountAfter is the time between two looks at who has the file open, which reads the descriptors of all processes.
	recountAfter = 10 * time.Second
	// remapRoom is the space in the memory map that a transaction may need.
	remapRoom = 256 << 20
)

func (h *copyHold) e() *Engine { return h.owner.Load() }

// start begins to watch the file, except in a bubble of testing/synctest: a goroutine that waits
// for the operating system would stop the fake clock.
func (h *copyHold) start(f *os.File) {
	if h.e().opt.hold.time < 0 || pace.InBubble() {
		return
	}
	h.mu.Lock() // changed waits until watch is set
	defer h.mu.Unlock()
	watch, err := watchOpens(f, h.changed, h.recount)
	if err != nil {
		h.e().opt.logger.Debug("who copies the file is not known: copy it with Backup or Pause", "file", h.e().path, "error", err)
		return
	}
	h.watch = watch
}

// changed is called when other programs have opened or closed the file.
func (h *copyHold) changed(opened, closed int) {
	h.mu.Lock()
	h.open = max(0, h.open+opened-closed)
	h.counts.Begun += int64(opened)
	begins := opened > 0 && h.open > 0
	if begins {
		h.opened = time.Now()
	}
	h.mu.Unlock()
	if begins {
		e := h.e()
		e.open.RLock()
		defer e.open.RUnlock()
		if h.e() == e && e.usable() == nil { // moveTo may have been called meanwhile
			_ = e.broken("read", guarded(h.keepNewest)) // an error means that the copy is not kept whole
		}
		return
	}
	h.endIfClosed()
}

// recount is called when events were lost, closings perhaps. As soon as nobody has the file open the count begins again. Later events of those
// that are counted or not counted here cannot make it wrong for long: closings do not make it less than 0.
func (h *copyHold) recount() {
	h.mu.Lock()
	watch := h.watch
	h.mu.Unlock()
	if watch == nil {
		return
	}
	if watch.openElsewhere(h.e().path) {
		time.AfterFunc(recountAfter, h.recount)
		return
	}
	h.mu.Lock()
	h.open = 0
	h.mu.Unlock()
	h.endIfClosed()
}

// keepNewest keeps the newest tree. It is called under guarded, and with Engine.open held.
func (h *copyHold) keepNewest() error {
	e := h.e()
	if err := e.newest.check(e.file); err != nil { // who has opened the file writes over it: bbolt would panic
		return err
	}
	if e.handle.room(e.name.size.Load()) < remapRoom {
		return nil
	}
	t := heldTree{wanted: time.Now()}
	var last uint64
	if j := h.e().journal; j != nil {
		t.journal = j.journal.Load()
		s := t.journal.State()
		if t.after, last = s.Checkpointed, s.Last; time.Since(time.Unix(0, h.committed.Load())) < settleTime {
			t.after = s.Before // the meta page may have been copied before the last transaction
		}
	}
	tx, err := h.e().handle.begin(false)
	if err != nil {
		return err
	}
	t.tx, t.id = tx, tx.id()
	return h.keep(t, last)
}

// keep keeps a tree. last is the last lsn of its journal.
func (h *copyHold) keep(t heldTree, last uint64) (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.findJournal(&t)
	if n := len(h.trees); h.watch == nil || n > 0 && h.trees[n-1].id == t.id {
		if n > 0 {
			h.trees[n-1].wanted = t.wanted
		}
		err = t.tx.rollback()
	} else {
		h.trees = append(h.trees, t)
	}
	h.held.Store(int32(len(h.trees)))
	h.upTo = last
	h.reserve()
	if h.expiry == nil && len(h.trees) > 0 {
		h.expiry = time.AfterFunc(h.e().opt.hold.time, h.expire)
	}
	return err
}

// findJournal corrects the journal of the newest tree. That of the transaction which has put a new journal into the file may be kept
// before journalReplaced is called, and its journal was looked up even earlier. The caller holds mu.
func (h *copyHold) findJournal(t *heldTree) {
	if h.newest.journal == nil || t.journal == h.newest.journal {
		return
	}
	_ = guarded(func() error { // an error ends the next read
		if root, there := t.tx.journalRoot(); there && root == h.newest.root {
			t.journal, t.after = h.newest.journal, h.newest.after
		}
		return nil
	})
}

// reserve makes the journal keep what the trees need. The caller holds mu.
func (h *copyHold) reserve() {
	if h.e().journal == nil {
		return
	}
	j := h.e().journal.journal.Load()
	var k journal.Kept
	if len(h.trees) > 0 {
		k = journal.Kept{After: engine.All, UpTo: h.upTo, Pin: h.trees[0].id}
	}
	for _, t := range h.trees {
		if t.journal == j {
			k.After = min(k.After, t.after)
		}
	}
	j.Keep(k)
}

// endIfClosed releases everything if nobody has the file open. It looks again later if the events do not
// say so and the system does.
func (h *copyHold) endIfClosed() {
	if h.held.Load() == 0 {
		return
	}
	h.mu.Lock()
	watch := h.watch
	h.mu.Unlock()
	elsewhere := watch != nil && watch.openElsewhere(h.e().path)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.open > 0:
	case elsewhere:
		time.AfterFunc(settleTime, h.endIfClosed)
	default:
		h.release(len(h.trees))
	}
}

// follow is called after each transaction, under guarded.
func (h *copyHold) follow() {
	now := time.Now()
	h.committed.Store(now.UnixNano())
	if h.held.Load() == 0 {
		return
	}
	h.mu.Lock()
	young := 0
	for _, t := range h.trees {
		if !t.wanted.Before(h.opened) {
			young++
		}
	}
	settles := now.Sub(h.opened) < settleTime && young < settleTrees
	h.counts.Bytes = int64(h.e().handle.db.Stats().PendingPageN) * h.e().handle.pageSize()
	if h.counts.Bytes > h.e().opt.hold.bytes {
		h.giveUp(1, "it takes too much space")
	}
	h.mu.Unlock()
	if settles {
		_ = h.keepNewest() // as in changed
	}
}

// journalReplaced is called when the file has a new journal, which the last transaction has put there.
func (h *copyHold) journalReplaced(j *journal.Journal, s *journalState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.newest = heldTree{journal: j, root: s.root, after: s.checkpointed}
	if n := len(h.trees); n > 0 {
		h.findJournal(&h.trees[n-1])
	}
	h.reserve()
}

// beforeWrite releases everything if the next transaction may have to map the file again.
func (h *copyHold) beforeWrite() {
	if h.held.Load() > 0 && h.e().handle.room(h.e().name.size.Load()) < remapRoom {
		h.giveUpAll("the file has to be mapped again")
	}
}

func (h *copyHold) giveUpAll(why string) {
	if h.held.Load() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.giveUp(len(h.trees), why)
}

// expire releases the trees that have been kept for too long.
func (h *copyHold) expire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := 0
	for old < len(h.trees) && time.Since(h.trees[old].wanted) >= h.e().opt.hold.time {
		old++
	}
	h.giveUp(old, "it takes too long")
	if h.expiry = nil; len(h.trees) > 0 {
		h.expiry = time.AfterFunc(h.e().opt.hold.time-time.Since(h.trees[0].wanted), h.expire)
	}
}

// giveUp releases the n oldest trees although somebody may be copying them. The caller holds mu.
func (h *copyHold) giveUp(n int, why string) {
	if n = min(n, len(h.trees)); n == 0 {
		return
	}
	h.counts.GivenUp += int64(n)
	h.e().opt.logger.Warn("another program has the file open, and what it may be copying is not kept any longer: if it copies the file, the copy may be refused when it is opened; copy with Backup or Pause",
		"file", h.e().path, "reason", why, "bytes", h.counts.Bytes)
	h.release(n)
}

// release releases the n oldest trees. The caller holds mu.
func (h *copyHold) release(n int) {
	for _, t := range h.trees[:n] {
		_ = guarded(t.tx.rollback) // it cannot fail but for a second call
	}
	h.trees = append([]heldTree(nil), h.trees[n:]...)
	h.held.Store(int32(len(h.trees)))
	if len(h.trees) == 0 {
		h.counts.Bytes = 0
	}
	h.reserve()
}

// state returns what is kept now, and the counts since opening.
func (h *copyHold) state() engine.CopyHolds {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.counts
	if c.Now = h.open; len(h.trees) == 0 {
		c.Now = 0
	}
	return c
}

// moveTo makes the hold that of another engine, which continues the counts of before. A vacuum calls it when it has exchanged the files of
// two engines: what is kept in the old file ends with its handle. Its pages do not change any more, so a copy of it stays whole.
func (h *copyHold) moveTo(e *Engine, before *copyHold) {
	counts := before.state()
	h.owner.Store(e)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts.Begun, h.counts.GivenUp = h.counts.Begun+counts.Begun, h.counts.GivenUp+counts.GivenUp
}

// end releases everything, before the handle is closed.
func (h *copyHold) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.watch != nil {
		h.watch.stop()
		h.watch = nil
	}
	h.open = 0
	h.release(len(h.trees))
}

// copyOpening are the steps of opening that a copy needs.
//
// A copy that another program makes while the file is written has each page of another moment. Its meta pages are
// of the time when it began, and if the pages that they lead to were kept until they were copied, see
// copyHold, the buckets are those of one transaction: their sums show it. Of the journal the copy has records up to
// some lsn, and perhaps later ones after a hole. The buckets and the records up to the hole are a state that the
// file had. The original itself never has such a hole (R9), so only a copy that its user calls one is opened with it.
type copyOpening struct{ *opening }

const adoptAdvice = "if it is a copy that was made while its original was written, take it on with AdoptCopy"

// scan is journal.Scan for a copy.
func (o copyOpening) scan(f io.ReaderAt, r journal.Range, id journal.ID, salt journal.Salt, checkpointed uint64) (*journal.Scanned, error) {
	s, end, err := journal.ScanCopy(f, r, id, salt, checkpointed)
	o.copyEnd = end
	if err == nil && !o.e.opt.adoptCopy && (len(end.Beyond) > 0 || !end.Complete) {
		return nil, &journal.CorruptError{Reason: "it may lack records that were acknowledged when the file was copied", Checkpointed: checkpointed, Lost: s.Last() + 1}
	}
	return s, err
}

// check returns an error unless the buckets hold exactly what was written to them.
func (o copyOpening) check() error {
	r := &o.e.report
	var what []string
	for _, d := range r.Content.Differs {
		what = append(what, d.String())
	}
	switch {
	case r.Content.Entries == 0:
		return fmt.Errorf("%w: it has no sums of what was written, as files of format 1: it cannot be known whether it is whole", engine.ErrCorrupt)
	case len(what) > 0:
		return fmt.Errorf("%w: it does not hold what was written to the original: %v", engine.ErrCorrupt, what)
	case r.Content.Damaged > 0 || r.DamagedHeads > 0 || r.CountersRebuilt:
		return fmt.Errorf("%w: %d values in it are damaged", engine.ErrCorrupt, max(1, r.Content.Damaged))
	}
	return nil
}

// describe reports the copy that was opened.
func (o copyOpening) describe() error {
	e := o.e
	r := engine.CopyReport{Complete: o.copyEnd.Complete && !e.report.MetaDamaged, Pos: e.counts.last.Load(), Machines: e.counts.machines.Load(), Replayed: e.report.Replay.Records}
	if beyond := o.copyEnd.Beyond; len(beyond) > 0 {
		var head format.GroupHeader
		group, err := e.opt.keys.UnpackGroup(slices.Clone(beyond[len(beyond)-1].Payload), o.found.journal.head.Segment)
		if err == nil {
			_, err = head.Cut(group)
		}
		if err != nil {
			return fmt.Errorf("%w: %s: a record of the journal: %w", engine.ErrCorrupt, e.path, err)
		}
		r.Beyond, r.BeyondPos = int64(len(beyond)), head.Pos
	}
	err := e.Query(context.Background(), engine.Query{Newest: true, Limit: 1}, func(rec engine.Record) error {
		if t, ok := record.PeekTerms(rec.Bytes); ok {
			r.Time = time.UnixMicro(t.Time).UTC()
		}
		return engine.Stop
	})
	e.report.Copy = &r
	if !r.Complete {
		e.opt.logger.Warn("the copy may lack what was written in the seconds before it was made", "file", e.path, "copy", r)
	}
	return err
}

// explain adds to the error of opening a copy what can be done. The newest record of the journal says whether the pages of
// the copy's tree were kept when it was copied.
func (o copyOpening) explain(err error) error {
	_, ofJournal := errors.AsType[*journal.CorruptError](err)
	if !o.e.opt.adoptCopy && (!o.found.copied || ofJournal) || !errors.Is(err, engine.ErrCorrupt) {
		return err
	}
	return fmt.Errorf("%w (the file is a copy: it took longer than its pages were kept, or was made across a restart; copy the original again, with Backup if it is in use)", err)
}

// pause is [Engine.Pause].
func pause(ctx context.Context, e *Engine, fn func() error) error {
	_, resume, err := quiesce(ctx, e)
	if err != nil {
		return err
	}
	defer resume()
	e.open.RLock()
	err = e.usable()
	e.open.RUnlock()
	if err == nil {
		err = e.findable()
	}
	if err != nil {
		return err
	}
	return fn()
}

// quiesce stores everything in the buckets, and keeps all writes waiting from since on, until resume is called.
func quiesce(ctx context.Context, e *Engine) (since time.Time, resume func(), err error) {
	if err := errInMemory(e); err != nil {
		return since, nil, err
	}
	if err := lockWithin(ctx, &e.vacuums.still); err != nil {
		return since, nil, err
	}
	if since, err = settle(ctx, e); err != nil {
		e.vacuums.still.Unlock()
		return since, nil, err
	}
	return since, func() {
		if e.journal != nil {
			e.journal.checkpointing.Unlock()
		}
		e.writing.Unlock()
		e.vacuums.still.Unlock()
	}, nil
}

// errInMemory is the error of what needs the whole store in the file.
func errInMemory(e *Engine) error {
	if e.journal == nil && e.memtable != nil {
		return fmt.Errorf("%w: the file was not closed, and what its journal holds is served from memory: open it for writing once", engine.ErrReadOnly)
	}
	return nil
}

// settle stores everything in the buckets, and returns with all locks held under which something is written, since the
// time at which it got the first.
func settle(ctx context.Context, e *Engine) (since time.Time, err error) {
	for range 3 { // each leaves less in the journal than the one before, so that writers wait for little
		if e.journal == nil {
			break
		}
		began := time.Now()
		if err := e.journal.checkpointInParts(); err != nil {
			return since, err
		}
		if time.Since(began) < shortRound {
			break
		}
	}
	if err := lockWithin(ctx, &e.writing); err != nil {
		return since, err
	}
	since = time.Now()
	if e.journal == nil {
		return since, nil
	}
	if err := e.journal.checkpoint(nil); err != nil {
		e.writing.Unlock()
		return since, err
	}
	e.journal.checkpointing.Lock()
	return since, nil
}

// lockWithin takes a lock, unless ctx ends first.
func lockWithin(ctx context.Context, l *pace.Mutex) error {
	if l.TryLock() {
		return nil
	}
	locked := make(chan struct{})
	go func() {
		l.Lock()
		select {
		case locked <- struct{}{}:
		case <-ctx.Done():
			l.Unlock()
		}
	}()
	select {
	case <-locked:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
