package migration

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
)

// This file finds out which moves the previous release has to replay after a rollback.

// replaysLacked reports whether loading a machine may replay an event that p lacks.
func replaysLacked(ctx context.Context, db *core.DB, k *core.Kind, h *heads.Stored, p *repair.PreviousKind) bool {
	lacked := func(name string) bool { return slices.Contains(p.Lacks.Events, name) }
	return len(p.Lacks.Events) > 0 && replaysEvent(ctx, db, k, h, lacked)
}

// replaysEvent reports whether a machine's latest state may depend on the replay of an event whose
// name matches.
func replaysEvent(ctx context.Context, db *core.DB, k *core.Kind, h *heads.Stored, matches func(string) bool) (found bool) {
	if h.Head.Snapshot == h.Raw.Seq || h.Head.Recorded {
		return false
	}
	_, err := db.LogOf(k, h.ID).Last(ctx, machinelog.Records(h.Head.Snapshot, h.Raw.Seq), func(e *machinelog.Entry) bool {
		if e.Whole() || e.Record.Recorded() {
			return true
		}
		found = !e.Record.KeepsState() && matches(e.Record.Name)
		return found
	})
	return found || err != nil
}

// LastMoveIsRecorded reports whether the latest event of all machines of a kind is a recorded one,
// and so whether the release that has played last records. found is false if there is no event.
func LastMoveIsRecorded(ctx context.Context, db *core.DB, k *core.Kind) (recorded, found bool, _ error) {
	var latest int64
	for h, err := range heads.Scan(ctx, db.Engine, k.KeyOf(""), "", 0) {
		if err != nil {
			return false, false, err
		}
		if h.Err != nil || h.Head.Updated < latest {
			continue
		}
		// If this machine cannot be read, the others tell.
		_, _ = db.LogOf(k, h.ID).Last(ctx, machinelog.Records(h.Head.Base, h.Raw.Seq), func(e *machinelog.Entry) bool {
			isMove := !e.Whole() && !e.Record.KeepsState()
			if isMove && e.Record.Time >= latest {
				latest = e.Record.Time
				recorded, found = e.Record.Recorded(), true
			}
			return isMove
		})
	}
	return recorded, found, nil
}
