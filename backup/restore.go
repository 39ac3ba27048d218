package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
	"github.com/liap-tui/savepoint/internal/sys/btrfs"
)

// Restored describes a restored file.
type Restored struct {
	Path   string
	Moment Moment // the point in time of the restored state
	// Newest is the latest point in time in the backup. If it is later than Moment, the restored
	// file lacks the writes in between.
	Newest   Moment
	Bytes    int64
	Machines int64     // the number of machines, including deleted ones
	Copy     time.Time // the time of the full copy that the restore started from
	Changes  int       // the number of changes replayed on top of the full copy
	// Skipped contains an error message for each corrupt full copy that the restore had to skip.
	// The restore reached the same state from an older copy and the log.
	Skipped []string
	// Missing is normally "". If the last segment of the log is incomplete, because the host was
	// lost during the upload, Missing is the error message for that segment. The restored file
	// lacks the changes in that segment.
	Missing string
	Took    time.Duration
}

// Restore writes the database as of a point in time to a new file at path. The file appears under
// that name only once it is complete, verified and durable. If path exists, the error matches
// fs.ErrExist.
//
// Opening the restored file for writing starts a new generation of the backup. If the file contains
// the latest state, the new generation continues the previous one. Otherwise the new generation
// starts with a full copy.
//
// Restore either produces exactly the requested state or creates no file. A time after the end of
// the backup selects the latest state; see [Moment].
//
// The error is a [*MomentError] if the point in time is not in the backup, falls in the middle of a
// transaction, or needs an object that is missing or corrupt. The MomentError names the nearest
// earlier point that can be restored. The error matches [ErrEmpty] only if the target is reachable
// and contains no backup, not even an incomplete one.
//
// Two more cases result in a MomentError:
//   - Only a full copy has the position, and that copy may include a later purge or similar change.
//     The error gives the copy's time, by which it can be restored.
//   - The time lies between the last backed-up write of one run and the start of the next, and the
//     file received records in between: just before a crash, or from a program without the backup.
//     The backup cannot tell when they were written. A time after the start includes them.
//
// A purge or redaction made without the backup counts as stored when the server next starts.
//
// The backup of an encrypted database is encrypted with the database's keys, so pass the value of
// savepoint.Options.Encryption as the last argument. Without the keys, the error matches
// encryption.ErrKey.
func Restore(ctx context.Context, t Target, path string, when Moment, keys ...encryption.Keys) (Restored, error) {
	r := restorer{client: continuous.NewClient(t), when: when}
	return r.restore(ctx, path, keys)
}

type restorer struct {
	client  *continuous.Client
	when    Moment
	origin  engine.Origin // identifies the open database whose timeline to restore; zero if when selects it
	opt     bolt.Options
	report  Restored
	corrupt []string // the names of the full copies that could not be read
	last    *Moment  // the last point that was reached
	before  *Moment  // the one before last
	logErr  error    // why the log could not be read

	applied destination // the last change that the file contains
}

func (r *restorer) restore(ctx context.Context, path string, keys []encryption.Keys) (Restored, error) {
	began := time.Now()
	r.report.Path = beside.Locate(path).Real
	if len(keys) > 0 {
		r.opt.Keys = keys[0]
	}
	err := r.run(ctx)
	r.report.Took = time.Since(began)
	if err != nil && !errors.As(err, new(*MomentError)) {
		err = fmt.Errorf("backup: restore to %s: %w", path, diskError(err))
	}
	return r.report, err
}

// fileExistsError is the error for a restore that would replace a file.
type fileExistsError struct{}

func (fileExistsError) Error() string {
	return "the file already exists: move it aside, or choose a different path"
}

func (fileExistsError) Unwrap() error { return fs.ErrExist }

// run lists the backup and restores the requested state. It starts over if a running server has
// pruned a full copy in between, because the new list may offer another route.
func (r *restorer) run(ctx context.Context) error {
	if _, err := os.Lstat(r.report.Path); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or[error](err, fileExistsError{})
	}
	f, err := newFinder(ctx, r.client)
	if err != nil {
		return err
	}
	for {
		listed := f.copyNames()
		err := r.restorePastLeftovers(ctx, f)
		if !continuous.IsMissing(err) {
			return err
		}
		var failed error
		f, failed = newFinder(ctx, r.client)
		if failed != nil {
			return failed
		}
		now := f.copyNames()
		maps.DeleteFunc(listed, func(name string, _ bool) bool { return now[name] })
		if len(listed) == 0 {
			return err
		}
	}
}

// restorePastLeftovers is like restoreFrom. However, if the latest state was requested and cannot
// be restored, it retries while ignoring the incomplete objects that killed processes have left in
// the backup; see dropLeftovers.
func (r *restorer) restorePastLeftovers(ctx context.Context, f *finder) error {
	for {
		err := r.restoreFrom(ctx, f)
		if r.when != (Moment{}) || !errors.As(err, new(*MomentError)) {
			return err
		}
		if dropped, failed := f.dropLeftovers(ctx); !dropped {
			return cmp.Or(failed, err)
		}
	}
}

// copyNames returns the object names of all full copies.
func (f *finder) copyNames() map[string]bool {
	names := map[string]bool{}
	for _, g := range f.All {
		for _, c := range g.Copies {
			names[g.Object(c.Name())] = true
		}
	}
	return names
}

// restoreFrom restores the requested state from the objects that f has listed.
func (r *restorer) restoreFrom(ctx context.Context, f *finder) error {
	path := r.report.Path
	dir := filepath.Dir(path)
	r.report = Restored{Path: path}
	if err := f.requireBackup(ctx, r.when); err != nil {
		return err
	}
	if r.origin.Opening != 0 {
		r.when.Generation = f.OfOpening(&r.origin).Name
	}
	to, err := f.find(ctx, r.when)
	if err != nil {
		return r.withFirst(ctx, f, err)
	}
	r.report.Newest = f.latestOfTimeline(to)
	routes := f.routes(to)
	if len(routes) == 0 {
		return r.noRouteError(ctx, f, to, errors.New("the backup has no complete full copy from before that point in time"))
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
	btrfs.Prepare(temp)
	if err := r.tryRoutes(ctx, routes, temp); err != nil {
		if errors.As(err, new(*copyError)) {
			return r.noRouteError(ctx, f, to, err)
		}
		return err
	}
	if err := r.markRestored(f, to, temp.Name()); err != nil {
		return err
	}
	return atomicfile.InDir(dir, func() error { return atomicfile.Rename(temp.Name(), path) })
}

// markRestored starts a new era in the restored file, and records whether the file may continue the
// backup's log. It may do so only if it has the latest state of a timeline and the restore skipped
// no corrupt copy. Otherwise its next generation starts with a full copy, so that it does not
// depend on parts of the backup that are corrupt or about to expire.
//
// The file is dated just after the latest change that the restore has seen. It may thus replace the
// changes that the operator has given up, but none that a server stored in the meantime. A
// date in the future would let it replace later changes too, so the present is the limit.
func (r *restorer) markRestored(f *finder, to destination, path string) error {
	change := r.applied.change
	endOfGeneration := to.until == 0 && to.change >= to.g.Last()
	mayContinueLog := endOfGeneration && len(r.report.Skipped) == 0 && slices.Contains(f.Histories(), to.g)
	if !mayContinueLog {
		change = 0
	}
	var seen time.Time
	for _, g := range f.All {
		if m := latestMoment(g, math.MaxUint64); m != nil && m.Time.After(seen) {
			seen = m.Time
		}
	}
	if now := time.Now(); seen.After(now) {
		seen = now
	}
	return boltbridge.MarkRestored(path, r.applied.g.Opening, change, seen.Add(time.Microsecond))
}

// tryRoutes tries the routes in order until one succeeds. It writes the restored database to the
// file to.
func (r *restorer) tryRoutes(ctx context.Context, routes []route, to *os.File) error {
	var inLog, inCopy error
	for i := range routes {
		if inLog != nil && !routes[i].direct() { // This route needs the part of the log that has just failed.
			continue
		}
		switch err := r.restoreRoute(ctx, &routes[i], to); {
		case errors.Is(err, errEdited):
			inCopy = cmp.Or(inCopy, err)
		case errors.As(err, new(*copyError)):
			inCopy = err
			r.report.Skipped = append(r.report.Skipped, err.Error())
			r.corrupt = append(r.corrupt, routes[i].g.Object(routes[i].copy.Name()))
		case errors.As(err, new(*MomentError)):
			inLog = err
		default:
			return err
		}
	}
	return cmp.Or(inLog, inCopy)
}

// noRouteError returns the error for a point in time that no route reaches. The error names the
// latest earlier point that has a route.
func (r *restorer) noRouteError(ctx context.Context, f *finder, to destination, why error) error {
	e := &MomentError{Wanted: r.when, Why: why}
	for _, g := range f.Ancestors(to.g) {
		if g == to.g || g.LastPos() > min(to.pos, f.sharedUpTo(g, to.g)) {
			continue
		}
		copied, err := r.hasCopy(ctx, f.routes(destination{g: g, change: g.Last()}))
		if copied {
			e.Nearest, err = latestIntactMoment(ctx, r.client, g)
		}
		if err != nil {
			return err
		}
		if e.Nearest != nil {
			break
		}
	}
	return r.withFirst(ctx, f, e)
}

// withFirst returns err, unless the target fails. If err is a MomentError that offers no earlier
// point in time, withFirst first sets its First field to the earliest usable full copy after the
// requested point.
func (r *restorer) withFirst(ctx context.Context, f *finder, err error) error {
	e, ok := errors.AsType[*MomentError](err)
	if !ok || e.Nearest != nil || errors.As(err, new(*HistoriesError)) {
		return err
	}
	end := f.Named(r.when.Generation)
	inTimeline := func(g *continuous.Generation, pos uint64) bool {
		if end == nil { // No timeline was requested.
			return true
		}
		return slices.Contains(f.History(end), g) && pos <= f.sharedUpTo(g, end)
	}
	for _, g := range f.All {
		for _, at := range g.Copies {
			later := at.Pos >= r.when.Pos
			if r.when.Pos == 0 {
				later = !r.when.Time.IsZero() && at.Time.After(r.when.Time)
			}
			if !later || !inTimeline(g, at.Pos) {
				continue
			}
			copied, failed := r.hasCopy(ctx, []route{{g: g, copy: at}})
			if failed != nil {
				return failed
			}
			if copied {
				e.First = &Moment{Generation: g.Name, Pos: at.Pos, Time: at.Time}
				return err
			}
		}
	}
	return err
}

// hasCopy reports whether one of the routes begins with a full copy that was stored completely.
func (r *restorer) hasCopy(ctx context.Context, routes []route) (bool, error) {
	for _, way := range routes {
		if slices.Contains(r.corrupt, way.g.Object(way.copy.Name())) {
			continue
		}
		if _, _, err := way.g.ReadCopy(ctx, r.client, &way.copy); !continuous.IsUnreadable(err) {
			return err == nil, err
		}
	}
	return false, nil
}

// copyError means that a full copy is unreadable or does not contain the requested state.
type copyError struct{ err error }

func (e *copyError) Error() string { return e.err.Error() }
func (e *copyError) Unwrap() error { return e.err }

// copyFailure returns the error for a failure to read a full copy.
func copyFailure(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if continuous.IsMissing(err) {
		return &copyError{err}
	}
	return err
}

// restoreRoute restores one route into the file to: it downloads the route's full copy and replays
// the route's log on it. It starts reading the log while the copy's chunks are still being
// downloaded.
func (r *restorer) restoreRoute(ctx context.Context, way *route, to *os.File) error {
	h, hashes, err := way.g.ReadCopy(ctx, r.client, &way.copy)
	if err != nil {
		return copyFailure(ctx, err)
	}
	if way.direct() && h.Tail != continuous.TailRecord {
		return &copyError{fmt.Errorf("%w (%s)", errEdited, h.Time.Format(time.RFC3339Nano))}
	}
	file := newDownload(&h, hashes)
	log, err := readRoute(ctx, r.client, way, func(segments int) error { return r.client.Expect(ctx, len(file.chunks)+segments) })
	if err != nil {
		return err
	}
	defer log.stop()
	if err := file.writeTo(ctx, r.client, to); err != nil {
		return copyFailure(ctx, err)
	}
	r.logErr = nil
	r.applied = destination{g: way.g, change: h.Change}
	r.last = &Moment{Generation: way.g.Name, Pos: h.Pos, Time: h.Time}
	r.before = r.last
	r.report.Copy = h.Time
	r.report.Machines = h.Machines
	r.report.Bytes = h.Bytes
	r.report.Changes = 0
	if len(way.log) > 0 {
		applied, err := bolt.Apply(ctx, to.Name(), &r.opt, r.changes(ctx, log), way.until)
		if r.logErr != nil && ctx.Err() == nil {
			return &MomentError{Wanted: r.when, Why: r.logErr, Nearest: r.last}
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
		r.report.Machines = applied.Machines
		r.report.Bytes = applied.Bytes
		r.last.Pos = applied.Pos
	}
	r.report.Moment = *r.last
	return nil
}

// changes returns an iterator over the changes of a route. As the changes are applied, it records
// the latest one in r.applied and r.last.
func (r *restorer) changes(ctx context.Context, log *routeReader) iter.Seq2[engine.Change, error] {
	way := log.way
	return func(yield func(engine.Change, error) bool) {
		for i, part := range way.log {
			next := part.first
			for next <= part.last && !way.reached(r.last.Pos) {
				changes, err := log.read(ctx, i, next)
				lastPart := i == len(way.log)-1
				lastUploadCutShort := errors.Is(err, continuous.ErrIncomplete) && lastPart && part.g.EndsWith(next)
				if lastUploadCutShort && r.when == (Moment{}) {
					r.report.Missing = err.Error()
					return
				}
				if err != nil {
					if continuous.IsMissing(err) {
						r.logErr = err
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
					r.applied = destination{g: part.g, change: c.Number}
					r.before = r.last
					r.last = &Moment{Generation: part.g.Name, Pos: c.Pos, Time: c.Time}
					r.report.Changes++
				}
			}
		}
	}
}
