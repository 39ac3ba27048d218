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
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/report"
)

// shipEvery is the default of Options.Delay. A change must be backed up within a second, and this
// interval leaves a quarter of that second for the upload. Tests shorten it.
var shipEvery = 750 * time.Millisecond

const (
	longestWait = 30 * time.Second // between two attempts to start a generation that the target rejects
	perChange   = 32               // bytes of overhead per change
)

var segmentSize = threshold.New("backup.segmentSize", 8<<20, 256)

// Continuous keeps a continuous backup of an open database. [savepoint.Open] creates and runs one
// if Options.Backup names a location, so most applications do not use this type.
//
// If you open the file with package engine/bolt instead, create a Continuous with [New] and pass it
// as the engine's Subscriber option. Then call Run in a goroutine, and call Close at the end.
//
// [savepoint.Open]: https://pkg.go.dev/github.com/liap-tui/savepoint#Open
type Continuous struct {
	path string
	opt  Options
	log  *slog.Logger
	c    *client

	mu      sync.Mutex
	origin  engine.Origin
	since   time.Time // when the store was opened
	queue   []*packed // new changes are appended to the last one
	spare   [][]byte  // buffers of stored segments, for reuse
	needed  time.Time // when a segment last filled a quarter of its buffer
	packed  uint64    // the first change taken from the queue but not yet stored; 0 if none
	waiting int64     // size in bytes of the changes not yet stored
	largest int64     // size of the largest change since waiting was 0, if it is large; see capacity
	stall   stall
	oldest  time.Time // when the first of them was committed; zero if none
	broken  uint64    // a full copy must include this change, because the log has a gap up to it
	copied  uint64    // the last change in the latest full copy
	tails   tails
	stats   report.ContinuousStats

	stop     func()          // stops Run; guarded by mu
	requests []chan struct{} // see requestCopy; guarded by mu

	copies   *copier       // set by Run
	copyNow  chan struct{} // signaled when a full copy is due
	checkNow chan struct{} // signaled when a self-check should not wait for its time
	writer   logWriter
	flush    chan struct{} // signaled when the writer should not wait for the end of its interval
	started  chan struct{} // closed once the generation exists in the target
}

// New returns a Continuous for the database file at path. The caller must then open the file with
// package engine/bolt, and pass the Continuous as the Subscriber option so that it receives every
// change.
func New(path string, o Options, log *slog.Logger) *Continuous {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	k := &Continuous{path: path, opt: o.WithDefaults(path), log: log, copyNow: make(chan struct{}, 1), started: make(chan struct{})}
	k.c, k.flush, k.stop = newClient(k.opt.Target).onFailure(k.failed), make(chan struct{}, 1), func() {}
	k.c.lost, k.checkNow = k.failed, make(chan struct{}, 1)
	k.writer.k, k.writer.joins = k, newJoiner(&k.writer)
	return k
}

// Opened implements [engine.Subscriber]. The engine calls it once, before any write, to identify
// the database whose changes will be backed up.
func (k *Continuous) Opened(o engine.Origin) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.origin, k.since = o, time.Now()
}

// opened reports whether the engine has called Opened, and will therefore deliver its changes. It
// has not if the file could only be opened read-only.
func (k *Continuous) opened() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.origin.Opening != 0
}

// Restore restores the database that k backs up to a new file at path. It restores the state at the
// given time, or the latest state if the time is zero. Changes that have not reached the target yet
// are not included. If the database is encrypted, pass the value of savepoint.Options.Encryption as
// the last argument. The errors are the same as for the function [Restore].
//
// If the backup contains several histories (see [History]), Restore selects the history of the open
// database, even if nothing has been backed up since the database was opened. Restore learns that
// history from the engine's call to Opened, which does not happen for a read-only file. Without
// that call, a backup with several histories results in an error that wraps a [*HistoriesError].
//
// Restore may be called from any goroutine, even while Run is running.
func (k *Continuous) Restore(ctx context.Context, path string, at time.Time, keys ...encryption.Keys) (Restored, error) {
	r := restorer{c: newClient(k.opt.Target), when: Moment{Time: at}}
	k.mu.Lock()
	r.origin = k.origin
	k.mu.Unlock()
	return r.restore(ctx, path, keys)
}

// The range of times that object names and headers can represent.
var firstTime, lastTime = time.Unix(0, 0).UTC(), time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)

// storedTime returns t as the backup stores it: in UTC, truncated to microseconds, and limited to
// the range from firstTime to lastTime.
func storedTime(t time.Time) time.Time {
	if t = t.UTC().Truncate(time.Microsecond); t.Before(firstTime) {
		return firstTime
	} else if t.After(lastTime) {
		return lastTime
	}
	return t
}

// Committed implements [engine.Subscriber]. It queues the change for upload, and never blocks.
func (k *Continuous) Committed(c engine.Change) {
	size := int64(len(c.Bytes)) + perChange
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tails.add(&c, k.origin.Repeated)
	if k.waiting == 0 {
		k.largest = 0
	}
	if size > k.opt.Memory/4 {
		k.largest = max(k.largest, size)
	}
	if k.waiting+size > k.capacity() {
		for _, p := range k.queue {
			k.waiting -= p.size
		}
		k.queue = nil
		k.stats.Dropped++
		k.needCopy(c.Number)
		return
	}
	if c.Bytes == nil { // The change leaves a gap in the log.
		k.needCopy(c.Number)
		return
	}
	if k.waiting == 0 {
		k.oldest = c.Time
	}
	p := k.last(&c)
	p.add(&c)
	p.size += size
	k.waiting += size
	if len(k.queue) > 1 || p.size >= k.opt.Memory/4 { // Waiting longer could exhaust Options.Memory.
		signal(k.flush)
	}
}

// capacity returns how many bytes of changes may wait. Below the usual Options.Memory, one large
// change does not count: it would leave a gap however fast the target is. The caller holds mu.
func (k *Continuous) capacity() int64 {
	if k.opt.Memory >= defaultMemory {
		return k.opt.Memory
	}
	return min(k.opt.Memory+k.largest, defaultMemory)
}

// signal puts a value into a channel of capacity 1, unless it already holds one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// last returns the queued segment to which c should be added. It starts a new segment if the last
// one is full, or if c does not follow it directly. The caller holds mu.
func (k *Continuous) last(c *engine.Change) *packed {
	if n := len(k.queue); n > 0 {
		if p := k.queue[n-1]; p.head.Last+1 == c.Number && len(p.body)+len(c.Bytes) < segmentSize {
			return p
		}
	}
	p := new(packed)
	if n := len(k.spare); n > 0 {
		p.body, k.spare = k.spare[n-1], k.spare[:n-1]
	}
	k.queue = append(k.queue, p)
	return p
}

// needCopy requests a full copy that includes the given change. The caller holds mu.
func (k *Continuous) needCopy(change uint64) {
	k.broken = change
	signal(k.copyNow)
}

// beginRound is called when the log writer starts a round of uploads. It returns the number of the
// latest change. The writer will store all changes up to that one, so beginRound also clears any
// pending request for a flush.
func (k *Continuous) beginRound() (last uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	select {
	case <-k.flush:
	default:
	}
	return k.tails.last
}

// take removes the oldest segment from the queue. It returns nil if there is none that begins at or
// before the change last.
func (k *Continuous) take(last uint64) (p *packed) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.queue) > 0 && k.queue[0].head.First <= last {
		p, k.queue = k.queue[0], k.queue[1:]
		k.packed = p.head.First
	}
	return p
}

// keepSpare is how long the buffers of uploaded segments are kept for reuse if recent segments have
// filled less than a quarter of their buffers.
const keepSpare = time.Minute

// reuse keeps the memory of a stored segment for the next ones, to reduce garbage collection.
func (k *Continuous) reuse(p *packed) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(p.body) >= cap(p.body)/4 {
		k.needed = time.Now()
	}
	if time.Since(k.needed) > keepSpare {
		k.spare = nil
	} else if len(k.spare) < 2 { // One is filled while the other is being stored.
		k.spare = append(k.spare, p.body[:0])
	}
}

// stored records that size bytes of changes have reached the target.
func (k *Continuous) stored(size int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stats.Error = ""
	k.waiting, k.packed = k.waiting-size, 0
	k.oldest = time.Time{}
	if len(k.queue) > 0 {
		k.oldest = k.queue[0].began
	}
}

// failed records why changes cannot be stored now. If another server has taken over the backup,
// failed stops Run. It logs no warning in that case, because the code that manages this server's
// lease reports the takeover.
func (k *Continuous) failed(err error) {
	k.mu.Lock()
	first, stop := k.stats.Error == "", k.stop
	k.stall.log.fail(first)
	k.stats.Error = err.Error()
	k.mu.Unlock()
	if errors.Is(err, engine.ErrLost) {
		stop()
	} else if first {
		k.log.Warn("writing to the continuous backup failed; retrying, but the latest changes are not backed up until that succeeds", "error", err)
	}
}

// awaitLog flushes the changes up to the given one, and waits until they are stored.
func (k *Continuous) awaitLog(ctx context.Context, change uint64) error {
	for {
		k.mu.Lock()
		queued := len(k.queue) > 0 && k.queue[0].head.First <= change
		waits := queued || k.packed > 0 && k.packed <= change
		if queued {
			signal(k.flush)
		}
		k.mu.Unlock()
		if !waits {
			return nil
		}
		if pace.Rest(ctx, shipEvery/10) != nil {
			return context.Cause(ctx)
		}
	}
}

// Stats returns the backup's statistics.
func (k *Continuous) Stats() report.ContinuousStats {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.stats
	s.On, s.Waiting = true, k.waiting
	if !k.oldest.IsZero() {
		s.Behind = max(time.Since(k.oldest), 0)
	}
	s.Incomplete = s.Copies == 0 && !k.writer.linked || k.broken > k.copied
	s.Stalled = k.stall.duration(&s)
	// If nothing can be stored at all, report that now rather than after a minute.
	if k.writer.g.name == "" && s.CopyError == "" {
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
func (k *Continuous) Run(ctx context.Context, store engine.Backuper, rate int64) {
	tempParent := filepath.Dir(k.path)
	atomicfile.RemoveTemp(tempParent)
	removeOldCopies(k.path)
	k.copies = newCopier(k, store, tempParent, rate)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	k.mu.Lock()
	k.stop = stop
	k.mu.Unlock()
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { k.runCopies(ctx, k.copies) })
	tasks.Go(func() { k.watchOthers(ctx) })
	tasks.Go(func() { k.writer.joins.run(ctx) })
	k.writer.run(ctx)
}

// ErrBehind means that [Continuous.Close] could not bring the backup up to date, so a restore would
// lack the latest changes. The database itself has lost nothing. The backup catches up after the
// next Open, once the target accepts writes.
var ErrBehind = errors.New("the continuous backup is missing changes (the database file is complete)")

// maxCopyAtClose is the size of the largest file that Close makes a full copy of. A larger one
// would delay shutdown too long.
const maxCopyAtClose = 512 << 20

// Close uploads the remaining changes. It also makes a full copy if the latest state could not be
// restored otherwise, for example because the backup has no full copy yet. Call Close after Run has
// returned and the database has stopped accepting writes, but before the engine is closed. Any
// error matches [ErrBehind].
func (k *Continuous) Close(ctx context.Context) error {
	if !k.opened() {
		return nil
	}
	storing, cancel := ctx, func() {}
	// Reserve a tenth of the time for cleaning up in the target.
	if end, ok := ctx.Deadline(); ok {
		storing, cancel = context.WithDeadline(ctx, end.Add(-time.Until(end)/10))
	}
	defer cancel()
	err := k.writer.ship(storing)
	// After a handover the store is already closed, and the successor makes the full copy.
	if err == nil && k.Stats().Incomplete && succession.LeavingOf(ctx) == nil {
		err = k.lastCopy(storing)
	}
	if k.copies != nil {
		k.copies.end(ctx)
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrBehind, err)
	}
	return err
}

func (k *Continuous) lastCopy(ctx context.Context) error {
	if k.copies == nil {
		return errors.New("the backup needs a full copy, but Close cannot make one because Run was not called")
	}
	info, err := os.Stat(k.path)
	if err != nil {
		return err
	}
	if info.Size() > maxCopyAtClose {
		return fmt.Errorf("the backup needs a full copy, but the file is too large (%d MiB) to copy without delaying Close", info.Size()>>20)
	}
	k.copies.rate, k.copies.awaitLog = 0, func(ctx context.Context, _ uint64) error { return k.writer.ship(ctx) }
	return k.copies.make(ctx)
}
