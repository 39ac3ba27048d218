package core

import (
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// addWriteReport adds a report.Write for machine m to a.hookArgs. The hook Committed or Refused
// receives that value once the write has finished.
func (db *DB) addWriteReport(a *Ack, m *Machine, events []engine.Event) {
	if db.Hooks == nil {
		return
	}
	if a.hookArgs == nil {
		a.hookArgs = new([]report.Write)
	}
	*a.hookArgs = append(*a.hookArgs, report.Write{
		Kind:   m.Kind.Name,
		ID:     m.ID,
		Op:     a.op.String(),
		Seq:    m.Seq,
		Events: eventsOf(events),
	})
}

func eventsOf(events []engine.Event) []report.Event {
	out := make([]report.Event, len(events))
	for i := range events {
		t := &events[i].Terms
		out[i] = report.Event{Name: t.Name, From: t.From, To: t.To}
	}
	return out
}

// reportResolved queues the calls of the Committed or Refused hooks for a write that has finished
// with err.
func (db *DB) reportResolved(a *Ack, err error, now time.Time) {
	if db.Hooks == nil || a.hookArgs == nil {
		return
	}
	if err != nil && a.retriedByLibrary() { // The retry reports the write.
		return
	}
	for _, w := range *a.hookArgs {
		w.Took = now.Sub(a.start)
		w.Ended = now
		if err == nil {
			db.Hooks.Committed(w)
			continue
		}
		w.Err = savepoint.Outward(err)
		db.Hooks.Refused(w)
	}
}

// reportRefused queues the calls of the Refused hooks for a write that was rejected before it was
// queued. m must be locked.
func (db *DB) reportRefused(m *Machine, o Op, start time.Time, err error) {
	if db.Hooks != nil {
		now := time.Now()
		db.Hooks.Refused(report.Write{
			Kind:  m.Kind.Name,
			ID:    m.ID,
			Op:    o.String(),
			Seq:   m.Seq,
			Took:  now.Sub(start),
			Ended: now,
			Err:   savepoint.Outward(err),
		})
	}
}

// reportStored queues the calls of the Snapshot hooks for the snapshots in a durable step.
func (db *DB) reportStored(s *step) {
	if db.Hooks == nil {
		return
	}
	for _, w := range slices.Concat(s.first, s.writes) {
		kind, id, _ := db.Kinds.MachineOf(w.Machine)
		for i := range w.Snapshots {
			db.Hooks.Snapshot(report.Snapshot{
				Kind:  kind,
				ID:    id,
				Seq:   w.Snapshots[i].Seq,
				Bytes: len(w.Snapshots[i].Bytes),
			})
		}
	}
}
