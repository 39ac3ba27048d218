package swarm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/report"
)

// A run has up to three projections, which are named after their features:
//
//   - "project" has no Resume, so it may get up to a batch again after a kill, and relies on Aside
//     to hear of a restore or an import. Its book is in the model.
//   - "ledger" follows the exactly-once pattern for an outside store. Its book is in the model too,
//     where it outlives kills, restores and imports.
//   - "tally" follows the exactly-once pattern for a machine of the same database.
var projectionNames = []string{"project", "ledger", "tally"}

// projectionState is what the model knows about the projections besides their books.
type projectionState struct {
	held         atomic.Bool // their handlers block; see opLag
	skipped      atomic.Bool // Aside was told of a record, a loss or a new timeline
	purgedUnread []place     // the last records of the games that were purged while they were held
}

var errOutage = fmt.Errorf("%w: the handler has an outage", sp.ErrUnavailable)

// A projector runs one projection for as long as a database is open.
type projector struct {
	w      *world // only what is safe for other goroutines may be used
	db     *sp.DB
	setup  setup
	name   string
	keeper bookkeeper
	batch  int  // project.Options.Batch
	failed bool // it has had its outage
}

// projecting returns the names of the projections that this process runs. With Options.Shared a
// child process runs none, because its parent would have to wait ten seconds for their leases.
func (w *world) projecting() []string {
	return slices.DeleteFunc(slices.Clone(projectionNames), func(name string) bool {
		return !w.on(name) || (w.on("shared") && w.notes != nil)
	})
}

func (w *world) startProjections(running context.Context) {
	w.projections.held.Store(w.HeldAt > 0)
	for _, name := range w.projecting() {
		w.enroll(name)
		p := &projector{w: w, db: w.db, setup: w.setup, name: name, keeper: w.bookkeeper(name)}
		p.batch = pick(sourceFor(w.Seed, name, w.Tick), []int{0, 0, 3})
		w.log("projection %q starts with Batch %d", name, p.batch)
		w.observers.running.Go(func() { p.run(running) })
	}
}

// enroll makes a projection known to retention. Run does that too, but its goroutine may start after
// the first operations, and the model expects retention to wait for the projection from now on.
func (w *world) enroll(name string) {
	source, err := bridge.Of(w.db).OpenProjection(name)
	w.must("open a projection", err)
	w.must("enroll a projection", source.(interface{ Enroll(context.Context) error }).Enroll(ctx))
}

func (p *projector) run(running context.Context) {
	expected := []string{errOutage.Error(), "set a record aside", "lost records", "cannot see a kind"}
	// Aside uses running, which is canceled by the time that a rollback delivers the last records.
	expected = append(expected, "failed on the last records")
	if p.keeper.mayDiverge {
		expected = append(expected, "restored", "import") // These are in the text of a HistoryError.
	}
	o := &project.Options{
		Batch:  p.batch,
		Aside:  func(r sp.AnyRecord, err error) error { return p.aside(running, r, err) },
		Logger: slog.New(warningHandler{p.w, expected}),
	}
	if p.name != "project" {
		o.Resume = func(ctx context.Context) (string, error) {
			b, err := p.keeper.read(ctx)
			return b.Position, err
		}
	}
	if p.name == "tally" {
		for k := range p.setup.Strategies {
			o.Kinds = append(o.Kinds, p.setup.kindName(k))
		}
	}
	for {
		err := project.Run(running, p.db, p.name, p.handle, o)
		if other, ok := errors.AsType[*sp.HistoryError](err); ok && p.keeper.mayDiverge && o.Resume != nil {
			err = p.rewind(other)
		}
		if running.Err() != nil {
			return
		}
		if err != nil {
			p.w.notice("project.Run ends with "+class(err), "%v", err)
			return
		}
	}
}

// rewind removes the rows of another timeline.
func (p *projector) rewind(e *sp.HistoryError) error {
	return p.keeper.post(ctx, posting{Rewind: true, Common: e.Common, Position: p.db.PositionText(e.Common)})
}

// handle is the handler. It mangles its batch, and with the feature "outage" it sometimes fails.
// It draws for each record, because scheduling decides where a batch ends.
func (p *projector) handle(running context.Context, records []sp.AnyRecord) error {
	var rows []row
	fails, commits := false, true
	for i := range records {
		r := p.setup.rowOf(&records[i], delivered)
		rows = append(rows, r)
		rng := sourceFor(p.setup.Seed, p.name, r.Kind, r.ID, r.Seq, r.Time)
		// Run pauses for 100 ms after a failure, so there are few.
		if outage, late := rng.IntN(60) == 0, rng.IntN(2) == 0; outage && p.setup.on("outage") && !p.failed {
			p.failed, fails = true, true
			commits = late && p.name != "project" // An exact book may fail after its commit.
			p.w.use("outage")
		}
		records[i].Pos, records[i].Event = rng.Uint64N(2*r.Pos), nil
	}
	slices.Reverse(records)
	if commits {
		if err := p.enter(running, rows); err != nil || !fails {
			return err
		}
	}
	return errOutage
}

func (p *projector) aside(running context.Context, r sp.AnyRecord, why error) error {
	if other, ok := errors.AsType[*sp.HistoryError](why); ok && p.keeper.mayDiverge {
		p.w.projections.skipped.Store(true)
		return p.rewind(other)
	}
	f := setAside
	switch {
	case !p.w.excused(why):
		return why
	case r.Pos == 0: // The kind keeps no events.
		return nil
	case errors.Is(why, sp.ErrCompacted) && errors.Is(why, sp.ErrNotFound):
		f = purged
	case errors.Is(why, sp.ErrCompacted):
		f = compacted
	}
	p.w.projections.skipped.Store(true)
	return p.enter(running, []row{p.setup.rowOf(&r, f)})
}

// enter adds rows to the book, together with their position.
func (p *projector) enter(running context.Context, rows []row) error {
	last := rows[len(rows)-1].Pos
	if rows = slices.DeleteFunc(rows, func(r row) bool { return r.Kind < 0 }); len(rows) == 0 {
		return nil // They belong to the tally.
	}
	for p.w.projections.held.Load() {
		if !rest(running, time.Millisecond) {
			return running.Err()
		}
	}
	b, err := p.keeper.read(ctx)
	var done uint64
	if err == nil && b.Position != "" {
		done, err = p.db.ParsePosition(ctx, b.Position)
	}
	if err != nil {
		return err
	}
	if p.name == "project" && rows[0].Pos <= done {
		p.w.notice("project.Run repeats a record unannounced", "%+v after position %d", rows[0], done)
	}
	// The report of a compaction may name a record that is in the book, and cover later ones.
	rows = slices.DeleteFunc(rows, func(r row) bool { return r.Pos <= done && r.Fate != compacted })
	err = p.keeper.post(ctx, posting{Rows: rows, Position: p.db.PositionText(max(done, last))})
	if p.w.notes != nil {
		time.Sleep(200 * time.Microsecond) // so that some kills come before Run saves its position
	}
	return err
}

// allowRepeats lets the projection "project" receive its last batch again after a kill, and the
// records before it for which it had deferred the save.
func (w *world) allowRepeats() {
	b := w.Books["project"]
	if b.LastBatch == 0 {
		return
	}
	first := len(b.Rows) - b.LastBatch
	saved := b.Rows[first].Pos - 1
	if first > 0 {
		// The batch may have begun with compacted records that an earlier report covered. They have
		// no rows, and the next Run reports them again.
		saved = min(saved, b.Rows[first-1].Pos)
	}
	if stored, err := w.db.FeedPos(ctx, "project"); err == nil {
		const defaultBatch = 256
		oldest := b.Rows[max(0, len(b.Rows)-defaultBatch)].Pos
		saved = min(saved, max(stored, oldest-1))
	}
	w.post("project", posting{Position: w.db.PositionText(saved)})
}

// changeTimeline must be called after a restore or an import, before the database is opened.
func (w *world) changeTimeline() {
	w.Replaced, w.HeldAt, w.projections.purgedUnread = w.Tick, 0, nil
}

// opLag blocks the handlers of the projections, or lets them continue. While they are blocked,
// retention has to wait for them, and Compact and Purge remove records that they have not read.
func (w *world) opLag(name) {
	if w.HeldAt > 0 {
		w.endLag()
		return
	}
	w.flush()
	w.awaitProjections()
	w.log("the projections are held")
	w.HeldAt = w.Tick
	w.projections.held.Store(true)
}

func (w *world) endLag() {
	if w.HeldAt == 0 {
		return
	}
	w.log("the projections continue")
	w.HeldAt = 0
	w.tell(note{LagEnds: true})
	w.projections.held.Store(false)
	clear(w.retention.finished)
	w.awaitBackground()
	w.use("lag")
}

// lagging reports whether there are projections that cannot catch up.
func (w *world) lagging() bool {
	return w.on("project") && (w.HeldAt > 0 || w.observers.stop == nil || len(w.projecting()) == 0)
}

// lastRead returns the latest seq of a game that every projection may have read.
func (w *world) lastRead(m *machine) uint64 {
	seq := m.seq()
	for w.HeldAt > 0 && seq > m.First && m.record(seq).Tick > w.HeldAt {
		seq--
	}
	return seq
}

// expectPurgeReport must be called after a game has been purged.
func (w *world) expectPurgeReport(n name, m *machine) {
	unread := w.lastRead(m) < m.seq() && !m.last().Unlogged && m.Leftover == 0
	if unread && w.notes == nil {
		w.projections.purgedUnread = append(w.projections.purgedUnread, m.place(n, m.seq()))
	}
}

// awaitProjections waits until the projections account for every record, and have saved their
// positions. All writes must be durable.
func (w *world) awaitProjections() {
	if w.lagging() {
		return
	}
	for _, name := range w.projecting() {
		w.eventually(fmt.Sprintf("projection %q is wrong", name), func() error {
			b, err := w.bookkeeper(name).read(ctx)
			w.must("read a book", err)
			if err := w.audit(b, name != "project"); err != nil {
				return fmt.Errorf("%w: %+v", err, w.db.Stats().Feeds[name])
			}
			// A reported loss excuses all records up to a base, but Unarchive may have brought them back.
			excused := w.mayPassArchived() || slices.ContainsFunc(b.Rows, func(r row) bool { return r.Fate == compacted })
			if stats := w.db.Stats().Feeds[name]; excused && stats.Lag > 0 {
				return fmt.Errorf("it is still reading: %+v", stats)
			}
			if b.Position == "" {
				return nil
			}
			done, err := w.db.ParsePosition(ctx, b.Position)
			done = max(done, w.lastStoredRow(b))
			if stats := w.db.Stats().Feeds[name]; err == nil && (stats.Pos < done || stats.Stopped) {
				err = fmt.Errorf("it has not saved position %d: %+v", done, stats)
			}
			if err == nil && len(b.Rows) > 0 {
				w.use(name)
			}
			return err
		})
	}
}

// lastStoredRow returns the highest position among the rows whose records are still in the feed.
// After allowRepeats it is beyond the book's Position, until the projection has read them again.
func (w *world) lastStoredRow(b book) (pos uint64) {
	for _, r := range b.Rows {
		m := w.Model[r.game()]
		if m.hasRecordOf(r) && r.Seq > m.MaxBase && m.record(r.Seq).Tick > w.Replaced {
			pos = max(pos, r.Pos)
		}
	}
	return pos
}

// warnPassed is part of the report that a projection may have missed records that Unarchive restores.
const warnPassed = "has passed these archived records"

// mayPassArchived reports whether Unarchive may find a projection among the records that it restores,
// and then has to report a possible loss. An external engine marks only the last of them in its feed.
func (w *world) mayPassArchived() bool { return w.env.engine != nil && w.archives() }

// mayMeetWithdrawn reports whether a projection may have read a record of a release that is newer
// than the running one. The model forgets the records of a purged game.
func (w *world) mayMeetWithdrawn() bool {
	newer := func(r record) bool { return r.Version > w.Version || (r.ByUpdate && !w.Updated) }
	hasNewer := func(n name) bool { return slices.ContainsFunc(w.Model[n].Records, newer) }
	return w.RolledBackAt > 0 && (len(w.Purged) > 0 || slices.ContainsFunc(w.Model.names(), hasNewer))
}

// provoked reports whether the projections of the run explain a reason of DB.Health.
func (w *world) provoked(r report.HealthReason) bool {
	switch r.What {
	case "projection_skipped":
		return w.projections.skipped.Load() || w.mayPassArchived()
	case "projection_stuck":
		// Before it skips a record of a release that was rolled back, a projection pauses once. A server
		// of that release may still be there to deliver the record.
		yields := w.on("shared") && w.mayMeetWithdrawn() && strings.Contains(r.Text, outdated.Err.Error())
		return yields || strings.Contains(r.Text, errOutage.Error())
	case "projection_lag": // on a very slow host
		return w.HeldAt > 0
	}
	return false
}
