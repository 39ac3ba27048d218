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
	"github.com/liap-tui/savepoint/internal/atomicfile"
	"github.com/liap-tui/savepoint/report"
)

// Options say where a continuous backup is stored, and how much of it is kept.
type Options struct {
	// Directory is where the backup is stored: in a directory in it that has the name of the database's file. It has to exist, and belongs on another
	// disk, or on another machine. Default "": there is no continuous backup, unless Target is set.
	Directory string
	// Target is where the backup is stored instead: a store of the program, or [Dir]. Default nil.
	Target Target
	// Every is the shortest time between two scheduled full copies. A restore applies the changes
	// since the latest copy. While those are less than 1/32 of the file, the next copy is postponed:
	// for at most 24 times Every, a day, a seventh of KeepFor, or KeepFor/Keep, whichever is least.
	// Default 1 hour.
	Every time.Duration
	// Keep is how many of the newest full copies are kept in any case. Default 3.
	Keep int
	// KeepFor is how long further full copies are kept, with all changes since the oldest of them. So each moment
	// of that time can be restored. Default 7 days.
	KeepFor time.Duration
	// Memory is how many bytes of changes wait for a target that is slow or fails. If there are more, they are dropped, and the
	// backup goes on with a new full copy. Default 64 MiB.
	Memory int64
}

// Validate returns an error if a field has a value that it cannot have.
func (o *Options) Validate() error {
	if o.Every < 0 || o.Keep < 0 || o.KeepFor < 0 || o.Memory < 0 {
		return fmt.Errorf("fields Every %v, Keep %d, KeepFor %v, Memory %d: none may be below zero", o.Every, o.Keep, o.KeepFor, o.Memory)
	}
	return nil
}

// WithDefaults returns o with the defaults in place of zero fields, for the database in the file at path.
func (o Options) WithDefaults(path string) Options {
	if o.Target == nil && o.Directory != "" {
		o.Target = Dir(filepath.Join(o.Directory, filepath.Base(path)))
	}
	orDefault(&o.Every, time.Hour)
	orDefault(&o.Keep, 3)
	orDefault(&o.KeepFor, 7*24*time.Hour)
	orDefault(&o.Memory, 64<<20)
	return o
}

func orDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// shipEvery is the time between two segments: a change is stored within a second, the time of the target included. Tests make it shorter.
var shipEvery = 750 * time.Millisecond

const (
	segmentSize = 8 << 20
	longestWait = 30 * time.Second // between two tries
	perChange   = 32               // bytes that a change takes besides its own
)

// Continuous keeps a backup of a store that is in use. [savepoint.Open] runs one if Options.Backup has a target; a program
// that opens package engine/bolt by itself passes one as the Subscriber, calls Run in a goroutine, and Close at the end.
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
	queue   []*packed // the last one takes further changes
	spare   [][]byte  // memory of segments that are stored, for the next ones
	needed  time.Time // when a segment last took a quarter of such memory
	packed  uint64    // the first change that was taken from the queue and is not stored yet; 0 if there is none
	waiting int64     // bytes of the changes that are not stored yet
	oldest  time.Time // when the first of them was committed; zero if there is none
	broken  uint64    // a copy has to have this change: the log has none before it that leads there
	copied  uint64    // the last change in the newest full copy
	tails   tails
	stats   report.ContinuousStats

	copies  *copier       // set by Run
	copyNow chan struct{} // has a value when a full copy is due
	writer  logWriter
	started chan struct{} // closed when the generation is there
}

// New returns a Continuous for the database in the file at path, which is to be opened with it as Subscriber.
func New(path string, o Options, log *slog.Logger) *Continuous {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	k := &Continuous{path: path, opt: o.WithDefaults(path), log: log, copyNow: make(chan struct{}, 1), started: make(chan struct{})}
	k.c, k.writer.k = newClient(k.opt.Target).telling(k.failed), k
	return k
}

// Opened implements engine.Subscriber.
func (k *Continuous) Opened(o engine.Origin) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.origin, k.since = o, time.Now()
}

// opened reports whether the store passes its changes on. It does not if its file could be opened for reading only.
func (k *Continuous) opened() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.origin.Opening != 0
}

// Restore is the function [Restore], with its keys and errors, for the history of the open database, whichever others the backup has, also before this
// opening has stored anything. It writes the state at a time, or the newest one for the zero time; changes that still wait for the target are not in it.
// Where Opened was not called, as for a file that is open for reading only, the history is not known: if there are several, the error has a
// [*HistoriesError]. It may be called from any goroutine, also during Run.
func (k *Continuous) Restore(ctx context.Context, path string, at time.Time, keys ...encryption.Keys) (Restored, error) {
	r := restorer{c: newClient(k.opt.Target), when: Moment{Time: at}}
	k.mu.Lock()
	r.origin = k.origin
	k.mu.Unlock()
	return r.restore(ctx, path, keys)
}

// The times that names and heads of objects can express.
var firstTime, lastTime = time.Unix(0, 0).UTC(), time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)

// storedTime returns t as it is stored.
func storedTime(t time.Time) time.Time {
	if t = t.UTC().Truncate(time.Microsecond); t.Before(firstTime) {
		return firstTime
	} else if t.After(lastTime) {
		return lastTime
	}
	return t
}

// Committed implements engine.Subscriber. It never waits.
func (k *Continuous) Committed(c engine.Change) {
	size := int64(len(c.Bytes)) + perChange
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tails.add(&c, k.origin.Repeated)
	if k.waiting+size > k.opt.Memory {
		for _, p := range k.queue {
			k.waiting -= p.size
		}
		k.queue = nil
		k.stats.Dropped++
		k.needCopy(c.Number)
		return
	}
	if c.Bytes == nil { // the log has a gap there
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
}

// last returns the segment to which a change is added. The caller holds mu.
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

// needCopy asks for a full copy that has a change. The caller holds mu.
func (k *Continuous) needCopy(change uint64) {
	k.broken = change
	select {
	case k.copyNow <- struct{}{}:
	default:
	}
}

// take takes the oldest segment from the queue, nil if there is none.
func (k *Continuous) take() (p *packed) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.queue) > 0 {
		p, k.queue = k.queue[0], k.queue[1:]
		k.packed = p.head.First
	}
	return p
}

// keepSpare is how long memory is kept that is much more than segments take.
const keepSpare = time.Minute

// reuse keeps the memory of a segment that is stored for the next ones: otherwise the collector would run more often. It is not kept if the target may
// still have it.
func (k *Continuous) reuse(p *packed) {
	_, ours := k.opt.Target.(dir)
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(p.body) >= cap(p.body)/4 {
		k.needed = time.Now()
	}
	if time.Since(k.needed) > keepSpare {
		k.spare = nil
	} else if ours && !p.failed && len(k.spare) < 2 { // one is filled while the other one is stored
		k.spare = append(k.spare, p.body[:0])
	}
}

// stored notes that changes are in the target.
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

// failed notes why changes cannot be stored now.
func (k *Continuous) failed(err error) {
	k.mu.Lock()
	first := k.stats.Error == ""
	k.stats.Error = err.Error()
	k.mu.Unlock()
	if first {
		k.log.Warn("the continuous backup cannot be stored now: it is tried again", "error", err)
	}
}

// awaitLog waits until no change up to this one waits to be stored.
func (k *Continuous) awaitLog(ctx context.Context, change uint64) error {
	for {
		k.mu.Lock()
		waits := k.packed > 0 && k.packed <= change || len(k.queue) > 0 && k.queue[0].head.First <= change
		k.mu.Unlock()
		if !waits {
			return nil
		}
		select {
		case <-time.After(shipEvery / 10):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Stats returns the counts of the backup.
func (k *Continuous) Stats() report.ContinuousStats {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.stats
	s.On, s.Waiting = true, k.waiting
	if !k.oldest.IsZero() {
		s.Behind = max(time.Since(k.oldest), 0)
	}
	s.Incomplete = s.Copies == 0 && !k.writer.linked || k.broken > k.copied
	if k.writer.g.name == "" && s.CopyError == "" { // nothing can be stored at all: nobody should learn that after a minute only
		s.CopyError = s.Error
	}
	return s
}

// Run stores the store's changes and full copies until ctx is done. The chunks of a copy that the
// target lacks wait in a temporary file next to the database. rate limits how many bytes a second
// are copied; 0 means no limit.
func (k *Continuous) Run(ctx context.Context, store engine.Backuper, rate int64) {
	beside := filepath.Dir(k.path)
	atomicfile.RemoveTemp(beside)
	removeOldCopies(k.path)
	k.copies = newCopier(k, store, beside, rate)
	var copies sync.WaitGroup
	copies.Go(func() { k.runCopies(ctx, k.copies) })
	copies.Go(func() { k.watchOthers(ctx) })
	defer copies.Wait()
	for wait, pause := time.Duration(0), shipEvery; ; {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		err := k.writer.ship(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			wait, pause = shipEvery, shipEvery
			continue
		}
		pause = min(2*pause, longestWait)
		wait = pause
	}
}

// ErrBehind is matched by the error of a Close after which the backup cannot be restored up to the last change. The database has everything. Its
// next opening makes the backup complete, once the target takes it.
var ErrBehind = errors.New("the file has everything, the continuous backup does not")

// mostAtClose is how large a file may be of which Close makes a full copy: a larger one takes longer than the end of a server should.
const mostAtClose = 512 << 20

// Close stores what is left, and a full copy if there is none from which the log leads to the last change. It is called after Run has returned and the
// store takes no more changes, and before the store is closed. An error matches [ErrBehind].
func (k *Continuous) Close(ctx context.Context) error {
	if !k.opened() {
		return nil
	}
	storing, cancel := ctx, func() {}
	if end, ok := ctx.Deadline(); ok { // a tenth of the time is for what the target has to forget
		storing, cancel = context.WithDeadline(ctx, end.Add(-time.Until(end)/10))
	}
	defer cancel()
	err := k.writer.ship(storing)
	if err == nil && k.Stats().Incomplete {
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
		return errors.New("no full copy was made: Run was not called")
	}
	info, err := os.Stat(k.path)
	if err != nil {
		return err
	}
	if info.Size() > mostAtClose {
		return fmt.Errorf("the full copy of a file of %d MiB takes longer than Close may", info.Size()>>20)
	}
	k.copies.rate, k.copies.awaitLog = 0, func(ctx context.Context, _ uint64) error { return k.writer.ship(ctx) }
	return k.copies.make(ctx)
}
