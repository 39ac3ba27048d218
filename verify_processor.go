package savepoint

import (
	"context"
	"fmt"
	"runtime"

	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/service/processor"
	"github.com/liap-tui/savepoint/internal/service/rehearsal"
)

// This file explains the replays that differ because the database has moved to another processor.

// noteProcessor records this process's architecture, if the kind's replays run application code.
func (db *DB) noteProcessor(k *kind) {
	if !k.replaysApply() {
		return
	}
	var now *processor.Point
	if db.writable() == nil {
		now = &processor.Point{Pos: db.lastPos, Time: micros(db.opt.Now())}
	}
	if err := db.processors.Start(db.background, db.notes, now); err != nil {
		db.log.Info("cannot record the processor architecture, which serves only for messages", "error", err)
	}
	if k.isNew {
		return
	}
	var shapes []string
	for _, s := range k.ownShapes().Shapes {
		shapes = append(shapes, s.Text)
	}
	db.processors.Warn(db.notes, k.name, shapes)
}

// otherProcessor returns text to append to the report of a replay that differs, if another
// architecture has written any of the records in (after, to]. Otherwise it returns "".
func (db *DB) otherProcessor(ctx context.Context, k *kind, id string, after, to uint64) string {
	extract, _ := rehearsal.ReadManifest(ctx, db.eng)
	var ends [2]processor.Point
	for i, seq := range []uint64{min(after+1, to), to} {
		env, pos, err := db.logOf(k, id).Record(ctx, seq)
		if err != nil {
			return ""
		}
		if env.Time == 0 { // It is still queued.
			env.Time = micros(db.opt.Now())
		}
		if ends[i].Time = env.Time; extract == nil { // An extract has positions of its own.
			ends[i].Pos = pos
		}
	}
	if other := db.processors.Other(ends[0], ends[1]); other != "" {
		return fmt.Sprintf(errs.OtherProcessor, other, runtime.GOARCH)
	}
	return ""
}
