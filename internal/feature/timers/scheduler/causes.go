package scheduler

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A causeNote adds to a serverNote. It refers to that note by times, so it stays true if only the
// serverNote is updated. If it cannot be read or written, the inspector shows the outages without
// their causes, and Uptime.Credit returns 0 until this process calls Downtime.
type causeNote struct {
	Causes  map[int64]Cause // by Outage.From
	Running int64           // equals serverNote.Up until the server shuts down
	Used    bool            // this server or an earlier one has called Downtime
}

var outageCauses = notes.Declare[causeNote](notes.Spec{
	Name: record.NoteOutageCauses, What: "the stored causes of earlier outages",
	IfCorrupt: notes.Ignore, Effect: "the inspector shows those outages without a cause, and a postponed timer of package keep may fire early",
})

// readCauses adds the stored causes to note. It fails only if the engine is unavailable.
func (u *Uptime) readCauses(ctx context.Context, note *serverNote) error {
	if note.Up == 0 {
		return nil
	}
	stored, err := outageCauses.Read(ctx, u.env.Notes)
	if errors.Is(err, engine.ErrUnavailable) {
		return err
	}
	if stored.Used {
		u.used.Store(true)
	}
	note.running = stored.Running == note.Up
	for i, o := range note.Outages {
		note.Outages[i].Cause = stored.Causes[o.From]
	}
	return nil
}

// storeCauses stores the causes of note, which has just been stored. The caller holds u.storing.
func (u *Uptime) storeCauses(ctx context.Context, note *serverNote, closing bool) {
	used := u.used.Load()
	// A stored Running that differs from Up means that the server has shut down.
	showsShutdown := closing && u.notedUp != 0 && u.notedUp != note.Up
	if showsShutdown && used == u.notedUse && !u.outages.BlockedSince(u.notedUp) {
		return // The new Up already shows the shutdown, which need not wait for another write.
	}
	stored := causeNote{Causes: map[int64]Cause{}, Used: used}
	if !closing {
		stored.Running = note.Up
	}
	for _, o := range note.Outages {
		stored.Causes[o.From] = o.Cause
	}
	if outageCauses.Write(ctx, u.env.Notes, stored) == nil {
		u.notedUp = stored.Running
		u.notedUse = used
	}
}
