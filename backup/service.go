package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/report"
)

const (
	longestWait = 30 * time.Second // between two attempts to start a generation that the target rejects
	perChange   = 32               // bytes of overhead per change
)

// A service keeps a continuous backup of an open database. Package offsite creates and runs one if
// savepoint.Options.Backup names a location.
type service struct {
	path   string
	opt    Options
	log    *slog.Logger
	client *continuous.Client
	shares bool // Options.Memory was not set

	mu         sync.Mutex
	origin     engine.Origin
	since      time.Time     // when the database was opened
	queue      []*packed     // new changes are appended to the last one
	spare      [][]byte      // buffers of stored segments, for reuse
	lastFilled time.Time     // when a segment last filled a quarter of its buffer
	inFlight   uint64        // the first change taken from the queue but not yet stored; 0 if none
	waiting    int64         // size in bytes of the changes not yet stored
	largest    int64         // size of the largest change since waiting was 0, if it is large; see capacity
	claim      *budget.Claim // holds waiting during Run, if shares is set
	stall      stall
	oldest     time.Time // when the first of them was committed; zero if none
	gapUpTo    uint64    // a full copy must include this change, because the log has a gap up to it
	copied     uint64    // the last change in the latest full copy
	tails      tails
	stats      report.ContinuousStats

	stop     func()          // stops Run; guarded by mu
	requests []chan struct{} // see RequestCopy; guarded by mu

	copies   *copier       // set by Run
	copyNow  chan struct{} // signaled when a full copy is due
	checkNow chan struct{} // signaled when a self-check should not wait for its time
	writer   logWriter
	flush    chan struct{} // signaled when the writer should not wait for the end of its interval
	started  chan struct{} // closed once the generation exists in the target
}

func init() {
	continuous.NewService = func(path string, options any, log *slog.Logger) continuous.Service {
		return newService(path, options.(Options), log)
	}
}

// newService implements [continuous.NewService].
func newService(path string, o Options, log *slog.Logger) *service {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	c := &service{path: path, opt: o.WithDefaults(path), log: log, copyNow: make(chan struct{}, 1), started: make(chan struct{})}
	c.client = continuous.NewClient(c.opt.Target).OnFailure(c.noteFailure)
	c.shares = o.Memory == 0
	c.flush = make(chan struct{}, 1)
	c.stop = func() {}
	c.client.OnLost = c.noteFailure
	c.checkNow = make(chan struct{}, 1)
	c.writer.backup = c
	c.writer.joins = newJoiner(&c.writer)
	return c
}

// Opened implements [engine.Subscriber]. The engine calls it once, before any write, to identify
// the database whose changes will be backed up.
func (c *service) Opened(o engine.Origin) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.origin = o
	c.since = time.Now()
}

// opened reports whether the engine has called Opened, and will therefore deliver its changes. It
// has not if the file could only be opened read-only.
func (c *service) opened() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.origin.Opening != 0
}

// Restore restores the database that c backs up to a new file at path. It restores the state at the
// given time, or the latest state if the time is zero. Changes that have not reached the target yet
// are not included. keys is the value of savepoint.Options.Encryption. The errors are the same as
// for the function [Restore].
//
// If the backup contains several timelines (see [History]), Restore selects the timeline of the
// open database, even if nothing has been backed up since the database was opened. Restore learns
// that timeline from the engine's call to Opened, which does not happen for a read-only file.
// Without that call, a backup with several timelines results in an error that wraps a
// [*HistoriesError].
//
// Restore may be called from any goroutine, even while Run is running.
func (c *service) Restore(ctx context.Context, path string, at time.Time, keys encryption.Keys) error {
	r := restorer{client: continuous.NewClient(c.opt.Target), when: Moment{Time: at}}
	c.mu.Lock()
	r.origin = c.origin
	c.mu.Unlock()
	_, err := r.restore(ctx, path, []encryption.Keys{keys})
	return err
}

// Committed implements [engine.Subscriber]. It queues the change for upload, and never blocks.
func (c *service) Committed(change engine.Change) {
	size := int64(len(change.Bytes)) + perChange
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tails.add(&change, c.origin.Repeated)
	if c.waiting == 0 {
		c.largest = 0
	}
	memory := c.claim.AtMost(c.opt.Memory)
	if size > memory/4 {
		c.largest = max(c.largest, size)
	}
	if c.waiting+size > c.capacity(memory) {
		for _, p := range c.queue {
			c.waiting -= p.size
		}
		c.claim.Hold(c.waiting)
		c.queue = nil
		c.stats.Dropped++
		c.needCopy(change.Number)
		return
	}
	if change.Bytes == nil { // The change leaves a gap in the log.
		c.needCopy(change.Number)
		return
	}
	if c.waiting == 0 {
		c.oldest = change.Time
	}
	p := c.segmentFor(&change)
	p.add(&change)
	p.size += size
	c.waiting += size
	c.claim.Hold(c.waiting)
	if len(c.queue) > 1 || p.size >= memory/4 { // Waiting longer could exhaust Options.Memory.
		signal(c.flush)
	}
}

// capacity returns how many bytes of changes may wait. Below the usual Options.Memory, one large
// change does not count: it would leave a gap however fast the target is. The caller holds mu.
func (c *service) capacity(memory int64) int64 {
	if memory >= defaultMemory {
		return memory
	}
	return min(memory+c.largest, defaultMemory)
}

// signal puts a value into a channel of capacity 1, unless it already holds one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// segmentFor returns the queued segment to which change should be added. It starts a new segment if
// the last one is full, or if change does not follow it directly. The caller holds mu.
func (c *service) segmentFor(change *engine.Change) *packed {
	if n := len(c.queue); n > 0 {
		p := c.queue[n-1]
		follows := p.header.Last+1 == change.Number
		if follows && len(p.body)+len(change.Bytes) < continuous.SegmentSize {
			return p
		}
	}
	p := new(packed)
	if n := len(c.spare); n > 0 {
		p.body = c.spare[n-1]
		c.spare = c.spare[:n-1]
	}
	c.queue = append(c.queue, p)
	return p
}

// needCopy requests a full copy that includes the given change. The caller holds mu.
func (c *service) needCopy(change uint64) {
	c.gapUpTo = change
	signal(c.copyNow)
}

// RequestCopy asks for a full copy that begins after the call. The result is closed when that copy
// has been stored. Unlike needCopy, it does not mark the backup as incomplete, because the log has no
// gap.
func (c *service) RequestCopy() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	stored := make(chan struct{})
	c.requests = append(c.requests, stored)
	signal(c.copyNow)
	return stored
}

// beginRound is called when the log writer starts a round of uploads. It returns the number of the
// latest change. The writer will store all changes up to that one, so beginRound also clears any
// pending request for a flush.
func (c *service) beginRound() (last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.flush:
	default:
	}
	return c.tails.last
}

// take removes the oldest segment from the queue. It returns nil if there is none that begins at or
// before the change last.
func (c *service) take(last uint64) (p *packed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) > 0 && c.queue[0].header.First <= last {
		p = c.queue[0]
		c.queue = c.queue[1:]
		c.inFlight = p.header.First
	}
	return p
}

// keepSpare is how long the buffers of uploaded segments are kept for reuse if recent segments have
// filled less than a quarter of their buffers.
const keepSpare = time.Minute

// reuse keeps the memory of a stored segment for the next ones, to reduce garbage collection.
func (c *service) reuse(p *packed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(p.body) >= cap(p.body)/4 {
		c.lastFilled = time.Now()
	}
	if time.Since(c.lastFilled) > keepSpare {
		c.spare = nil
	} else if len(c.spare) < 2 { // One is filled while the other is being stored.
		c.spare = append(c.spare, p.body[:0])
	}
}

// noteStored records that size bytes of changes have reached the target.
func (c *service) noteStored(size int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Error = ""
	c.waiting -= size
	c.claim.Hold(c.waiting)
	c.inFlight = 0
	c.oldest = time.Time{}
	if len(c.queue) > 0 {
		c.oldest = c.queue[0].began
	}
}

// noteFailure records why changes cannot be stored now. If another server has taken over the
// backup, noteFailure stops Run. It logs no warning in that case, because the code that manages
// this server's lease reports the takeover.
func (c *service) noteFailure(err error) {
	c.mu.Lock()
	first := c.stats.Error == ""
	stop := c.stop
	c.stall.log.fail(first)
	c.stats.Error = err.Error()
	c.mu.Unlock()
	if errors.Is(err, engine.ErrLost) {
		stop()
	} else if first {
		c.log.Warn("writing to the continuous backup failed; retrying, but the latest changes are not backed up until that succeeds", "error", err)
	}
}

// awaitLog flushes the changes up to the given one, and waits until they are stored.
func (c *service) awaitLog(ctx context.Context, change uint64) error {
	for {
		c.mu.Lock()
		queued := len(c.queue) > 0 && c.queue[0].header.First <= change
		uploading := c.inFlight > 0 && c.inFlight <= change
		if queued {
			signal(c.flush)
		}
		c.mu.Unlock()
		if !queued && !uploading {
			return nil
		}
		if pace.Rest(ctx, continuous.DefaultDelay/10) != nil {
			return context.Cause(ctx)
		}
	}
}

// Stats returns the backup's statistics.
func (c *service) Stats() report.ContinuousStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.On = true
	s.Waiting = c.waiting
	if !c.oldest.IsZero() {
		s.Behind = max(time.Since(c.oldest), 0)
	}
	lacksFirstCopy := s.Copies == 0 && !c.writer.linked
	logHasGap := c.gapUpTo > c.copied
	s.Incomplete = lacksFirstCopy || logHasGap
	s.Stalled = c.stall.duration(&s)
	// If nothing can be stored at all, report that now rather than after a minute.
	if c.writer.g.Name == "" && s.CopyError == "" {
		s.CopyError = s.Error
	}
	return s
}

// Run uploads the database's changes to the target, and periodically makes full copies. The
// parameter store is the open engine, from which those copies are made. Run returns when ctx is
// done, or when the target returns engine.ErrLost, which means that another server has taken over
// the backup.
//
// While a full copy is in progress, the chunks that still have to be uploaded are kept in a
// temporary file next to the database. The parameter rate limits the speed of a full copy, in bytes
// per second; 0 means no limit.
func (c *service) Run(ctx context.Context, store engine.File, rate int64) {
	tempParent := filepath.Dir(c.path)
	atomicfile.RemoveTemp(tempParent)
	removeOldCopies(c.path)
	c.copies = newCopier(c, store, tempParent, rate)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	c.mu.Lock()
	c.stop = stop
	if c.shares {
		c.claim = budget.Backup.Claim()
		defer c.endClaim()
	}
	c.mu.Unlock()
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { c.runCopies(ctx, c.copies) })
	tasks.Go(func() { c.watchOthers(ctx) })
	tasks.Go(func() { c.writer.joins.run(ctx) })
	c.writer.run(ctx)
}

// endClaim leaves the backup's share of the memory to the other databases of the process.
func (c *service) endClaim() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.claim.Hold(0)
	c.claim = nil
}

// maxCopyAtClose is the size of the largest file that Close makes a full copy of. A larger one
// would delay shutdown too long.
const maxCopyAtClose = 512 << 20

// Close uploads the remaining changes. It also makes a full copy if the latest state could not be
// restored otherwise, for example because the backup has no full copy yet, unless the file is
// larger than 512 MiB. Call Close after Run has returned and the database has stopped accepting
// writes, but before the engine is closed. Any error matches [ErrBehind].
func (c *service) Close(ctx context.Context) error {
	if !c.opened() {
		return nil
	}
	storing := ctx
	cancel := func() {}
	// Reserve a tenth of the time for cleaning up in the target.
	if end, ok := ctx.Deadline(); ok {
		storing, cancel = context.WithDeadline(ctx, end.Add(-time.Until(end)/10))
	}
	defer cancel()
	err := c.writer.ship(storing)
	// After a handover the database is already closed, and the successor makes the full copy.
	if err == nil && c.Stats().Incomplete && succession.LeavingOf(ctx) == nil {
		err = c.makeLastCopy(storing)
	}
	if c.copies != nil {
		c.copies.finish(ctx)
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrBehind, err)
	}
	return err
}

// makeLastCopy stores the full copy that Close needs, at full speed. It fails if Run was never
// called, or if the file is larger than maxCopyAtClose.
func (c *service) makeLastCopy(ctx context.Context) error {
	if c.copies == nil {
		return errors.New("the backup needs a full copy, but Close cannot make one because Run was not called")
	}
	info, err := os.Stat(c.path)
	if err != nil {
		return err
	}
	if info.Size() > maxCopyAtClose {
		return fmt.Errorf("the backup needs a full copy, but the file is too large (%d MiB) to copy without delaying Close", info.Size()>>20)
	}
	c.copies.rate = 0
	c.copies.awaitLog = func(ctx context.Context, _ uint64) error { return c.writer.ship(ctx) }
	return c.copies.make(ctx)
}
