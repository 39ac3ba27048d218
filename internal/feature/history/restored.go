package history

import (
	"context"
	"encoding/json"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/timers"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// AddRestored adds the record of a recovery or a RevertTo, which holds an earlier state and the
// report.
func AddRestored(ctx context.Context, d *core.Draft, s *core.LoadedState, rep *report.Recover) error {
	r, err := timers.Resume(ctx, d, d.Machine.ID, s)
	if err != nil {
		return err
	}
	if rep.Seq < d.BeginRestore() { // Otherwise the record rep.Seq is in this draft, and is already resumed.
		rep.Paused = r.Paused
	}
	text, err := json.Marshal(rep)
	if err != nil {
		return err
	}
	d.NoteReturn(s.Head.Updated)
	env := d.Envelope(record.Replaced)
	env.Reason, env.Report = record.Restored, string(text)
	return timers.AddResumed(d, &env, r)
}

// ReportOf decodes the report in a record that a recovery or a RevertTo appended.
func ReportOf(env *record.Envelope) (rep report.Recover, err error) {
	err = json.Unmarshal([]byte(env.Report), &rep)
	return rep, err
}

// RestoredBy returns the report of the recovery or RevertTo that wrote an entry. ok is false for
// other entries, and if the report cannot be read.
func RestoredBy(e *machinelog.Entry) (rep report.Recover, ok bool) {
	if !e.Whole() || e.Record.Reason != record.Restored {
		return rep, false
	}
	rep, err := ReportOf(e.Record)
	return rep, err == nil
}
