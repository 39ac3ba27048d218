package bolt

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/progress"
)

// contentChecks runs the checks that compare an open file's buckets with their checksums. Apart
// from the headComparison, only one check runs at a time.
type contentChecks struct {
	running pace.Mutex
	current *buckets.Check  // the check that is between two rounds; guarded like Engine.batch
	heads   *headComparison // set by Open; nil if it compared all heads with their checksum
	recheck atomic.Bool     // see layout.Session.Recheck
}

// run implements [Engine.Check].
func (cc *contentChecks) run(ctx context.Context, e *Engine) (r engine.CheckReport, err error) {
	cc.running.Lock()
	defer cc.running.Unlock()
	began := time.Now()
	for i := range buckets.Summed() {
		if err = cc.bucket(ctx, e, i, &r); err != nil {
			break
		}
	}
	r.Time = time.Since(began)
	return r, err
}

// machines checks only the machines bucket.
func (cc *contentChecks) machines(ctx context.Context, e *Engine) (r engine.CheckReport, err error) {
	cc.running.Lock()
	defer cc.running.Unlock()
	began := time.Now()
	i := slices.IndexFunc(buckets.Summed(), func(t *buckets.Tree) bool { return t.Number == buckets.MachinesNumber })
	err = cc.bucket(ctx, e, i, &r)
	r.Time = time.Since(began)
	return r, err
}

// bucket compares the bucket with index i in buckets.Tx.Summed with its checksum, and adds the result to
// r.
func (cc *contentChecks) bucket(ctx context.Context, e *Engine, i int, r *engine.CheckReport) (err error) {
	var c buckets.Check
	var name string
	var want buckets.Sum
	for err == nil && !c.All {
		if err = ctx.Err(); err != nil {
			break
		}
		before := c.Bytes
		err = withoutWrites(e, func() error {
			return e.view(func(tx *buckets.Tx) error {
				if !e.opt.readOnly && e.diskFull == nil {
					if err := tx.LoadSums(); err != nil {
						return err
					}
				} else if err := tx.ReadSums(); err != nil {
					return fmt.Errorf("%w: %w: open the file for writing", engine.ErrUnsupported, err)
				}
				t := tx.Summed()[i]
				c.Number = t.Number
				name = string(t.Name)
				want = tx.Sums.Of[t.Number]
				err := c.Round(t, buckets.Walk{Bytes: e.opt.readBytes})
				cc.current = &c
				if c.All {
					cc.current = nil
				}
				return err
			})
		})
		progress.HaveRead(ctx, c.Bytes-before)
	}
	if err != nil {
		_ = withoutWrites(e, func() error { cc.current = nil; return nil })
	}
	c.AddTo(r, name, want)
	return err
}

// withoutWrites runs fn while no write transaction runs.
func withoutWrites(e *Engine, fn func() error) error {
	lock := &e.writing
	if e.journal != nil {
		lock = &e.journal.checkpointing
	}
	lock.Lock()
	defer lock.Unlock()
	return fn()
}

// judgeContent decides how to treat a file if r shows that its buckets do not match their checksums.
// remakeIndex reports that the index pages must be rebuilt.
//
// If the states or records of machines may be older than what was acknowledged, a write would
// replace them permanently, and a missing machine could be created again. Such a file can only be
// opened read-only, unless acceptLostPages is set.
func judgeContent(e *Engine, r *engine.CheckReport) (remakeIndex bool, err error) {
	var lost []string
	for _, d := range r.Differs {
		e.opt.logger.Error("the file's content differs from what was written to it; acknowledged writes may be lost, unless the affected bucket contains only an index or redundant copies", "file", e.path, "difference", d.String())
		switch d.Bucket {
		case string(buckets.Positions), string(buckets.Indexes), string(buckets.Numbers):
			remakeIndex = true
		case string(buckets.Dictionaries), string(buckets.Copies), string(buckets.Bases): // copies of each other, and of snapshots
		default:
			lost = append(lost, d.String())
		}
	}
	if len(lost) == 0 || e.opt.readOnly || e.opt.acceptLostPages {
		return remakeIndex, nil
	}
	return false, lostPagesError(e, strings.Join(lost, "; "))
}

// lostPagesError returns the error for a file that has lost writes.
func lostPagesError(e *Engine, what string) error {
	return fmt.Errorf("%w: the content of %s differs from what was written to it: %s: keep the file and restore a backup, "+
		"or set AcceptLostPages to continue with the data that remains", engine.ErrCorrupt, e.path, what)
}

// headsSum returns the stored checksum of the heads as text, or "" if it cannot be read.
func (e *Engine) headsSum() (sum string) {
	_ = e.view(func(tx *buckets.Tx) error {
		if tx.ReadSums() == nil {
			sum = fmt.Sprint(tx.Sums.Of[buckets.MachinesNumber])
		}
		return nil
	})
	return sum
}
