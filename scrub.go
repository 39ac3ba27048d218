package savepoint

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/service/scrub"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// Damages returns the corrupt values that the scrub (the periodic background read of the entire
// file) has found, oldest first, with their bytes. At most 100 values and 1 MiB are kept. They
// remain until [DB.ForgetDamages] is called, even if the machine is repaired or the value is
// rewritten. See [Options.ScrubEvery].
func (db *DB) Damages(ctx context.Context) ([]report.Damage, error) {
	store, _ := db.scrubbed()
	all, err := db.scrub.Damages(ctx, store)
	if err != nil {
		return nil, outwardf("list the corrupt values: %w", err)
	}
	return all, nil
}

// ForgetDamages clears the list that [DB.Damages] returns, and the counts in Stats.Scrub. A value
// that is still corrupt is listed again after the next scrub (see [Options.ScrubEvery]).
func (db *DB) ForgetDamages(ctx context.Context) error {
	store, _ := db.scrubbed()
	if err := db.writable(); err != nil {
		return outwardf("clear the list of corrupt values: %w", err)
	}
	if err := db.scrub.Forget(ctx, store); err != nil {
		return outwardf("clear the list of corrupt values: %w", err)
	}
	return nil
}

// forgetDamagesOf removes the copies of a machine's corrupt bytes that the scrub has saved.
func (db *DB) forgetDamagesOf(ctx context.Context, k *kind, id string) error {
	store, ok := db.scrubbed()
	if !ok || store.ReadOnly {
		return nil
	}
	if err := db.scrub.ForgetMachine(ctx, store, k.stored, id); err != nil {
		return fmt.Errorf("the list that DB.Damages returns may still contain copies of the machine's corrupt data: call DB.ForgetDamages: %w", err)
	}
	return nil
}

// scrubbed returns the scrub.Store through which package scrub accesses this database. ok is false
// if the engine does not support scrubbing.
func (db *DB) scrubbed() (store scrub.Store, ok bool) {
	e, ok := contract.As[engine.Scrubber](db.eng)
	store = scrub.Store{Engine: e, Log: db.log, Every: db.opt.ScrubEvery, Notes: db.notes, ReadOnly: db.opt.ReadOnly, Rest: pace.Rest,
		Size: func() int64 {
			size, _ := db.eng.Size(db.background) // 0 after an error
			return size.FileBytes
		},
		Split: func(machine string) (kind, id string) {
			kind, id, _ = splitKey(machine)
			return kind, id
		},
		GivenUp: func(ctx context.Context, machine string, seq uint64) bool {
			stored, err := db.logAt(machine).Head(ctx)
			var h record.Head
			return err == nil && h.Parse(stored.Bytes, machine) == nil && (h.Gaps.Has(seq) || seq <= h.Base)
		}}
	return store, ok
}
