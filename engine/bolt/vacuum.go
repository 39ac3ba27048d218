package bolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt/internal/pagecheck"
	"github.com/liap-tui/savepoint/internal/pace"
)

// vacuum makes a new file beside the one of an engine, with all that its buckets hold, and puts it in its place.
//
//  1. The first round copies all buckets, in the order of their keys and in short transactions. From then on the keys that
//     each transaction of the engine changes are noted, and copied again.
//  2. The new file is checked whole: its pages, and its values against their sums.
//  3. Further rounds copy what has changed meanwhile. Each takes less time than the one before, so that little is left.
//  4. Writers wait. The last changes are copied, the sums of both files are compared, and what only the journal holds is stored in the
//     buckets of the new file. It is renamed to the path of the old one, and the engine goes on with it. It has the same identity,
//     positions and LSNs, and an empty journal of its own.
//
// Until the rename the old file is the only one that counts, and at the rename both have everything that was acknowledged. So a
// crash leaves one of them, whole, and perhaps the unfinished one beside it, which the next opening removes.
type vacuum struct {
	e       *Engine
	rate    int64
	unasked bool    // see shortener
	path    string  // of the file itself, where the engine's path is a symbolic link
	next    *Engine // the new file; after the swap the old one
	changed *changedKeys
	entries entryBuffer
	unequal [sumLen]bucketSum // by how much the sums may differ, because of values that were damaged before
	last    *txn              // the last one of the new file before the swap
	report  engine.VacuumReport
}

const (
	vacuumMark = ".savepoint-vacuum"
	// changesAtOnce is how many changed keys the first round lets come together before it copies them.
	changesAtOnce = 1 << 16
	// A further round that takes no longer than shortRound leaves so little that writers can wait for the last one. After mostRounds
	// they wait in any case.
	shortRound = 10 * time.Millisecond
	mostRounds = 12
	// Where writes come as fast as they can be stored, rounds would not get shorter. So from the third one on writers are
	// kept waiting for some milliseconds, more in each round, and then have brakeOff to write.
	brakeStep = 2 * time.Millisecond
	brakeOff  = 4 * time.Millisecond
)

// vacuumName returns the path of the unfinished file. One name is enough: only the process that has locked the file makes it.
func vacuumName(path string) string {
	dir, base := filepath.Split(path)
	return filepath.Join(dir, besideName(base, vacuumMark))
}

// removeOldVacuum removes what a vacuum has left that a crash has ended.
func removeOldVacuum(e *Engine) {
	path, err := filepath.EvalSymlinks(e.path)
	if err == nil {
		err = os.Remove(vacuumName(path))
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		e.opt.logger.Warn("the file of an unfinished vacuum cannot be removed", "file", e.path, "error", err)
	}
}

// make makes the vacuum and reports it.
func (v *vacuum) make(ctx context.Context) (engine.VacuumReport, error) {
	start := time.Now()
	err := v.run(ctx)
	if v.report.Took = time.Since(start); err == nil {
		v.e.opt.logger.Info("vacuumed the file", "file", v.e.path, "before", v.report.Before, "after", v.report.After,
			"took", v.report.Took, "paused", v.report.Paused)
		return v.report, nil
	}
	if fullDisk(err) || fullAtWrite(err) {
		err = fmt.Errorf("%w: %w", engine.ErrDiskFull, err)
	}
	if ended := context.Cause(ctx); ended != nil && !errors.Is(err, ended) {
		err = fmt.Errorf("%w: %w", ended, err)
	}
	return v.report, fmt.Errorf("vacuum of %s: %w", v.e.path, err)
}

func (v *vacuum) run(ctx context.Context) (err error) {
	if err := v.e.writableErr(); err != nil {
		return err
	}
	info, err := v.look()
	if err != nil {
		return err
	}
	defer func() {
		if v.next != nil {
			err = errors.Join(err, v.next.letGo())
		}
		if removed := os.Remove(vacuumName(v.path)); err != nil && !errors.Is(removed, os.ErrNotExist) {
			err = errors.Join(err, removed)
		}
	}()
	if err := v.create(info); err != nil {
		return err
	}
	if err := v.note(newChangedKeys()); err != nil {
		return err
	}
	defer v.note(nil)
	if err := v.copyAll(ctx); err != nil {
		return err
	}
	if err := v.check(ctx); err != nil {
		return err
	}
	if err := v.settle(ctx); err != nil {
		return err
	}
	err = v.swap(ctx)
	if errors.Is(err, errSumsDiffer) && !v.unasked {
		if err = v.explain(ctx); err == nil {
			err = v.swap(ctx)
		}
	}
	return err
}

// look finds the file and what the disk has for another one.
func (v *vacuum) look() (info os.FileInfo, err error) {
	e := v.e
	if !replaceable {
		return nil, fmt.Errorf("%w: on this system a file that is open cannot be replaced", engine.ErrUnsupported)
	}
	if v.path, err = filepath.EvalSymlinks(e.name.path); err != nil {
		return nil, err
	}
	if info, err = e.file.Stat(); err != nil {
		return nil, err
	}
	if names := idOf(info).names(); names > 1 {
		return nil, fmt.Errorf("the file has %d names, and only one of them would lead to the new file: remove the others, which are hard links", names)
	}
	v.report.Before = info.Size()
	used, _ := e.reserve.pages()
	needs := used + used/8 + 2*maxReserve
	if free, size := diskSpace(e.file); size > 0 && free < needs {
		return nil, fmt.Errorf("%w: the new file needs up to %d MB beside the old one, and the disk has %d MB left: nothing was changed",
			engine.ErrDiskFull, needs>>20+1, free>>20)
	}
	return info, nil
}

// create makes the new file, with the identity, the owner and the permissions of the old one.
func (v *vacuum) create(info os.FileInfo) error {
	e, o := v.e, v.e.opt
	o.logger = slog.New(slog.DiscardHandler)
	o.mustExist, o.journalBytes, o.subscriber = true, 0, nil
	if e.journal != nil {
		o.journalBytes = v.journalSize()
	}
	var identity []byte
	err := e.view(func(tx *txn) error { identity = bytes.Clone(tx.meta.get(metaFile)); return nil })
	if err != nil {
		return err
	}
	temp := vacuumName(v.path)
	if err := os.Remove(temp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	err = writeEmpty(temp, &o, func(tx *txn, o *config) error { return errors.Join(fillEmpty(tx, o), tx.meta.put(metaFile, identity)) })
	if err != nil {
		return err
	}
	if v.next, err = openWith(temp, o); err != nil {
		return err
	}
	if e.journal != nil {
		if v.next.journal == nil {
			return fmt.Errorf("%w: there is no space for the journal", engine.ErrDiskFull)
		}
		v.next.journal.checkpointer.stop()
	}
	if err := keepOwner(v.next.file, info); err != nil {
		return fmt.Errorf("the new file cannot have the owner and the permissions of the old one: %w", err)
	}
	return v.next.update(func(tx *txn) error {
		err := tx.clear(tx.summed()...)
		tx.recount()
		return err
	})
}

// journalSize returns the size of the journal in the new file: that in the old one or, if it may grow under load, no more than what the file holds
// besides it.
func (v *vacuum) journalSize() (size int64) {
	e := v.e
	_ = withoutWrites(e, func() error { size = e.journal.place.size(); return nil })
	if e.opt.journalMaxBytes == 0 {
		return size
	}
	if v.unasked {
		size = min(size, restSlack/2)
	}
	return min(size, max(e.opt.journalBytes, e.reserve.content()))
}

// note makes changed the keys that transactions note; nil ends that.
func (v *vacuum) note(changed *changedKeys) error {
	v.changed = changed
	return withoutWrites(v.e, func() error { v.e.vacuums.changed = changed; return nil })
}

// copyAll copies all buckets. The one that every write changes comes last.
func (v *vacuum) copyAll(ctx context.Context) error {
	began, copied := time.Now(), int64(0)
	for number := sumLen - 1; number > 0; number-- {
		v.changed.begin(number)
		for from, more := []byte(nil), true; more; more = from != nil {
			v.entries.reset()
			err := v.e.view(func(tx *txn) (err error) {
				from, err = eachEntry(v.e, tx, tx.numbered()[number], from, v.entries.add)
				return err
			})
			if err != nil {
				return err
			}
			if err := v.putAll(number); err != nil {
				return err
			}
			copied += int64(len(v.entries.buf))
			if err := pace.Rest(ctx, pace.Due(v.rate, copied, began)); err != nil {
				return err
			}
			if err := v.spaceLeft(); err != nil {
				return err
			}
			if v.changed.len() >= changesAtOnce {
				if err := v.copyChanged(ctx, nil); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// putAll puts the entries of a bucket, which ascend, into the new file.
func (v *vacuum) putAll(number int) error {
	if v.entries.len() == 0 {
		return nil
	}
	return v.next.update(func(tx *txn) error {
		t := tx.numbered()[number]
		t.ascends()
		for i := range v.entries.len() {
			if err := t.put(v.entries.at(i)); err != nil {
				return err
			}
		}
		return nil
	})
}

// spaceLeft returns an error before the new file takes the space that the old one needs to be written.
func (v *vacuum) spaceLeft() error {
	if free, size := diskSpace(v.e.file); size > 0 && free < maxReserve {
		return fmt.Errorf("%w: the disk has %d MB left", engine.ErrDiskFull, free>>20)
	}
	return nil
}

// copyChanged copies the keys that were noted, in their order: values that the old file has, and the lack of the others. also, if it is not
// nil, is part of the last transaction.
func (v *vacuum) copyChanged(ctx context.Context, also func(tx *txn) error) error {
	keys, err := v.changed.take()
	for first := true; err == nil && (len(keys) > 0 || first && also != nil); first = false {
		if err = ctx.Err(); err != nil {
			break
		}
		n := 0
		v.entries.reset()
		err = v.e.view(func(tx *txn) error {
			trees := tx.numbered()
			for ; n < len(keys) && len(v.entries.buf) < v.e.opt.readBytes; n++ {
				key := []byte(keys[n][1:])
				v.entries.add(key, trees[keys[n][0]].get(key))
			}
			return nil
		})
		if err != nil {
			break
		}
		some, rest := keys[:n], keys[n:]
		err = v.next.update(func(tx *txn) error {
			trees := tx.numbered()
			for i := range some {
				key, value := v.entries.at(i)
				t, err := trees[some[i][0]], error(nil)
				if len(value) > 0 {
					err = t.put(key, value)
				} else {
					err = t.remove(key)
				}
				if err != nil {
					return err
				}
			}
			if len(rest) == 0 && also != nil {
				return also(tx)
			}
			return nil
		})
		if err == nil {
			keys = rest
		}
	}
	if err != nil {
		v.changed.committed(&keys)
	}
	return err
}

// check reads the whole new file.
func (v *vacuum) check(ctx context.Context) error {
	f := v.next.file
	info, err := f.Stat()
	if err != nil {
		return err
	}
	metas := pagecheck.ReadMetas(f)
	pages, err := pagecheck.New(endingReaderAt{ctx, f}, info.Size(), &metas)
	if err == nil {
		err = pages.Whole(nil)
	}
	if err != nil {
		return fmt.Errorf("check of the new file: %w", err)
	}
	found, err := v.next.Check(ctx)
	if err == nil && len(found.Differs) > 0 {
		err = fmt.Errorf("%w: the new file does not hold what was written to it: %s", engine.ErrCorrupt, found.Differs[0])
	}
	if err == nil && v.unasked && found.Damaged > 0 {
		err = errKeptWhole
	}
	return err
}

// endingReaderAt ends with its ctx.
type endingReaderAt struct {
	ctx context.Context
	io.ReaderAt
}

func (r endingReaderAt) ReadAt(b []byte, at int64) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.ReaderAt.ReadAt(b, at)
}

// settle copies what has changed until little changes during a round.
func (v *vacuum) settle(ctx context.Context) error {
	for n := range mostRounds {
		began := time.Now()
		release := v.brake(time.Duration(n-1) * brakeStep)
		err := v.round(ctx)
		release()
		if err != nil || time.Since(began) < shortRound {
			return err
		}
	}
	return nil
}

func (v *vacuum) round(ctx context.Context) error {
	if j := v.e.journal; j != nil {
		if err := j.checkpoint(nil); err != nil {
			return err
		}
	}
	return v.copyChanged(ctx, nil)
}

// brake keeps writers waiting for a time, again and again, until release is called.
func (v *vacuum) brake(on time.Duration) (release func()) {
	if on <= 0 {
		return func() {}
	}
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for ended := false; !ended; {
			v.e.writing.Lock()
			ended = closedWithin(quit, on)
			v.e.writing.Unlock()
			ended = ended || closedWithin(quit, brakeOff)
		}
	}()
	return func() { close(quit); <-done }
}

func closedWithin(c chan struct{}, d time.Duration) bool {
	select {
	case <-c:
		return true
	case <-time.After(d):
		return false
	}
}

// errSumsDiffer is returned if the new file has other values than those that were written to the old one.
var errSumsDiffer = fmt.Errorf("%w: what was copied is not what was written to the file: nothing was changed", engine.ErrCorrupt)

// swap puts the new file in the place of the old one.
func (v *vacuum) swap(ctx context.Context) error {
	e := v.e
	e.writing.Lock()
	defer func(began time.Time) {
		e.writing.Unlock()
		v.report.Paused += time.Since(began)
	}(time.Now())
	if err := e.writableErr(); err != nil {
		return err
	}
	var entries []journalEntry
	var generations int
	if j := e.journal; j != nil {
		j.checkpointing.Lock()
		defer j.checkpointing.Unlock()
		entries, generations = e.memtable.freeze()
	}
	defer e.batch.end()
	if err := v.copyChanged(ctx, func(tx *txn) error { return v.finish(tx, entries) }); err != nil {
		return err
	}
	if e.journal != nil {
		if err := v.next.journal.journal.Load().Continue(e.journal.journal.Load().State().Last); err != nil {
			return err
		}
	}
	if err := e.findable(); err != nil { // it must not replace what somebody else has put there
		return err
	}
	if err := e.opt.seams.rename(vacuumName(v.path), v.path); err != nil {
		return err
	}
	v.exchange()
	if e.journal != nil {
		e.memtable.release(generations)
	}
	if err := syncDirectory(filepath.Dir(v.path), &e.opt); err != nil {
		err = fmt.Errorf("the new file is in use, and its name may be lost in a power cut: %w", err)
		e.halt(err)
		return fmt.Errorf("%w: %w", engine.ErrStopped, err)
	}
	if info, err := e.file.Stat(); err == nil {
		v.report.After = info.Size()
	}
	return nil
}

// finish puts what is not in the summed buckets, compares the sums of both files, and stores the entries of the journal.
func (v *vacuum) finish(tx *txn, entries []journalEntry) error {
	var sums sums
	var rest entryBuffer // v.entries has what tx has put already
	err := v.e.view(func(old *txn) error {
		cur := old.counters.cursor()
		for k, b := cur.first(); k != nil; k, b = cur.next() {
			if !bytes.Equal(k, countersSums) && !bytes.Equal(k, countersJournal) {
				rest.add(k, b)
			}
		}
		return sums.read(&old.counters)
	})
	for i := 0; err == nil && i < rest.len(); i++ {
		err = tx.counters.put(rest.at(i))
	}
	if err == nil {
		err = tx.sums.read(&tx.counters)
	}
	if err != nil {
		return err
	}
	var unequal [sumLen]bucketSum
	for i, want := range sums.of {
		unequal[i] = bucketSum{want.entries - tx.sums.of[i].entries, want.sum - tx.sums.of[i].sum}
	}
	if unequal != v.unequal {
		v.unequal = unequal
		return errSumsDiffer
	}
	// A check of the old file goes on in the new one. It does not get what follows from the old one.
	tx.check, v.last = v.e.checks.current, tx
	if err := putMark(tx, markOpen, v.e.opt.version, v.next.file); err != nil { // with the number of this file
		return err
	}
	j := v.e.journal
	if j == nil {
		return nil
	}
	if len(entries) > 0 {
		if err := j.storeEntries(tx, entries); err != nil {
			return err
		}
	}
	return putJournalState(tx, j.journal.Load().State().Last, v.next.journal.place.salt)
}

// explain returns an error unless the old file has damaged values, which were copied as they are, and nothing else that would
// make its sums differ from those of its values.
func (v *vacuum) explain(ctx context.Context) error {
	found, err := v.e.Check(ctx)
	switch {
	case err != nil:
		return err
	case len(found.Differs) > 0:
		return lostPages(v.e, found.Differs[0].String())
	case found.Damaged == 0:
		return errSumsDiffer
	}
	return nil
}

// exchange makes the new file the engine's, and v.next gets the old one. The caller holds writing and
// journalWriter.checkpointing.
func (v *vacuum) exchange() {
	e, next := v.e, v.next
	e.open.Lock()
	defer e.open.Unlock()
	next.name.path, next.name.log, next.newest.path = e.name.path, e.name.log, e.newest.path
	e.openedFile, next.openedFile = next.openedFile, e.openedFile
	e.copies.moveTo(e, &next.copies)
	next.copies.owner.Store(next)
	e.checks.current.committed(v.last.checked)
	e.batch.reserve = &e.reserve
	if e.journal != nil {
		e.journal.exchange(next.journal)
	}
}

// vacuums runs the vacuums of a file, one at a time, and none beside a backup.
type vacuums struct {
	turn    chan struct{}   // has a value while one of them runs
	ending  context.Context // ends with Close
	end     context.CancelFunc
	still   pace.Mutex                // held by who has called quiesce, until resume
	changed *changedKeys              // nil if no vacuum is under way; guarded like Engine.batch
	written *writtenPages             // nil if no backup is under way; guarded like Engine.batch
	atRest  atomic.Pointer[shortener] // nil without VacuumAtRest

	mu      sync.Mutex // guards the start of vacuums against stop
	running sync.WaitGroup
}

func (s *vacuums) init() {
	s.turn = make(chan struct{}, 1)
	s.ending, s.end = context.WithCancel(context.Background())
}

// wait waits until no vacuum and no backup runs, and keeps others from starting until free is called.
func (s *vacuums) wait(ctx context.Context) (free func(), err error) {
	select {
	case s.turn <- struct{}{}:
		return func() { <-s.turn }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// begin starts a vacuum, whose ctx ends with Close too. Its caller calls end.
func (s *vacuums) begin(ctx context.Context) (_ context.Context, end func(), err error) {
	s.mu.Lock()
	if s.ending.Err() != nil {
		s.mu.Unlock()
		return nil, nil, engine.ErrClosed
	}
	s.running.Add(1)
	s.mu.Unlock()
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.ending, func() { cancel(engine.ErrClosed) })
	free, err := s.wait(ctx)
	end = func() {
		if free != nil {
			free()
		}
		stop()
		cancel(nil)
		s.running.Done()
	}
	if err != nil {
		end()
		return nil, nil, err
	}
	return ctx, end, nil
}

// stop ends the vacuum that is under way and waits until it has cleaned up. No other starts.
func (s *vacuums) stop() {
	s.mu.Lock()
	s.end()
	s.mu.Unlock()
	s.running.Wait()
}

// changedKeys are the keys that transactions have changed since a vacuum has copied them. Each is the number of its bucket, one
// byte, and the key.
type changedKeys struct {
	mu     sync.Mutex
	bucket int // buckets with lower numbers are not copied yet: their changes do not matter
	keys   map[string]struct{}
	full   bool
}

// mostChanged bounds the keys that are noted.
const mostChanged = 1 << 21

var errChangesTooFast = errors.New("the file changes faster than it can be copied: try again when there is less load")

func newChangedKeys() *changedKeys { return &changedKeys{bucket: sumLen, keys: map[string]struct{}{}} }

// noted returns where a transaction notes the keys that it changes. c may be nil.
func (c *changedKeys) noted() *[]string {
	if c == nil {
		return nil
	}
	return new([]string)
}

// committed adds the keys that a transaction has changed. c may be nil.
func (c *changedKeys) committed(noted *[]string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range *noted {
		if int(key[0]) >= c.bucket && !c.full {
			c.keys[key] = struct{}{}
			c.full = len(c.keys) >= mostChanged
		}
	}
}

// begin says that the copying of a bucket starts. Those with higher numbers are copied.
func (c *changedKeys) begin(bucket int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bucket = bucket
}

func (c *changedKeys) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.keys)
}

// take returns the keys that were noted, in order, and forgets them.
func (c *changedKeys) take() ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.full {
		return nil, errChangesTooFast
	}
	keys := slices.Sorted(maps.Keys(c.keys))
	c.keys = map[string]struct{}{}
	return keys, nil
}

// entryBuffer holds copies of keys and values.
type entryBuffer struct {
	buf  []byte
	ends []int // of each key and each value
}

func (b *entryBuffer) reset() { b.buf, b.ends = b.buf[:0], b.ends[:0] }

func (b *entryBuffer) len() int { return len(b.ends) / 2 }

func (b *entryBuffer) add(key, value []byte) {
	b.buf = append(b.buf, key...)
	b.ends = append(b.ends, len(b.buf))
	b.buf = append(b.buf, value...)
	b.ends = append(b.ends, len(b.buf))
}

// at returns entry i. It is valid until reset.
func (b *entryBuffer) at(i int) (key, value []byte) {
	from := 0
	if i > 0 {
		from = b.ends[2*i-1]
	}
	key, value = b.buf[from:b.ends[2*i]], b.buf[b.ends[2*i]:b.ends[2*i+1]]
	return key[:len(key):len(key)], value[:len(value):len(value)]
}
