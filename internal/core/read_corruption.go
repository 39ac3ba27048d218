package core

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// NoticeCorrupt reports the errors that show corruption in the log and in the health. It is for the
// reads of the inspector and the command, whose errors the application never sees. The caller must
// not be inside a callback of the engine.
func (db *DB) NoticeCorrupt(ctx context.Context, errs ...error) {
	for _, err := range errs {
		if err != nil { // If ctx has ended, GivenUp must still recognize a repair.
			db.noticeCorrupt(context.WithoutCancel(ctx), err)
		}
	}
}

func (db *DB) noticeCorrupt(ctx context.Context, err error) {
	c, ok := errors.AsType[*savepoint.CorruptError](err)
	if d, raw := errors.AsType[*engine.Damage](err); raw && !ok {
		c, ok = &savepoint.CorruptError{Part: d.Part, Seq: d.Seq, Why: d.Why}, true
		c.Kind, c.ID, _ = db.Kinds.MachineOf(d.Machine)
	}
	if !ok || db.quarantine.Has(c.Kind, c.ID) {
		return
	}
	if c.Part == "event" && db.GivenUp(ctx, db.Kinds.FindOrStub(c.Kind).KeyOf(c.ID), c.Seq) {
		return
	}
	what := fmt.Sprintf("%s %d of %s %q", c.Part, c.Seq, c.Kind, c.ID)
	if db.Health.NoteCorrupt(c.Kind+"/"+c.ID, what, time.Now()) {
		db.Log.Error("corruption found by a read: earlier backups contain the intact data; use Store.Recover to repair a machine",
			"kind", c.Kind, "id", c.ID, "part", c.Part, "seq", c.Seq, "error", c.Why)
	}
}

// GivenUp reports whether record seq is no longer part of a machine's log.
func (db *DB) GivenUp(ctx context.Context, machine string, seq uint64) bool {
	stored, err := db.LogAt(machine).Head(ctx)
	var h record.Head
	if err != nil || h.Parse(stored.Bytes, machine) != nil {
		return false
	}
	return h.Gaps.Has(seq) || seq <= h.Base
}
