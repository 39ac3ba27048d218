package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/atomicfile"
)

// Restored describes a restored file.
type Restored struct {
	Path     string
	Moment   Moment // that the file shows
	Newest   Moment // that the backup has; what was written in between is not in the file
	Bytes    int64
	Machines int64     // that it has, deleted ones included
	Copy     time.Time // of the full copy that it was made from
	Changes  int       // that were applied to it
	Skipped  []string  // newer full copies that are damaged: the changes since an older one led to the same state
	Missing  string    // the last part of the log, if it was being stored when the machine was lost; "" if it is complete
	Took     time.Duration
}

// Restore writes the state of a moment to a new file at path. The file gets its name when it is complete, checked and durable. It is a
// database of its own: opened for writing it begins a new generation of a backup.
//
// Restore returns exactly the requested moment or an error. If the moment is not in the backup, is
// inside a transaction, or depends on a part that is missing or corrupt, the error is a
// [*MomentError] that names the nearest earlier moment, and no file is created. A time after the
// end of the backup is not an error; see [Moment].
//
// If the database is encrypted, keys has to be what Options.Encryption was: the backup is encrypted with the same keys. Without them the
// error matches encryption.ErrKey.
func Restore(ctx context.Context, t Target, path string, when Moment, keys ...encryption.Keys) (Restored, error) {
	r := restorer{c: newClient(t), when: when}
	return r.restore(ctx, path, keys)
}

type restorer struct {
	c      *client
	when   Moment
	origin engine.Origin // of the open database whose history is wanted; zero if when says which
	opt    bolt.Options
	report Restored
	last   *Moment // the last one that was reached
	before *Moment // the one before last
	damage error   // of the log
}

func (r *restorer) restore(ctx context.Context, path string, keys []encryption.Keys) (Restored, error) {
	began := time.Now()
	r.report.Path = path
	if len(keys) > 0 {
		r.opt.Keys = keys[0]
	}
	err := r.run(ctx)
	r.report.Took = time.Since(began)
	if moment := (*MomentError)(nil); err != nil && !errors.As(err, &moment) {
		err = fmt.Errorf("backup: restore to %s: %w", path, diskError(err))
	}
	return r.report, err
}

func (r *restorer) run(ctx context.Context) error {
	path := r.report.Path
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, errors.New("there is a file already: move it aside, or name a new one"))
	}
	dir := filepath.Dir(path)
	f, err := newFinder(ctx, r.c)
	if err != nil {
		return err
	}
	if r.origin.Opening != 0 {
		r.when.Generation = f.ofOpening(&r.origin).name
	}
	to, err := f.find(ctx, r.when)
	if err != nil {
		return r.withFirst(ctx, f, err)
	}
	r.report.Newest = f.newestOf(to)
	routes := f.routes(to)
	if len(routes) == 0 {
		return r.refuse(ctx, f, to, errors.New("no full copy before it is complete"))
	}
	hidden, err := atomicfile.NewTempDir(dir)
	if err != nil {
		return err
	}
	defer hidden.Remove()
	temp, err := os.OpenFile(filepath.Join(hidden.Path, "restored.db"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer temp.Close()
	if err := r.tryRoutes(ctx, routes, temp); err != nil {
		if errors.As(err, new(*copyError)) {
			return r.refuse(ctx, f, to, err)
		}
		return err
	}
	if err := atomicfile.Rename(temp.Name(), path); err != nil {
		return err
	}
	return atomicfile.SyncDir(dir)
}

// tryRoutes writes the state at the end of the first route that works to a file.
func (r *restorer) tryRoutes(ctx context.Context, routes []route, to *os.File) error {
	var inLog, inCopy error
	for i := range routes {
		if inLog != nil && !routes[i].direct() { // It needs the same part of the log.
			continue
		}
		switch err := r.follow(ctx, &routes[i], to); {
		case errors.Is(err, errEdited):
			inCopy = cmp.Or(inCopy, err)
		case errors.As(err, new(*copyError)):
			inCopy, r.report.Skipped = err, append(r.report.Skipped, err.Error())
		case errors.As(err, new(*MomentError)):
			inLog = err
		default:
			return err
		}
	}
	return cmp.Or(inLog, inCopy)
}

// refuse returns the error of a moment that no route leads to, with the newest moment before it that has one.
func (r *restorer) refuse(ctx context.Context, f *finder, to target, why error) error {
	e := &MomentError{Wanted: r.when, Why: why}
	for _, g := range f.ancestors(to.g) {
		if g == to.g || g.pos() > min(to.pos, f.own(g, to.g)) || !r.hasCopy(ctx, f.routes(target{g: g, change: g.last()})) {
			continue
		}
		if e.Nearest = g.newestWhole(ctx, r.c); e.Nearest != nil {
			break
		}
	}
	return r.withFirst(ctx, f, e)
}

// withFirst adds the first moment that can be restored to the error of an earlier one.
func (r *restorer) withFirst(ctx context.Context, f *finder, err error) error {
	e, ok := errors.AsType[*MomentError](err)
	if !ok || e.Nearest != nil || errors.As(err, new(*HistoriesError)) {
		return err
	}
	end := f.named(r.when.Generation)
	for _, g := range f.all {
		for _, at := range g.copies {
			later := at.pos >= r.when.Pos
			if r.when.Pos == 0 {
				later = !r.when.Time.IsZero() && at.time.After(r.when.Time)
			}
			if later && (end == nil || slices.Contains(f.history(end), g) && at.pos <= f.own(g, end)) && r.hasCopy(ctx, []route{{g: g, copy: at}}) {
				e.First = &Moment{Generation: g.name, Pos: at.pos, Time: at.time}
				return err
			}
		}
	}
	return err
}

// hasCopy reports whether one of the routes begins with a full copy that was stored completely.
func (r *restorer) hasCopy(ctx context.Context, routes []route) bool {
	return slices.ContainsFunc(routes, func(way route) bool {
		_, _, err := way.g.readCopy(ctx, r.c, &way.copy)
		return err == nil
	})
}

// copyError means that a full copy cannot be read, or is not the requested moment.
type copyError struct{ err error }

func (e *copyError) Error() string { return e.err.Error() }
func (e *copyError) Unwrap() error { return e.err }

// follow writes the state at the end of a route to a file.
func (r *restorer) follow(ctx context.Context, way *route, to *os.File) error {
	h, chunks, err := way.g.readCopy(ctx, r.c, &way.copy)
	if err == nil && way.direct() && h.Tail != tailRecord {
		return &copyError{fmt.Errorf("%w (%s)", errEdited, h.Time.Format(time.RFC3339Nano))}
	}
	if err == nil {
		err = r.expect(ctx, way, &h, chunks)
	}
	if err == nil {
		err = readChunksTo(ctx, r.c, to, &h, chunks)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if isMissing(err) {
		return &copyError{err}
	}
	if err != nil {
		return err
	}
	r.last = &Moment{Generation: way.g.name, Pos: h.Pos, Time: h.Time}
	r.before = r.last
	r.report.Copy, r.report.Machines, r.report.Bytes, r.report.Changes = h.Time, h.Machines, h.Bytes, 0
	if len(way.log) > 0 {
		applied, err := bolt.Apply(ctx, to.Name(), &r.opt, r.changes(ctx, way), way.until)
		if r.damage != nil && ctx.Err() == nil {
			return &MomentError{Wanted: r.when, Why: r.damage, Nearest: r.last}
		}
		if err != nil {
			return err
		}
		if way.until > 0 && applied.Pos != way.until {
			if applied.Pos == r.before.Pos {
				r.last = r.before
			}
			r.last.Pos = applied.Pos
			return &MomentError{Wanted: r.when, Why: errInside, Nearest: r.last}
		}
		r.report.Machines, r.report.Bytes, r.last.Pos = applied.Machines, applied.Bytes, applied.Pos
	}
	r.report.Moment = *r.last
	return nil
}

// expect tells the target how many objects will be read.
func (r *restorer) expect(ctx context.Context, way *route, h *copyHead, chunks [][sha256.Size]byte) error {
	n, zeros := 0, h.zeros()
	for _, hash := range chunks {
		if hash != zeros {
			n++
		}
	}
	return r.c.expect(ctx, n+way.segments())
}

// changes returns the changes of a route. It notes the last one that was applied.
func (r *restorer) changes(ctx context.Context, way *route) iter.Seq2[engine.Change, error] {
	return func(yield func(engine.Change, error) bool) {
		for i, part := range way.log {
			for next := part.first; next <= part.last && !way.reached(r.last.Pos); {
				changes, err := part.g.readCurrent(ctx, r.c, next)
				if errors.Is(err, errIncomplete) && r.when == (Moment{}) && i == len(way.log)-1 && part.g.endsWith(next) {
					r.report.Missing = err.Error()
					return
				}
				if err != nil {
					if isMissing(err) {
						r.damage = err
					}
					yield(engine.Change{Number: next}, err)
					return
				}
				for _, c := range changes {
					if c.Number < next || c.Number > part.last {
						continue
					}
					if way.reached(r.last.Pos) {
						return
					}
					if !yield(c, nil) {
						return
					}
					next = c.Number + 1
					r.before, r.last = r.last, &Moment{Generation: part.g.name, Pos: c.Pos, Time: c.Time}
					r.report.Changes++
				}
			}
		}
	}
}

// readChunksTo writes the chunks of a full copy to a file, and makes it durable.
func readChunksTo(ctx context.Context, c *client, to *os.File, h *copyHead, chunks [][sha256.Size]byte) error {
	if err := to.Truncate(0); err != nil {
		return err
	}
	if err := to.Truncate(h.Bytes); err != nil { // what is not written is zeros
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	zeros := h.zeros()
	var workers sync.WaitGroup
	for first := range copyWorkers {
		workers.Go(func() {
			for i := first; i < len(chunks) && ctx.Err() == nil; i += copyWorkers {
				if chunks[i] == zeros {
					continue
				}
				b, err := readChunk(ctx, c, chunks[i], h.length(i))
				if err == nil {
					_, err = to.WriteAt(b, int64(i)*h.Chunk)
				}
				if err != nil {
					cancel(err)
				}
			}
		})
	}
	workers.Wait()
	if err := context.Cause(ctx); err != nil {
		return err
	}
	return atomicfile.Sync(to)
}
