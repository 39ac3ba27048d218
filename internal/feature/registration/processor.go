package registration

import (
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/service/processor"
)

// NoteProcessor records this process's architecture, if the kind's replays run application code.
func NoteProcessor(db *core.DB, k *core.Kind) {
	if !k.ReplaysApply() {
		return
	}
	startProcessors(db)
	if k.IsNew || k.Recorded {
		return
	}
	var shapes []string
	for _, s := range ownShapes(k).Shapes {
		shapes = append(shapes, s.Text)
	}
	db.Processors.Warn(db.Notes, k.Name, shapes)
}

// startProcessors reads the architectures of the database and adds this one, if it has not yet.
func startProcessors(db *core.DB) {
	var now *processor.Point
	if db.Writable() == nil {
		now = &processor.Point{Pos: db.PosAtOpen, Time: core.Micros(db.Options.Now())}
	}
	if err := db.Processors.Start(db.Background, db.Notes, now); err != nil {
		db.Log.Info("cannot record the processor architecture, which serves only for messages", "error", err)
	}
}
