package core

import (
	"context"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file reads machines as only earlier releases of the library have left them, where that takes
// more than the one value that a parser of package record sees.

// lacksTombstone reports whether the only record that the attempt lacks is a deletion that was
// never stored. In releases up to 0.2.0, Migrate left deleted machines like that under
// SnapshotOnly.
func (a *attempt) lacksTombstone() bool {
	s := &a.snap
	h := &a.out.Latest
	baseIsMigration := s.Reason == record.Migrated && !s.Pinned && s.Seq == h.Base
	oneRecordShort := s.Seq == a.out.Seq && s.Seq+1 == a.stored.Seq
	return h.Deleted && baseIsMigration && oneRecordShort
}

// assumeTombstone completes an attempt for which lacksTombstone is true.
func (a *attempt) assumeTombstone() {
	out := a.out
	life := out.Head.Life
	out.Seq++
	out.encSeq = out.Seq
	out.Pos = a.stored.Pos
	out.Head = out.Latest
	out.Head.Life = life
}

// startsAtStraySnapshot reports whether the attempt starts at a snapshot of the latest record that
// has a newer version than the head, and may have an older one before it. In releases up to 0.2.0,
// a Rebuild by a newer version left such a snapshot.
func (a *attempt) startsAtStraySnapshot() bool {
	s := &a.snap
	atLatestRecord := s.Seq > 0 && s.Seq == a.stored.Seq
	newerThanHead := s.Version > a.out.Latest.Version
	mayHaveOlder := s.Seq > a.out.Latest.Base
	return atLatestRecord && newerThanHead && mayHaveOlder
}

// OriginsOf returns the machines that a machine was forked from, given its stored seq and head.
// A head that savepoint 0.5.0 has written does not list them, so the first record has to tell
// whether there are any.
func (db *DB) OriginsOf(
	ctx context.Context, k *Kind, id string, seq uint64, h record.Head,
) (record.Origins, error) {
	mayStartWithFork := h.Base != 0 && seq != h.Base && savepoint.KeepsEvents(k.Strategy)
	if h.Origins != 0 || !mayStartWithFork {
		return h.Origins, nil
	}
	want := machinelog.Records(h.Base, h.Base+1)
	_, err := db.LogOf(k, id).Walk(ctx, want, func(e *machinelog.Entry) error {
		if e.Record != nil && e.Record.Reason == record.Forked {
			h.Origins = record.UnknownOrigins
		}
		return nil
	})
	return h.Origins, WrapEngineError(k, id, err)
}
