package bolt

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/dictionary"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
)

// cleanup keeps the file's [layout.Cleanup] up to date.
//
// Erased bytes stay in free pages and in the journal. So the transaction that erases them also
// records that a vacuum is owed, and the last transaction of a vacuum removes that record from the
// new file. A crash can separate neither pair. The engine's user decides when that vacuum runs.
type cleanup struct {
	latest   atomic.Pointer[layout.Cleanup] // nil until the file has been read
	erasures atomic.Uint64                  // counts the calls of owe
}

// get returns the latest state. It does not touch the file.
func (c *cleanup) get() layout.Cleanup { return *cmp.Or(c.latest.Load(), &layout.Cleanup{}) }

func (c *cleanup) put(tx *buckets.Tx, state layout.Cleanup) error {
	c.latest.Store(&state)
	return state.Put(tx)
}

// owe records that tx leaves bytes behind which a vacuum must remove.
func (c *cleanup) owe(tx *buckets.Tx) error {
	c.erasures.Add(1)
	state := c.get()
	state.Since = cmp.Or(state.Since, time.Now().UnixMicro())
	return c.put(tx, state)
}

// storeBatch stores the engine's batch in tx, together with the vacuum that it may owe.
func (e *Engine) storeBatch(tx *buckets.Tx) error {
	if err := e.batch.Store(); err != nil || !e.batch.Ledger.Erased {
		return err
	}
	return e.cleanup.owe(tx)
}

// updateCleanup corrects the file's Cleanup for what has happened since the file was last open.
// firstKey means that the file has had no encryption key until now.
func (o *opening) updateCleanup(tx *buckets.Tx, counters *layout.Counters, firstKey bool) error {
	e := o.e
	state := e.cleanup.get()
	switch {
	case e.report.Created:
		state.Encrypted = e.opt.keys != nil
	case firstKey:
		state.Encrypted = false
	}
	isBackup := layout.ParseMark(tx.Meta.Get(buckets.MarkKey)) == layout.MarkBackup
	// A backup has inherited the note, but neither the free pages nor the journal's records.
	if isBackup && o.last.restored.Change == 0 && state.Since != 0 {
		state.Since, state.Purged = 0, counters.Purged()
	}
	if state.Purged != counters.Purged() || dictionary.Any(tx) {
		state.Since = cmp.Or(state.Since, time.Now().UnixMicro())
	}
	return e.cleanup.put(tx, state)
}

// settle stores the Cleanup of the new file in tx, its last transaction before the swap.
func (v *vacuum) settle(tx *buckets.Tx) error {
	e := v.e
	v.settled = e.cleanup.get()
	switch {
	case dictionary.Any(tx): // They could not be removed.
	case e.cleanup.erasures.Load() != v.erasures: // Those bytes may have been copied before.
		v.settled.Since = v.began.UnixMicro()
	default:
		v.settled.Since, v.settled.Purged = 0, e.counters.Purged()
	}
	return v.settled.Put(tx)
}

// vacuumIfOwed implements boltbridge.File.VacuumIfOwed.
func vacuumIfOwed(ctx context.Context, e *Engine, rate int64) (replaced bool, err error) {
	ctx, end, err := e.vacuums.begin(ctx)
	if err != nil {
		return false, err
	}
	defer end()
	if e.cleanup.get().Since == 0 {
		return false, nil
	}
	if e.opt.acceptLostPages {
		return false, errors.New("the file was opened with AcceptLostPages, and its free pages may contain what it has lost: restart without that option")
	}
	if err := e.checks.heads.await(ctx); err != nil {
		return false, err
	}
	v := vacuum{e: e, rate: rate, automatic: true}
	_, err = v.make(ctx)
	return err == nil, err
}
