package offsite

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/feature/erasure/shredding"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

type requestKey struct{}

// OnRequest returns a context that allows a rebuild to read from the continuous backup, which takes
// as long as restoring the entire database. Only Store.Recover uses it.
func OnRequest(ctx context.Context) context.Context {
	return context.WithValue(ctx, requestKey{}, true)
}

// A Source lets a rebuild read a machine from the continuous backup. It restores the entire
// database to a temporary file next to the original. The temporary file is kept for the recovery of
// further machines, and is removed by [Backup.Finish].
type Source struct {
	backup  *Backup
	open    func(path string) (engine.Engine, error)
	erasure *shredding.Engine

	mu   sync.Mutex
	dir  *atomicfile.TempDir // contains the restored file; nil if there is none
	made time.Time
}

// restoredFor is how long a restored file is reused for other machines. After that, the backup is
// assumed to have later records.
const restoredFor = time.Minute

// Source returns the continuous backup as a Source, or nil if there is none. open opens a restored
// file for reading. keys decrypts the records of erasable machines, and may be nil.
func (b *Backup) Source(open func(path string) (engine.Engine, error), keys *shredding.Engine) *Source {
	if b.continuous != nil {
		b.source = &Source{backup: b, open: open, erasure: keys}
	}
	return b.source
}

// Name identifies the source in reports.
func (s *Source) Name() string { return record.SourceBackup }

// Find returns a machine's latest snapshot up to record to, and the records after it. It first
// restores the latest point in time. The machine's data may be corrupt or missing there, if the
// latest full copy was made after the corruption or after a salvage. Find then tries earlier points
// in time.
func (s *Source) Find(ctx context.Context, kind, id string, to uint64) (c *machinelog.Copy, err error) {
	if ctx.Value(requestKey{}) == nil {
		return nil, errors.New("only Store.Recover reads from the continuous backup")
	}
	ctx, cancel := s.backup.env.Tasks.Bind(ctx)
	defer cancel(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir != nil && time.Since(s.made) < restoredFor {
		if c, err = s.load(ctx, kind, id, to); err == nil {
			return c, nil
		}
	}
	generations, err := backup.List(ctx, s.backup.env.Options.Target)
	if err != nil {
		return nil, err
	}
	var partial *machinelog.Copy
	for at := range s.points(ctx, generations) {
		if err = s.restore(ctx, at); err == nil {
			c, err = s.load(ctx, kind, id, to)
		}
		if err == nil || ctx.Err() != nil {
			return c, err
		}
		if partial == nil && errors.Is(err, errPartialCopy) {
			partial = c
		}
	}
	if partial != nil { // The rebuild may not need the missing records.
		return partial, nil
	}
	return c, err
}

// errPartialCopy is returned together with a machine's data if the restored file lacks some of the
// machine's records.
var errPartialCopy = errors.New("records are missing from the backup")

// points yields the points in time that Find tries to restore. The first is the zero time, which
// stands for the latest point in the backup. Just after Open, that point may be in a generation that
// was not listed yet, so points then lists the generations again if it can.
func (s *Source) points(ctx context.Context, generations []backup.Generation) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		if !yield(time.Time{}) {
			return
		}
		if again, err := backup.List(ctx, s.backup.env.Options.Target); err == nil {
			generations = again
		}
		slices.Values(earlierPoints(generations))(yield)
	}
}

// earlierPoints returns the points in time that may have what the latest one lacks, latest first:
//   - the time of each full copy;
//   - the end of each backup.Generation that the next generation does not continue. The next
//     generation then starts with its own full copy, which may still be missing or may contain the
//     corruption.
func earlierPoints(generations []backup.Generation) (times []time.Time) {
	for i, g := range slices.Backward(generations) {
		notContinued := i+1 < len(generations) && generations[i+1].Follows != g.Name
		if g.Newest != nil && notContinued {
			times = append(times, g.Newest.Time)
		}
		for _, at := range slices.Backward(g.Copies) {
			times = append(times, at.Time)
		}
	}
	return slices.CompactFunc(times, time.Time.Equal)
}

func (s *Source) restore(ctx context.Context, at time.Time) (err error) {
	s.removeRestored()
	if s.dir, err = atomicfile.NewTempDir(filepath.Dir(beside.Locate(s.backup.env.Path).Home())); err != nil {
		return err
	}
	s.made = time.Now()
	return s.backup.continuous.Restore(ctx, filepath.Join(s.dir.Path, "backup.db"), at, s.backup.env.Encryption)
}

// load reads a machine from the restored file.
func (s *Source) load(ctx context.Context, kind, id string, to uint64) (c *machinelog.Copy, err error) {
	e, err := s.open(filepath.Join(s.dir.Path, "backup.db"))
	if err != nil {
		return nil, err
	}
	defer e.Close()
	log := machinelog.Log{Source: e, Key: record.MachineKey(kind, id)}
	c, err = log.Copy(ctx, machinelog.NewestSnapshot(to).AndRecords(to))
	if err == nil && c.Snapshot == nil {
		err = fs.ErrNotExist
	}
	for i := range c.Records {
		if r := &c.Records[i]; err == nil && s.erasure != nil {
			r.Bytes, err = s.erasure.OpenEvent(ctx, record.MachineKey(kind, id), r.Seq, r.Bytes)
		}
	}
	if err != nil {
		return c, err
	}
	head, err := log.Head(ctx)
	if err == nil {
		_, err = log.Walk(ctx, machinelog.NewestSnapshot(to).AndRecords(min(to, head.Seq)).Complete().Raw(), func(e *machinelog.Entry) error {
			if e.Missing() {
				return errPartialCopy
			}
			return nil
		})
	}
	return c, err
}

func (s *Source) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeRestored()
}

// removeRestored removes the restored file. s.mu is held.
func (s *Source) removeRestored() {
	if s.dir != nil {
		_ = s.dir.Remove() // Creating the next temporary directory here cleans up any leftovers.
		s.dir = nil
	}
}
