package bolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// If the disk loses a write to a page of heads, the page can revert to an older, valid version,
// with stale heads and without the latest machines. Only the checksum of all heads proves that this
// has not happened. After a handover, and with more than maxHeadsAtOpen machines, Open does not wait
// for that comparison. It runs in the background, and these operations wait for its result:
//
//   - reading or writing a machine that has no head, because the head may have been lost;
//   - reading or writing a machine that has events or snapshots beyond its head, because the head
//     may be stale, and a write would overwrite them;
//   - a Scan, which would omit a lost head, unless it only takes a sample;
//   - a vacuum, which cannot replace the file while the comparison reads it.
//
// If the heads differ from their checksum, those operations fail, writing stops, and the next Open
// checks the entire file.
//
// In a handover, the old process reports the checksum with which it closed the file, provided that
// its own comparison had passed. If the file still has that checksum, reads and writes of single
// machines do not wait, just as they would not have in the old process.
//
// A read-only Open always waits for the comparison. It serves a file that has lost heads, so only its
// report can tell the caller of the loss.

// maxHeadsAtOpen is the default of config.maxHeadsAtOpen.
var maxHeadsAtOpen = threshold.New("bolt.maxHeadsAtOpen", 100_000, 1)

// A headComparison compares all heads with their checksum in the background. It reads them in one
// read transaction, which delays a write only if bbolt has to remap the file; see
// system.InitialMapSize. A nil headComparison has already succeeded.
type headComparison struct {
	e       *Engine
	cancel  context.CancelCauseFunc // nil before start
	decided chan struct{}           // closed when err is set
	ended   chan struct{}           // closed when the goroutine has ended
	err     error
	vouched atomic.Bool // the previous process has compared these heads
}

func newHeadComparison(e *Engine) *headComparison {
	return &headComparison{e: e, decided: make(chan struct{}), ended: make(chan struct{})}
}

// start begins the comparison. It is called when Open has succeeded.
func (c *headComparison) start() {
	if c == nil {
		return
	}
	var ctx context.Context
	ctx, c.cancel = context.WithCancelCause(context.Background())
	go c.run(ctx)
}

// stop abandons the comparison, and waits for its goroutine. The caller must hold no lock.
func (c *headComparison) stop() {
	if c != nil {
		c.cancel(engine.ErrClosed)
		<-c.ended
	}
}

func (c *headComparison) run(ctx context.Context) {
	defer close(c.ended)
	e := c.e
	c.err = e.view(func(tx *buckets.Tx) error { return c.compare(ctx, tx) })
	if errors.Is(c.err, engine.ErrCorrupt) {
		e.checks.recheck.Store(true)
	}
	close(c.decided) // not later: a waiter may hold the locks that flushSession needs, as in Pause
	if c.err != nil && !errors.Is(c.err, engine.ErrClosed) {
		e.flushSession()
		e.halt(c.err)
	}
}

// compare reads all heads in tx. It judges a mismatch as Open does.
func (c *headComparison) compare(ctx context.Context, tx *buckets.Tx) (err error) {
	e := c.e
	if tx.ReadSums() != nil { // Only a file that cannot be written can lack checksums.
		return nil
	}
	check := buckets.Check{Number: buckets.MachinesNumber}
	var trueKeys [][]byte // of intact heads whose stored keys are corrupt
	see := func(k, v []byte) {
		damaged := check.Damaged
		check.See(k, v)
		if check.Damaged > damaged && buckets.Intact(v) {
			trueKeys = append(trueKeys, bytes.Clone(buckets.KeyFromValue(buckets.MachinesNumber, k, v)))
		}
	}
	for !check.All {
		e.opt.seams.compareHeads(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if check.UpTo, err = tx.Machines.Each(buckets.Walk{Bytes: e.opt.readBytes}, check.UpTo, see); err != nil {
			return fmt.Errorf("compare the heads in %s with their checksum: %w", e.path, err)
		}
		check.All = check.UpTo == nil
	}
	var r engine.CheckReport
	check.AddTo(&r, string(buckets.Machines), tx.Sums.Of[buckets.MachinesNumber])
	if _, err := judgeContent(e, &r); err != nil {
		return err
	}
	for _, key := range trueKeys {
		if tx.Machines.Get(key) == nil {
			return fmt.Errorf("%w: the key of machine %q in %s is corrupt: open the file again, which repairs it", engine.ErrCorrupt, key, e.path)
		}
	}
	return nil
}

// passed reports whether the comparison has ended without an error.
func (c *headComparison) passed() bool {
	if c == nil {
		return true
	}
	select {
	case <-c.decided:
		return c.err == nil
	default:
		return false
	}
}

// trusted is like passed, but is also true during the comparison if the previous process has
// vouched for the heads.
func (c *headComparison) trusted() bool {
	if c == nil {
		return true
	}
	select {
	case <-c.decided:
		return c.err == nil
	default:
		return c.vouched.Load()
	}
}

// await waits for the comparison, and returns its error.
func (c *headComparison) await(ctx context.Context) error {
	if c.passed() {
		return nil
	}
	select {
	case <-c.decided:
		return c.err
	case <-ctx.Done():
		return fmt.Errorf("wait for the check that no machine is missing from %s: %w", c.e.path, ctx.Err())
	}
}

// awaitFor is like await, but returns nil immediately if the machine's head is not in doubt.
func (c *headComparison) awaitFor(ctx context.Context, machine string) error {
	if c.trusted() || !c.inDoubt(machine) {
		return nil
	}
	return c.await(ctx)
}

// awaitForScan is like await, but does not hold up a sample. Reading its machines still calls
// awaitFor.
func (c *headComparison) awaitForScan(ctx context.Context) error {
	if contract.IsSampling(ctx) {
		return nil
	}
	return c.await(ctx)
}

// admit calls awaitFor for the machines that the steps write to. Package savepoint loads a machine
// before it writes to it, so its callers wait in Load, and its commits do not wait here.
func (c *headComparison) admit(ctx context.Context, steps []engine.Step) error {
	if c.trusted() {
		return nil
	}
	for i := range steps {
		for k := range steps[i].Writes {
			if err := c.awaitFor(ctx, steps[i].Writes[k].Machine); err != nil {
				if ctx.Err() == nil && !errors.Is(err, engine.ErrClosed) {
					err = fmt.Errorf("%w: %w", engine.ErrStopped, err)
				}
				return fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
			}
		}
	}
	return nil
}

// inDoubt reports whether a machine's head may be lost or stale.
func (c *headComparison) inDoubt(machine string) bool {
	e := c.e
	// The writes in the memtable were checked when they were accepted. Their machines may have
	// events beyond their stored heads, because a checkpoint stores events before heads.
	if e.memtable != nil {
		if _, ok := e.memtable.Latest(machine); ok {
			return false
		}
	}
	doubt := true
	_ = e.view(func(tx *buckets.Tx) error { // The caller meets the same error, if it concerns the caller.
		key := []byte(machine)
		if b := tx.Machines.Get(key); b != nil {
			h, err := layout.ParseHead(b, key)
			doubt = err == nil && layout.HasItemsAfter(tx, &h)
		}
		return nil
	})
	return doubt
}
