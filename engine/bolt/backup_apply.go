package bolt

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/batch"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/bolt/publish"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Apply brings a backup up to date. The file at path is a copy of a database file, made by
// [Engine.Backup]. The iterator, changes, yields the later commits to the original file, as an
// [engine.Subscriber] received them. It must start with the change that follows the last one in the
// backup (BackupReport.Change).
//
// The argument "until" is the position of the last record to apply, or 0 to apply all changes. An
// [engine.Step] (an atomic batch of writes) is never applied in part, so there are two cases:
//   - If that record is the last one of its step, Apply stops right after the step. No later step
//     is applied, not even a step without records, such as a purge.
//   - Otherwise Apply stops before the record's step, and the report's Pos is less than the
//     requested position.
//
// Machines and records get the same machine numbers and positions as in the original. Apply
// finishes by verifying all values in the copy. It also marks the copy as a backup and starts a new
// [engine.Era] in it. The era lets readers of the feed distinguish records that are later written
// to the copy from records that are written to the original.
//
// After an error the copy must not be used. Only the Keys, Version, Logger and NoCompression fields
// of opts are used.
func Apply(ctx context.Context, path string, opts *Options, changes iter.Seq2[engine.Change, error], until uint64) (engine.BackupReport, error) {
	began := time.Now()
	var o Options
	if opts != nil {
		o = *opts
	}
	a := applier{report: engine.BackupReport{Path: path}}
	var err error
	a.e, err = openWith(path, config{mustExist: true, copied: true, fullCheckBytes: 1, noCompression: o.NoCompression, keys: format.NewKeyring(o.Keys), version: o.Version, logger: o.Logger})
	if err != nil {
		return a.report, err
	}
	a.e.batch.Until = until
	if err = errors.Join(a.applyAll(ctx, changes), a.e.Close()); err == nil {
		err = a.check()
	}
	a.report.Took = time.Since(began)
	if err != nil {
		return a.report, fmt.Errorf("apply changes to %s: %w", path, err)
	}
	return a.report, nil
}

// applier applies changes in large transactions.
type applier struct {
	e       *Engine
	entries []memtable.Entry
	values  []publish.ValueChange
	bytes   int
	ended   bool // until has been reached
	report  engine.BackupReport
}

// applyAll applies the changes until they end, one of them fails, or the requested position is
// reached.
func (a *applier) applyAll(ctx context.Context, changes iter.Seq2[engine.Change, error]) error {
	for c, err := range changes {
		if err == nil {
			err = ctx.Err()
		}
		if err == nil {
			err = a.add(&c)
		}
		if err == nil && a.bytes >= applyBatchBytes {
			err = a.flush()
		}
		if err != nil {
			return fmt.Errorf("change %d: %w", c.Number, err)
		}
		if a.ended {
			break
		}
	}
	err := a.flush()
	a.report.Pos = a.e.counters.Pos
	a.report.Machines = int64(a.e.counters.Machines)
	return err
}

// applyBatchBytes is the number of bytes of changes to apply in one transaction.
var applyBatchBytes = threshold.New("bolt.applyBatchBytes", 32<<20, 256)

// add queues a change for the next transaction.
func (a *applier) add(c *engine.Change) error {
	a.report.Change = c.Number
	a.report.Time = c.Time
	group, values, err := publish.ParseChange(a.e.opt.keys, c.Bytes)
	if err != nil {
		return err
	}
	a.bytes += len(c.Bytes) + len(group)
	if group != nil {
		a.entries = append(a.entries, memtable.Entry{LSN: c.Number, Payload: group})
	}
	a.values = append(a.values, values...)
	return nil
}

// flush applies the queued changes.
func (a *applier) flush() error {
	e := a.e
	b := &e.batch
	if len(a.entries)+len(a.values) == 0 {
		return nil
	}
	e.writing.Lock()
	defer e.writing.Unlock()
	defer b.End()
	err := e.update(func(tx *buckets.Tx) error {
		b.Begin(tx, e.counters)
		err := b.Replay(a.entries, layout.Ahead{})
		a.ended = errors.Is(err, batch.ErrUntil)
		if err != nil && !a.ended {
			return err
		}
		if b.Ledger.Dirty {
			if err := e.storeBatch(tx); err != nil {
				return err
			}
		}
		for i := range a.values {
			if err := a.values[i].Apply(tx); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	e.counters = b.Ledger.Counters
	a.entries = nil
	a.values = nil
	a.bytes = 0
	return nil
}

// check verifies the entire copy, which must be closed.
func (a *applier) check() error {
	f, err := os.Open(a.report.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	b := backup{e: a.e, file: f}
	err = b.check()
	a.report.Bytes = b.report.Bytes
	a.report.Damaged = b.report.Damaged
	return err
}

// markCopied starts a new era and marks the file as a backup. It is the last write that [Apply]
// makes to the copy.
func markCopied(e *Engine, tx *buckets.Tx) error {
	if _, err := layout.BeginEra(tx, e.counters.Pos); err != nil {
		return err
	}
	return layout.PutMark(tx, layout.MarkBackup, e.opt.version, e.file)
}
