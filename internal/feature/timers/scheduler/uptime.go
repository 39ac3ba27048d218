package scheduler

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// UptimeEnv is what an Uptime needs from its database.
type UptimeEnv struct {
	Records  engine.Engine
	Opened   engine.History // as it was when the database was opened
	Notes    notes.Store
	Tasks    *task.Group
	Now      func() time.Time
	Writable func() error // returns why nothing can be written, or nil

	ReadOnly, Shared bool
	Crashed          bool // the database was not closed cleanly
}

// An Uptime finds and stores the outages of one database, for savepoint.DB.Downtime. A server is a
// process that runs timers. This file finds the outages between servers, and blocked.go and
// pauses.go those of a running server.
type Uptime struct {
	env      UptimeEnv
	outages  Downtime
	heart    heartbeat
	loaded   atomic.Bool  // the note has been read
	used     atomic.Bool  // Downtime has been called, here or by an earlier server
	serving  atomic.Bool  // timers have been started, without UptimeEnv.Shared
	closing  atomic.Bool  // NoteShutdown has been called
	holds    atomic.Int32 // calls of Hold without a Release
	storing  pace.Mutex   // held while the note is prepared and stored
	notedUp  int64        // the stored causeNote.Running, if this server wrote it; guarded by storing
	notedUse bool         // likewise, causeNote.Used

	mu      pace.Mutex
	stored  serverNote // the note that the previous server stored
	running int        // calls of Serve that have not returned
	stopped int64      // when the last one returned
}

// NewUptime returns an Uptime that knows no outages until Load is called.
func NewUptime(env UptimeEnv) *Uptime { return &Uptime{env: env} }

// Downtime returns the total length of the outages since the given time.
func (u *Uptime) Downtime(since time.Time) time.Duration {
	if u.markUsed() {
		if u.serving.Load() {
			u.storeSoon() // The result may be saved in a deadline, which the next server has to recognize.
		} else if u.env.Shared && !u.env.ReadOnly {
			u.env.Notes.Log.Warn("with Options.Shared, DB.Downtime is always 0, so an outage costs players their time: give each shard one owner to avoid that")
		}
	}
	u.noticePause()
	return u.outages.Between(Micros(since), math.MaxInt64, u.env.Now)
}

// markUsed records that Downtime has been called, and reports whether this call is the first.
func (u *Uptime) markUsed() bool {
	if u.used.Load() { // This is cheaper than a Swap.
		return false
	}
	return !u.used.Swap(true)
}

// Credit returns the most that Downtime can have added to a deadline for the outages between two
// times. The arguments and the result are in microseconds. The result is 0 if the application has
// never called Downtime. Call Kind.Timer first, because that is where the application would call
// Downtime.
func (u *Uptime) Credit(from, to int64) int64 {
	if !u.used.Load() {
		return 0
	}
	u.noticePause()
	return u.outages.Between(from, to, u.env.Now).Microseconds()
}

func (u *Uptime) now() int64 { return record.Micros(u.env.Now()) }

// serverNote is what a server stores when its timers start, when it is no longer blocked, and when
// it closes the database.
type serverNote struct {
	Outages Outages
	Up      int64  // the last time at which the server is known to have run, in Unix microseconds
	Era     uint64 // the ID of the engine.Era in which it wrote its records

	lastRecord int64 // the time of the last of those records, or 0
	running    bool  // the server had not begun to shut down
}

const withoutNote = "DB.Downtime counts only the time since the last record: timers that add Downtime may fire earlier than they should"

var downtimeNote = notes.Declare[serverNote](notes.Spec{Name: record.NoteDowntime, What: "the stored list of earlier outages", IfCorrupt: notes.Warn, Effect: withoutNote})

// Load reads the stored list of outages, unless it has already done so. The latest outage really
// ends only when timers are started, but until then it counts as having ended now.
func (u *Uptime) Load(ctx context.Context) error {
	if u.env.Shared || u.loaded.Load() {
		return nil
	}
	note, err := u.readNote(ctx)
	if err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.loaded.Load() {
		u.stored = note
		u.endOutage()
		u.loaded.Store(true)
	}
	return nil
}

// endOutage sets the list of outages: the stored ones, plus the one that began when the previous
// server stopped and that ends now.
func (u *Uptime) endOutage() {
	outages := u.stored.Outages
	ranBefore := u.stored.Up != 0 || u.stored.lastRecord != 0
	if !u.env.ReadOnly && ranBefore {
		cause := Stopped
		if u.env.Crashed || u.stored.running { // A tool may have closed the file since the crash.
			cause = Crashed
		}
		outages = outages.Ended(cause, u.now(), u.stored.Up, u.stored.lastRecord)
	}
	u.outages.Set(outages)
}

// readNote returns the stored note. It fails only in an outage, because timers must run without the
// note.
func (u *Uptime) readNote(ctx context.Context) (serverNote, error) {
	note, err := downtimeNote.Read(ctx, u.env.Notes)
	if errors.Is(err, engine.ErrUnavailable) || ctx.Err() != nil {
		return note, errors.Join(err, context.Cause(ctx))
	}
	if err != nil {
		u.env.Notes.Log.Warn("the stored list of earlier outages cannot be read, so "+withoutNote, "error", err)
	}
	if err := u.readCauses(ctx, &note); err != nil {
		return note, err
	}
	if !u.env.ReadOnly {
		after, last := u.positionsOfServer(&note)
		note.lastRecord, err = u.timeOfLastRecord(ctx, after, last)
	}
	if errors.Is(err, engine.ErrUnavailable) {
		return note, err
	}
	return note, context.Cause(ctx) // Without the record, the outage begins at Up.
}

// positionsOfServer returns the range of positions (after, last] that were written by the server
// that stored note. Later records were written by programs that run no timers, such as the
// command-line tool. If no note was stored, the range covers all positions before Open.
func (u *Uptime) positionsOfServer(note *serverNote) (after, last uint64) {
	eras := u.env.Opened.Eras
	last = u.env.Opened.Last
	i := slices.IndexFunc(eras, func(e engine.Era) bool { return e.ID == note.Era })
	switch {
	case note.Up == 0:
		return 0, last
	case i < 0:
		return 0, 0
	case i == len(eras)-1:
		return eras[i].After, last
	}
	return eras[i].After, eras[i+1].After
}

// timeOfLastRecord returns the time of the last readable record in a range of positions, or 0.
func (u *Uptime) timeOfLastRecord(ctx context.Context, after, last uint64) (at int64, err error) {
	const tries = 16 // The last records may be corrupt or erased.
	if after >= last {
		return 0, nil
	}
	err = u.env.Records.Query(ctx, engine.Query{After: after, Before: last + 1, Newest: true, Limit: tries}, func(r engine.Record) error {
		var env record.Envelope
		if r.Err != nil || r.Pos <= after || r.Pos > last || env.Parse(r.Bytes, nil) != nil {
			return nil
		}
		at = env.Time
		return engine.Stop
	})
	return at, err
}

// begin records that this process is running timers, which makes it a server. The first call ends
// the current outage, and stores the note in the background. If the process dies before the note is
// stored, the next server sees one longer outage. Each successful call must be followed by end.
func (u *Uptime) begin(ctx context.Context) error {
	if err := u.Load(ctx); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.running++
	if !u.serving.Load() && !u.env.Shared {
		u.endOutage()
		u.serving.Store(true)
		if u.holds.Load() > 0 {
			u.Block()
		}
		u.storeSoon()
	}
	return nil
}

func (u *Uptime) end() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.running--
	if u.running == 0 && u.serving.Load() {
		u.stopped = u.now()
	}
}

func (u *Uptime) storeSoon() { u.env.Tasks.Request(nil, "store the downtime", u.store) }

// store stores the list of outages, and the latest time at which this server was running timers.
func (u *Uptime) store(ctx context.Context) error {
	u.storing.Lock()
	defer u.storing.Unlock()
	if u.env.Writable() != nil {
		return nil
	}
	u.mu.Lock()
	note := serverNote{Outages: u.outages.All(u.env.Now), Up: u.stopped}
	if u.running > 0 {
		note.Up = u.now()
	}
	u.mu.Unlock()
	if eras := u.env.Opened.Eras; len(eras) > 0 {
		note.Era = eras[len(eras)-1].ID
	}
	if err := downtimeNote.Write(ctx, u.env.Notes, note); err != nil {
		return err
	}
	u.storeCauses(ctx, &note, u.closing.Load())
	return nil
}

// shutdownWait is the longest that NoteShutdown waits.
const shutdownWait = 5 * time.Second

// NoteShutdown stores the time at which this server stopped, which is where the next outage begins.
// It is called while writes are still accepted, so more records may follow. The stored time need
// not be updated for them, because the next server also looks at the time of the last record.
func (u *Uptime) NoteShutdown(ctx context.Context) {
	if !u.serving.Load() || ctx.Err() != nil {
		return
	}
	u.noticePause()
	u.closing.Store(true)
	ctx, cancel := context.WithTimeout(ctx, shutdownWait)
	defer cancel()
	// A commit that hangs must not keep the shutdown beyond its deadline.
	_ = u.env.Tasks.Await(ctx, "store the time of the shutdown", func(ctx context.Context) error {
		if err := u.store(ctx); err != nil {
			u.env.Notes.Log.Warn("the time of the shutdown was not stored, so DB.Downtime will count this outage from the last record: timers that add Downtime may give players extra time", "error", err)
		}
		return nil
	})
}
