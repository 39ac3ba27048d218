package savepoint

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/atomicfile"
	"github.com/liap-tui/savepoint/internal/machinelog"
	"github.com/liap-tui/savepoint/internal/record"
)

// onRequest is a context key that Store.Recover sets. It allows a rebuild to read from the
// continuous backup, which takes as long as restoring the entire database.
type onRequest struct{}

// backedUp lets a rebuild read a machine from the continuous backup; it implements source. It
// restores the entire database to a temporary file next to the original. That is slow, so only
// Store.Recover uses it. The temporary file is kept for the recovery of further machines, and is
// removed at Close.
type backedUp struct {
	db *DB

	mu   sync.Mutex
	dir  *atomicfile.TempDir // contains the restored file; nil if there is none
	made time.Time
}

// restoredFor is how long a restored file is reused for other machines. After that, the backup is
// assumed to have later records.
const restoredFor = time.Minute

// backups returns the continuous backup as a source, if there is one.
func (db *DB) backups() []source {
	if db.continuous == nil {
		return nil
	}
	b := &backedUp{db: db}
	db.tasks.Go("remove the restored file", func(context.Context) {
		<-db.background.Done()
		b.mu.Lock()
		defer b.mu.Unlock()
		b.forget()
	})
	return []source{b}
}

// Name implements source.
func (b *backedUp) Name() string { return record.SourceBackup }

// Find implements source. It first restores the latest point in time. The machine's data may be
// corrupt or missing there, if the latest full copy was made after the corruption or after a
// salvage. Find then tries earlier points in time.
func (b *backedUp) Find(ctx context.Context, kind, id string, to uint64) (c *machinelog.Copy, err error) {
	if ctx.Value(onRequest{}) == nil {
		return nil, errors.New("only Store.Recover reads from the continuous backup")
	}
	ctx, cancel := b.db.tasks.Bind(ctx)
	defer cancel(nil)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.dir != nil && time.Since(b.made) < restoredFor {
		if c, err = b.load(ctx, kind, id, to); err == nil {
			return c, nil
		}
	}
	generations, err := backup.List(ctx, b.db.opt.Backup.Target)
	var partial *machinelog.Copy
	for _, at := range timesToTry(generations) {
		if err = b.restore(ctx, at); err == nil {
			c, err = b.load(ctx, kind, id, to)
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

// timesToTry returns the points in time that Find tries to restore, latest first:
//   - the zero time, which stands for the latest point in the backup;
//   - the time of each full copy;
//   - the end of each backup.Generation that the next generation does not continue. The next
//     generation then starts with its own full copy, which may still be missing or may contain the
//     corruption.
func timesToTry(generations []backup.Generation) []time.Time {
	times := []time.Time{{}}
	for i, g := range slices.Backward(generations) {
		if g.Newest != nil && i+1 < len(generations) && generations[i+1].Follows != g.Name {
			times = append(times, g.Newest.Time)
		}
		for _, at := range slices.Backward(g.Copies) {
			times = append(times, at.Time)
		}
	}
	return slices.CompactFunc(times, time.Time.Equal)
}

func (b *backedUp) restore(ctx context.Context, at time.Time) (err error) {
	b.forget()
	if b.dir, err = atomicfile.NewTempDir(b.db.dir); err != nil {
		return err
	}
	b.made = time.Now()
	_, err = b.db.continuous.Restore(ctx, filepath.Join(b.dir.Path, "backup.db"), at, b.db.opt.Encryption)
	return err
}

// load reads a machine from the restored file.
func (b *backedUp) load(ctx context.Context, kind, id string, to uint64) (c *machinelog.Copy, err error) {
	e, err := openFile(filepath.Join(b.dir.Path, "backup.db"), &Options{ReadOnly: true, Encryption: b.db.opt.Encryption}, nil)
	if err != nil {
		return nil, err
	}
	defer e.Close()
	log := machinelog.Log{Source: e, Key: keyOf(kind, id)}
	c, err = log.Copy(ctx, machinelog.NewestSnapshot(to).AndRecords(to))
	if err == nil && c.Snapshot == nil {
		err = fs.ErrNotExist
	}
	for i := range c.Records {
		if r := &c.Records[i]; err == nil && b.db.erasure != nil {
			r.Bytes, err = b.db.erasure.OpenEvent(ctx, keyOf(kind, id), r.Seq, r.Bytes)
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

// forget removes the restored file.
func (b *backedUp) forget() {
	if b.dir != nil {
		_ = b.dir.Remove() // Creating the next temporary directory here cleans up any leftovers.
		b.dir = nil
	}
}
