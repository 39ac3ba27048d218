package timers

import (
	"context"

	"github.com/liap-tui/savepoint/internal/notes"
	"github.com/liap-tui/savepoint/internal/record"
)

// A causeNote adds the causes of outages to a serverNote. It refers to that note by times, so it
// stays true if an earlier release updates only the serverNote. No timer depends on it: if it
// cannot be read or written, the inspector shows the outages without their causes.
type causeNote struct {
	Causes  map[int64]Cause // by Outage.From
	Running int64           // equals serverNote.Up until the server shuts down
}

var outageCauses = notes.Declare[causeNote](notes.Spec{
	Name: record.NoteOutageCauses, What: "the stored causes of earlier outages",
	IfCorrupt: notes.Ignore, Effect: "the inspector shows those outages without a cause",
})

// readCauses adds the stored causes to note.
func (u *Uptime) readCauses(ctx context.Context, note *serverNote) {
	if note.Up == 0 {
		return
	}
	stored, _ := outageCauses.Read(ctx, u.env.Notes)
	note.running = stored.Running == note.Up
	for i, o := range note.Outages {
		note.Outages[i].Cause = stored.Causes[o.From]
	}
}

// storeCauses stores the causes of note, which has just been stored. The caller holds u.storing.
func (u *Uptime) storeCauses(ctx context.Context, note *serverNote, closing bool) {
	if closing && u.notedUp != 0 && u.notedUp != note.Up && !u.outages.BlockedSince(u.notedUp) {
		return // The new Up already shows the shutdown, which need not wait for another write.
	}
	stored := causeNote{Causes: map[int64]Cause{}}
	if !closing {
		stored.Running = note.Up
	}
	for _, o := range note.Outages {
		stored.Causes[o.From] = o.Cause
	}
	if outageCauses.Write(ctx, u.env.Notes, stored) == nil {
		u.notedUp = stored.Running
	}
}
