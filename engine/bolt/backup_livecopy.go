package bolt

import (
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/pace"
)

// copyHold lets other programs copy the file while it is being written. Such a program reads the
// meta pages first and the pages that they point to later, by which time bbolt would have reused
// many of them. So when another program opens the file, copyHold begins a read transaction, which
// preserves the pages of the latest tree. The journal records that are not yet in that tree are
// preserved too. Before they would be overwritten, the engine switches to a new journal, and the
// old journal's pages are held like the tree's.
//
// The hold ends when the program closes the file. It ends early if it lasts too long or holds too
// many bytes, if the disk is full, or when bbolt has to remap the file, which would wait for the
// transaction. An early end is logged and counted, and so is a hold that cannot begin. If that
// spoils the copy, Open rejects the copy. copyHold costs nothing while no other program has the
// file open.
//
// Only Linux reports when other programs open a file.
type copyHold struct {
	owner     atomic.Pointer[Engine]
	committed atomic.Int64 // when the last transaction was committed, in nanoseconds since 1970
	held      atomic.Int32 // len(trees)

	mu     sync.Mutex        // never held while a transaction begins
	watch  *system.OpenWatch // nil if nothing is watched
	open   int               // number of descriptors that other programs have open
	opened time.Time         // when the last one was opened
	upTo   uint64            // the journal's last LSN at that time
	trees  []heldTree        // oldest first
	latest heldTree          // has no transaction: the latest replacement journal, and the LSN from which its tree needs it
	expiry *time.Timer
	counts engine.CopyHolds
}

// holdLimits limits what copyHold preserves.
type holdLimits struct {
	time  time.Duration // 0 = 10 min; negative = preserve nothing
	bytes int64         // total size of the pages; 0 = 1 GiB
}

// A heldTree is one version of the file's B+tree. Its open read transaction keeps bbolt from
// reusing its pages.
type heldTree struct {
	tx      *buckets.Tx
	guard   *buckets.Guard // ends tx, which must not be used once guard is set
	id      uint64
	wanted  time.Time        // when the file was last opened by a program that may be copying this tree
	journal *journal.Journal // contains the data that is not in the tree; nil if there is no journal
	root    uint64           // the root page of the tree's journal; 0 if it has none
	after   uint64           // this tree, or the previous one, needs the journal's records after this LSN
}

const (
	// A program that opens the file may not read the meta pages immediately, and may then copy a
	// later tree. So for copyStartTime after the program opens the file, the tree of each new
	// transaction is held too, up to copyStartTrees trees. That limit is the same with and without
	// a journal.
	copyStartTime  = time.Second
	copyStartTrees = 8
	// recountAfter is the interval at which recount checks whether another program still has the
	// file open. Each check reads the file descriptors of all processes.
	recountAfter = 10 * time.Second
)

const mustRemap = "the file must be remapped"

func (h *copyHold) e() *Engine { return h.owner.Load() }

// start begins to watch the file. It does nothing inside a testing/synctest bubble, where a
// goroutine that waits for the operating system would stop the fake clock.
func (h *copyHold) start(f *os.File) {
	if h.e().opt.hold.time < 0 || pace.InBubble() {
		return
	}
	h.mu.Lock() // changed waits until watch is set
	defer h.mu.Unlock()
	watch, err := system.WatchOpens(f, h.changed, h.recount)
	if err != nil {
		h.e().opt.logger.Debug("cannot detect whether another program is copying the file; use Backup or Pause to copy it", "file", h.e().path, "error", err)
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
		if h.e() == e && e.usable() == nil { // moveTo may have been called in the meantime
			_ = e.translateBboltError("read", buckets.Guarded(h.holdLatest)) // after an error, the copy may not be intact
		}
		return
	}
	h.endIfClosed()
}

// recount is called when the operating system has dropped notifications of opens and closes, so
// that h.open may be too high. It polls until no other program has the file open, and then resets
// h.open to 0. Notifications that arrive after the reset cannot make h.open wrong for long, because
// a close never takes it below 0.
func (h *copyHold) recount() {
	h.mu.Lock()
	watch := h.watch
	h.mu.Unlock()
	if watch == nil {
		return
	}
	if watch.OpenElsewhere(h.e().path) {
		time.AfterFunc(recountAfter, h.recount)
		return
	}
	h.mu.Lock()
	h.open = 0
	h.mu.Unlock()
	h.endIfClosed()
}

// holdLatest begins a read transaction that preserves the latest tree. It must be called from a
// function that buckets.Guarded runs, with Engine.open held.
func (h *copyHold) holdLatest() error {
	e := h.e()
	if err := e.latest.Check(e.file); err != nil { // the other program is overwriting the file, so bbolt would panic
		return err
	}
	if e.handle.NearlyFull(e.name.Size.Load()) { // so that a remap rarely has to wait for a guard
		h.mu.Lock()
		defer h.mu.Unlock()
		if len(h.trees) == 0 && h.open > 0 { // Otherwise beforeWrite reports it.
			h.reportNotPreserved(1, mustRemap)
		}
		return nil
	}
	t := heldTree{wanted: time.Now()}
	var last uint64
	if j := h.e().journal; j != nil {
		t.journal = j.journal.Load()
		s := t.journal.State()
		t.after = s.Checkpointed
		last = s.Last
		if time.Since(time.Unix(0, h.committed.Load())) < copyStartTime {
			t.after = s.Before // the meta page may have been copied before the last transaction
		}
	}
	tx, err := h.e().handle.Begin(false)
	if err != nil {
		return err
	}
	t.tx = tx
	t.id = tx.ID()
	h.addTree(t, last)
	return nil
}

// addTree adds t to the held trees, or ends its transaction if that tree is already held. last is
// the LSN of the latest record in the tree's journal.
func (h *copyHold) addTree(t heldTree, last uint64) {
	_ = buckets.Guarded(func() error { // an error will fail the next read
		return buckets.Proved(t.tx, func(tx *buckets.Tx) error { t.root, _ = tx.JournalRoot(); return nil })
	})

	// Start the guard before waiting for mu, whose holder may be waiting for a remap.
	t.guard = buckets.NewGuard(t.tx, h.remapped)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.findJournal(&t)
	n := len(h.trees)
	alreadyHeld := n > 0 && h.trees[n-1].id == t.id
	switch {
	case h.watch == nil || alreadyHeld:
		if n > 0 {
			h.trees[n-1].wanted = t.wanted
		}
		t.guard.End()
	case t.guard.Remapped.Load(): // h.remapped may have run already.
		h.reportNotPreserved(1, mustRemap)
	default:
		h.trees = append(h.trees, t)
	}
	h.held.Store(int32(len(h.trees)))
	h.upTo = last
	h.protectJournalRecords()
	if h.expiry == nil && len(h.trees) > 0 {
		h.expiry = time.AfterFunc(h.e().opt.hold.time, h.expire)
	}
}

// findJournal corrects t.journal and t.after if the journal has just been replaced. The correction
// is needed because holdLatest looks up the journal before it begins its transaction. It can
// therefore pair the old journal with a tree that already contains the new one. The caller must
// hold mu.
func (h *copyHold) findJournal(t *heldTree) {
	if h.latest.journal != nil && t.journal != h.latest.journal && t.root == h.latest.root {
		t.journal = h.latest.journal
		t.after = h.latest.after
	}
}

// protectJournalRecords tells the journal not to overwrite the records that a copy of any held tree
// needs. The caller must hold mu.
func (h *copyHold) protectJournalRecords() {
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

// endIfClosed releases all trees if no other program has the file open. If h.open is 0 but the
// operating system still reports the file as open elsewhere, it checks again later.
func (h *copyHold) endIfClosed() {
	if h.held.Load() == 0 {
		return
	}
	h.mu.Lock()
	watch := h.watch
	h.mu.Unlock()
	elsewhere := watch != nil && watch.OpenElsewhere(h.e().path)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.open > 0:
	case elsewhere:
		time.AfterFunc(copyStartTime, h.endIfClosed)
	default:
		h.release(len(h.trees))
	}
}

// follow updates the hold after each transaction. It gives up the oldest tree if the held pages use
// too much space, and holds the new tree if the file was opened recently (see copyStartTime). It
// must be called from a function that buckets.Guarded runs.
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
	holdNewTree := now.Sub(h.opened) < copyStartTime && young < copyStartTrees
	h.counts.Bytes = int64(h.e().handle.DB.Stats().PendingPageN) * h.e().handle.PageSize()
	if h.counts.Bytes > h.e().opt.hold.bytes {
		h.abandon(1, "the retained pages use too much space")
	}
	h.mu.Unlock()
	if holdNewTree {
		_ = h.holdLatest() // as in changed
	}
}

// journalReplaced records that the last transaction has installed the new journal j, so that j
// preserves the records that held trees need.
func (h *copyHold) journalReplaced(j *journal.Journal, s *ring.Ring) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest = heldTree{journal: j, root: s.Root, after: s.Checkpointed}
	if n := len(h.trees); n > 0 {
		h.findJournal(&h.trees[n-1])
	}
	h.protectJournalRecords()
}

// beforeWrite releases everything if the next transaction might have to remap the file.
func (h *copyHold) beforeWrite() {
	if h.held.Load() > 0 && h.e().handle.NearlyFull(h.e().name.Size.Load()) {
		h.abandonAll(mustRemap)
	}
}

// remapped gives up the tree whose transaction g has ended for a remap, and all older trees.
func (h *copyHold) remapped(g *buckets.Guard) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.trees, func(t heldTree) bool { return t.guard == g }) // -1 if it is not held
	h.abandon(i+1, mustRemap)
}

func (h *copyHold) abandonAll(why string) {
	if h.held.Load() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.abandon(len(h.trees), why)
}

// expire releases the trees that have been held for too long.
func (h *copyHold) expire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := 0
	for old < len(h.trees) && time.Since(h.trees[old].wanted) >= h.e().opt.hold.time {
		old++
	}
	h.abandon(old, "the file has been open for too long")
	h.expiry = nil
	if len(h.trees) > 0 {
		h.expiry = time.AfterFunc(h.e().opt.hold.time-time.Since(h.trees[0].wanted), h.expire)
	}
}

// abandon releases the n oldest trees even though a program may still be copying them. The caller
// must hold mu.
func (h *copyHold) abandon(n int, why string) {
	n = min(n, len(h.trees))
	if n == 0 {
		return
	}
	h.reportNotPreserved(n, why)
	h.release(n)
}

// reportNotPreserved counts and logs that n trees are not preserved. The caller must hold mu.
func (h *copyHold) reportNotPreserved(n int, why string) {
	h.counts.GivenUp += int64(n)
	h.e().opt.logger.Warn("another program may be copying the file, and the pages that it needs can no longer be preserved, so its copy may be unusable: use DB.BackupFile or DB.Pause instead",
		"file", h.e().path, "reason", why, "bytes", h.counts.Bytes)
}

// release releases the n oldest trees. The caller holds mu.
func (h *copyHold) release(n int) {
	for _, t := range h.trees[:n] {
		t.guard.End()
	}
	h.trees = append([]heldTree(nil), h.trees[n:]...)
	h.held.Store(int32(len(h.trees)))
	if len(h.trees) == 0 {
		h.counts.Bytes = 0
	}
	h.protectJournalRecords()
}

// state returns what is currently held, and the totals since Open.
func (h *copyHold) state() engine.CopyHolds {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.counts
	c.Now = h.open
	if len(h.trees) == 0 {
		c.Now = 0
	}
	return c
}

// moveTo makes e the owner of h, and adds to h's statistics the statistics of the previous
// copyHold, which is the argument before. A vacuum calls moveTo after swapping the files of two
// engines. The trees of the old file are released when its handle is closed. That file no longer
// changes, so a copy of it is still intact.
func (h *copyHold) moveTo(e *Engine, before *copyHold) {
	counts := before.state()
	h.owner.Store(e)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts.Begun += counts.Begun
	h.counts.GivenUp += counts.GivenUp
}

// end releases everything. It is called before the handle is closed.
func (h *copyHold) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.watch != nil {
		h.watch.Stop()
		h.watch = nil
	}
	h.open = 0
	h.release(len(h.trees))
}
