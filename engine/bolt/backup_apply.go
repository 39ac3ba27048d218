package bolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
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
	a.e.batch.until = until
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
	values  []storedValue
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
	a.report.Pos = a.e.counters.pos
	a.report.Machines = int64(a.e.counters.machines)
	return err
}

// applyBatchBytes is the number of bytes of changes to apply in one transaction.
var applyBatchBytes = threshold.New("bolt.applyBatchBytes", 32<<20, 256)

// add queues a change for the next transaction.
func (a *applier) add(c *engine.Change) error {
	a.report.Change = c.Number
	a.report.Time = c.Time
	if len(c.Bytes) == 0 {
		return fmt.Errorf("%w: the change has no data because the engine could not encode it, so it cannot be applied to a copy", engine.ErrUnsupported)
	}
	a.bytes += len(c.Bytes)
	switch rest := c.Bytes[1:]; c.Bytes[0] {
	case changeGroup:
		payload, err := a.e.opt.keys.UnpackGroup(rest, maxChange)
		if err != nil {
			return err
		}
		a.bytes += len(payload)
		a.entries = append(a.entries, memtable.Entry{LSN: c.Number, Payload: payload})
		return nil
	case changeValues:
		for len(rest) > 0 {
			v, after, err := cutStoredValue(rest)
			if err != nil {
				return err
			}
			a.values = append(a.values, v)
			rest = after
		}
		return nil
	}
	return fmt.Errorf("%w: unknown change type %q", engine.ErrNewer, c.Bytes[0])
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
	defer b.end()
	err := e.update(func(tx *txn) error {
		b.begin(tx, e.counters)
		err := b.replay(a.entries)
		a.ended = errors.Is(err, errUntil)
		if err != nil && !a.ended {
			return err
		}
		if b.ledger.dirty {
			if err := b.store(); err != nil {
				return err
			}
		}
		for i := range a.values {
			if err := a.values[i].apply(tx); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	e.counters = b.ledger.counters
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

// apply performs the update that v describes, on a note or on the history bucket, in tx.
func (v *storedValue) apply(tx *txn) error {
	var t *tree
	var prefix []byte // of the keys that opClear removes
	concernsNotes := v.op == opClear || bytes.HasPrefix(v.key, []byte(metaNote))
	switch {
	case v.bucket == sumHistory:
		t = &tx.history
	case v.bucket == sumMeta && concernsNotes:
		t = &tx.meta
		prefix = []byte(metaNote)
	default:
		return fmt.Errorf("%w: cannot apply an unknown change to bucket %d, key %q", engine.ErrNewer, v.bucket, v.key)
	}
	switch v.op {
	case opPut:
		if id, _ := format.KeyID(v.value); id > 0 { // the copy's list of keys may not include this one
			value, err := reencrypted(tx, v.value)
			if err != nil {
				return err
			}
			return t.put(v.key, value)
		}
		return t.put(v.key, v.value)
	case opRemove:
		return t.remove(v.key)
	case opClear:
		var keys [][]byte
		cur := t.cursor()
		for k, _ := cur.seek(prefix); k != nil && bytes.HasPrefix(k, prefix); k, _ = cur.next() {
			keys = append(keys, slices.Clone(k))
		}
		for _, k := range keys {
			if err := t.remove(k); err != nil {
				return err
			}
		}
		return nil
	}
	return fmt.Errorf("%w: unknown change type %d", engine.ErrNewer, v.op)
}

// markCopied starts a new era and marks the file as a backup. It is the last write that [Apply]
// makes to the copy.
func markCopied(e *Engine, tx *txn) error {
	if _, err := beginEra(tx, e.counters.pos); err != nil {
		return err
	}
	return putFileMark(tx, markBackup, e.opt.version, e.file)
}
