package project

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/pace"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/project/internal/fault"
)

const (
	firstPause  = 100 * time.Millisecond // after a failure; it doubles with each further one
	maxPause    = time.Minute
	yieldPause  = time.Second // for another process to take a released lease
	saveTimeout = 10 * time.Second

	// saveEvery is the least time between two saves of the position, unless Batch requires one.
	saveEvery = 100 * time.Millisecond
)

type (
	page = projection.Page[savepoint.AnyRecord]
	item = projection.Item[savepoint.AnyRecord]
)

// run is the state of one call of Run.
//
// Every attempt reads and decodes its records again. A retry therefore never sees what the handler
// did to an earlier batch, and never delivers what was purged or redacted in the meantime.
type run struct {
	Options
	db     *savepoint.DB
	name   string
	fn     func(context.Context, []savepoint.AnyRecord) error
	source projection.Source[savepoint.AnyRecord]

	saved uint64 // the position that Run last saved; the database may have saved a deferred one
	done  uint64 // the position of the last finished record; ahead of saved while a save is deferred or fails
	read  uint64 // where the next read starts: done, or later if no records lie in between

	unsaved    int       // the number of records between saved and done
	nextSave   time.Time // until when a save may be deferred; zero if it may not
	saveFailed bool      // the latest save has failed

	pauses  pace.Backoff // between retries
	offered uint64       // other processes have had their chance at the records up to here; see mayYield

	failure   failure
	compacted map[machine]removal // reported losses whose records are still ahead
	eventless map[string]bool     // kinds without events that have been reported
	absent    map[string]bool     // kinds for which Register did not come in time
	documents bool                // the wait for a first Register is over
	overtime  bool                // the context of Run is done; see finish
}

// errReread tells the run to abandon the current page of records and read them again, without a
// pause.
var errReread = errors.New("this batch is out of date: read the records again")

// retryable marks an error after which Run pauses and tries again, although it is not transient.
type retryable struct{ error }

// untilStopped runs the projection whenever this process holds its lease, until ctx is done or an
// error stops it. It records such an error in the log and in the projection's statistics.
func (r *run) untilStopped(ctx context.Context) error {
	defer r.source.Attend()()
	r.source.Report(func(s *projection.Status) { s.Stopped, s.Error, s.Eventless, s.BusySince = false, "", "", time.Time{} })
	err := r.retry(ctx, func() error {
		for {
			err := r.source.Lead(ctx, r.lead)
			if outdated.Is(err) { // Lead has released the lease, for a newer server to take.
				r.stalled(err)
				if err := pace.Rest(ctx, yieldPause); err != nil {
					return err
				}
				continue
			}
			if !errors.Is(err, projection.ErrLeaseLost) {
				return err
			}
			r.Logger.Warn("a projection has lost the lease that lets only one process run it; it pauses in this process until it acquires the lease again")
		}
	})
	if ctx.Err() != nil {
		r.source.Overtime(ctx, r.finish)
	}
	if ctx.Err() != nil || (errors.Is(err, savepoint.ErrClosed) && r.source.Closed()) {
		r.source.Report(func(s *projection.Status) { s.Error, s.BusySince = "", time.Time{} })
		return err
	}
	r.Logger.Error("a projection has stopped because of an error; its results are not updated until project.Run is called again", "error", err)
	r.stalled(err)
	r.source.Report(func(s *projection.Status) { s.Stopped = true })
	return err
}

// finish delivers the last records before a rollback. It stops at the first error, because the
// application is shutting down and may have closed what the handler needs.
func (r *run) finish(ctx context.Context) {
	r.overtime = true
	err := r.source.Lead(ctx, func(ctx context.Context) error {
		err := r.begin(ctx)
		for err == nil {
			err = r.step(ctx)
		}
		return err
	})
	if ctx.Err() == nil && !r.source.Closed() {
		r.Logger.Warn("a projection has failed on the last records before a rollback; the older release cannot pass it those of this version", "error", err)
	}
}

// lead delivers records for as long as this process holds the lease to run the projection.
func (r *run) lead(ctx context.Context) error {
	if err := r.retry(ctx, func() error { return r.begin(ctx) }); err != nil {
		return err
	}
	for {
		if err := r.retry(ctx, func() error { return r.step(ctx) }); err != nil {
			_ = r.save(ctx) // a last attempt, in case an earlier save was deferred or failed
			return err
		}
	}
}

// begin determines the position at which the projection starts. It saves that position before any
// record is delivered, so that the handler does not run if its progress cannot be saved.
func (r *run) begin(ctx context.Context) error {
	r.busy() // Resume may hang
	saved, err := r.db.FeedPos(ctx, r.name)
	if err == nil {
		err = r.source.Enroll(ctx)
	}
	if err == nil {
		err = r.awaitListed(ctx)
	}
	if err == nil {
		err = r.source.Announce(ctx, saved, func(why error) error { return r.reportTimeline(ctx, why) })
	}
	if err != nil {
		return err
	}
	r.source.Reads(r.Kinds)
	from := saved
	if r.Resume != nil {
		if from, err = r.resume(ctx); err != nil {
			return fmt.Errorf("Options.Resume: %w", err)
		}
	} else if r.saved <= saved && saved <= r.done {
		from = r.done // keep the progress that could not be saved before the lease expired
	}
	if err := r.source.Save(ctx, from); err != nil {
		return err
	}
	r.saved = from
	r.done = from
	r.read = from
	r.unsaved = 0
	r.nextSave = time.Time{}
	r.saveFailed = false
	r.failure = failure{}
	clear(r.compacted)
	return nil
}

func (r *run) resume(ctx context.Context) (pos uint64, err error) {
	defer values.Guard("Options.Resume", &err)
	text, err := r.Resume(ctx)
	if err != nil || text == "" {
		return 0, err
	}
	return r.db.ParsePosition(ctx, text)
}

// step handles one page of the feed, or waits for a write.
func (r *run) step(ctx context.Context) error {
	if r.done != r.saved && !r.mayDefer() {
		r.busy() // The save may hang.
		if err := r.save(ctx); err != nil {
			return err
		}
	}
	if err := r.reportEventless(ctx); err != nil {
		return err
	}
	// A deferred save ends the wait for a write. It must not interrupt the reading or the handler.
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	var saver *time.Timer
	err := r.source.Next(waiting, r.read, r.Batch, func(p page) error {
		err := r.handle(ctx, p)
		if err == nil && r.done != r.saved {
			saver = time.AfterFunc(time.Until(r.nextSave), stopWaiting)
		}
		return err
	})
	saveIsDue := saver != nil && !saver.Stop()
	if saveIsDue || errors.Is(err, errReread) {
		return nil
	}
	if err != nil && !r.saveFailed {
		_ = r.save(ctx) // A deferred save must not wait for the pause before a retry.
	}
	return err
}

// retry calls try until it succeeds or fails permanently, or until ctx is done.
func (r *run) retry(ctx context.Context, try func() error) error {
	for ctx.Err() == nil {
		err := try()
		if _, again := err.(retryable); err == nil || outdated.Is(err) || (ctx.Err() == nil && !again && !fault.Transient(err)) {
			return err
		}
		if ctx.Err() == nil {
			pause := r.pauses.Next()
			r.Logger.Warn("a projection has failed and will retry", "pause", pause, "error", err)
			r.stalled(err)
			_ = pace.Rest(ctx, pause)
		}
	}
	return context.Cause(ctx)
}

// advance marks the items as processed, and saves the position of the last one now or soon.
func (r *run) advance(ctx context.Context, items []item) error {
	r.forgetPassed(items)
	r.done = items[len(items)-1].Record.Pos
	r.read = r.done
	r.unsaved += len(items)
	deferred := r.mayDefer() && r.source.SaveLater(r.done)
	if !deferred {
		if err := r.save(ctx); err != nil {
			return err
		}
	}
	r.progressed()
	return nil
}

// mayDefer reports whether saving the position can wait.
func (r *run) mayDefer() bool { return r.unsaved < r.Batch && time.Now().Before(r.nextSave) }

// save stores the projection's position in the database. It does so even if ctx is canceled, so
// that no record is delivered again after a clean stop.
func (r *run) save(ctx context.Context) error {
	if r.done == r.saved {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveTimeout)
	defer cancel()
	err := r.source.Save(ctx, r.done)
	r.saveFailed = err != nil
	if err != nil {
		r.nextSave = time.Time{}
		return err
	}
	r.saved = r.done
	r.unsaved = 0
	r.nextSave = time.Now().Add(saveEvery)
	return nil
}

// mayDeliver returns an error if the handler and Options.Aside must no longer be called, because
// this process has lost the projection's lease or ctx is done.
func (r *run) mayDeliver(ctx context.Context) error {
	if !r.source.Leading() {
		return projection.ErrLeaseLost
	}
	return context.Cause(ctx)
}

// stalled records in the projection's statistics why it is not making progress.
func (r *run) stalled(why error) {
	text := why.Error()
	r.busy()
	r.source.Report(func(s *projection.Status) { s.Error = text })
}

// progressed resets the pause between retries, and clears the error in the projection's statistics.
func (r *run) progressed() {
	r.pauses.Reset()
	r.source.Report(func(s *projection.Status) { s.Error = "" })
}

// busy records the current time as the moment when the projection fell behind, unless it is behind
// already. DB.Stats measures the lag from that time.
func (r *run) busy() {
	r.source.Report(func(s *projection.Status) {
		if s.BusySince.IsZero() {
			s.BusySince = time.Now()
		}
	})
}
