package scheduler

import (
	"context"
	"log/slog"
	"time"
)

// This file describes past outages and deadlines to operators. Nothing here affects a timer.

// A Deadline describes a timer that has fired. All values are in microseconds.
type Deadline struct {
	Since int64 // the time of the machine's previous activity
	Due   int64 // the time at which the timer was due
	Added int64 // how much later that is than it would have been without outages
	Down  int64 // the total length of the outages between Since and Due
}

// Outages returns the known outages. Before Load it returns the stored ones, or none if they cannot
// be read, and leaves the result of Downtime unchanged.
func (u *Uptime) Outages(ctx context.Context) Outages {
	if u.env.Shared || u.loaded.Load() {
		return u.outages.All(u.env.Now)
	}
	quiet := u.env.Notes
	quiet.Log = slog.New(slog.DiscardHandler) // Load reports a corrupt note, and only once.
	note, _ := downtimeNote.Read(ctx, quiet)
	u.readCauses(ctx, &note)
	return note.Outages
}

// lastRecordWait is the longest that LogCrash may delay the start of a server.
const lastRecordWait = time.Second

// LogCrash logs a warning if the previous process did not close the database, whether or not it ran
// timers. opened is when that process opened the database, or zero if that is unknown.
func (u *Uptime) LogCrash(ctx context.Context, path string, opened time.Time) {
	if !u.env.Crashed || u.env.ReadOnly || u.env.Shared {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastRecordWait)
	defer cancel()
	active := opened
	// Without the record, the upper limit is higher but still true.
	if at, _ := u.timeOfLastRecord(ctx, 0, u.env.Opened.Last); at != 0 && at > Micros(active) {
		active = time.UnixMicro(at)
	}
	attrs := []any{"path", path}
	if down := u.env.Now().Sub(active); !active.IsZero() && down >= 0 {
		attrs = append(attrs, "down_at_most", down.Round(time.Millisecond), "last_active", active.UTC())
	}
	u.env.Notes.Log.Warn("the database was not closed cleanly: the last run crashed, was killed, or exited without calling Close", attrs...)
}
