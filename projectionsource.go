package savepoint

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/callback"
	"github.com/liap-tui/savepoint/internal/lease"
	"github.com/liap-tui/savepoint/internal/projection"
)

// projectionSource implements [projection.Source] for package project.
type projectionSource struct {
	db     *DB
	name   string
	reader *feedReader
	lease  *lease.Lease // nil without Options.Shared
	saved  []byte       // the position as Save last stored it under the current lease
}

// handoverWait is the timeout for releasing a projection's lease, and the longest that Close waits
// for the release.
const handoverWait = 2 * time.Second

func (db *DB) openProjection(name string) (projection.Source[AnyRecord], error) {
	if _, err := feedNoteName(name); err != nil {
		return nil, err
	}
	if err := db.writable(); err != nil {
		return nil, err
	}
	reader, err := db.newFeedReader()
	if err != nil {
		return nil, err
	}
	s := &projectionSource{db: db, name: name, reader: reader}
	if note := noteLease + name; db.opt.Shared {
		s.lease = lease.New(lease.Cell{
			Read: func(ctx context.Context) ([]byte, error) { return db.eng.Note(ctx, note) },
			Swap: func(ctx context.Context, old, value []byte) (bool, error) { return db.swapNote(ctx, note, old, value) },
		})
	}
	return s, nil
}

func (s *projectionSource) Lead(ctx context.Context, fn func(context.Context) error) error {
	ctx, cancel := s.db.tasks.Bind(ctx)
	defer cancel(nil)
	if s.lease == nil {
		return fn(ctx)
	}
	released := make(chan struct{})
	defer close(released)
	if err := s.db.delayClose(ctx, released); err != nil {
		return outward(err)
	}
	var renewing sync.WaitGroup
	// Renewal outlives ctx: a handler that is slow to stop must not overlap with its successor.
	held, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer func() {
		stop()
		renewing.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), handoverWait)
		defer cancel()
		s.lease.Release(ctx)
	}()
	err := s.lease.Acquire(ctx, func() {
		_, _ = s.db.FeedPos(ctx, s.name) // only refreshes Stats
		s.Report(func(st *projection.Status) { st.Standby, st.Error, st.BusySince = true, "", time.Time{} })
	})
	s.Report(func(st *projection.Status) { st.Standby = false })
	if err != nil {
		return outward(cmp.Or(context.Cause(ctx), err))
	}
	s.saved = nil
	renewing.Go(func() { s.lease.Keep(held, func() { cancel(lease.ErrLost) }) })
	return fn(ctx)
}

// delayClose makes Shutdown keep the engine open until the channel done is closed, but for no
// longer than handoverWait.
func (db *DB) delayClose(ctx context.Context, done <-chan struct{}) error {
	if err := db.kinds.registering.Acquire(ctx, db.callbacks, callback.Call); err != nil { // see awaitTasks
		return err
	}
	defer db.kinds.registering.Release()
	if db.closed.Load() {
		return ErrClosed
	}
	db.tasks.Go("release a lease", func(context.Context) {
		select {
		case <-done:
		case <-db.background.Done():
			select {
			case <-done:
			case <-time.After(handoverWait):
			}
		}
	})
	return nil
}

func (s *projectionSource) Leading() bool { return s.lease == nil || s.lease.Valid() }

func (s *projectionSource) Enroll(ctx context.Context) error {
	return outward(s.db.enrollProjection(ctx, s.name))
}

func (s *projectionSource) Save(ctx context.Context, pos uint64) error {
	if s.lease == nil {
		return s.db.SaveFeedPos(ctx, s.name, pos)
	}
	return s.db.saveFeedPos(ctx, s.name, pos, s.swapPosition)
}

// swapPosition saves a projection's position without ever overwriting the progress of a process
// that has taken over the lease. It uses compare-and-swap. The expected value is either the
// position that this process last saved, or one that it read before verifying that it still holds
// the lease.
func (s *projectionSource) swapPosition(ctx context.Context, note string, value []byte) (err error) {
	for old := s.saved; ; old = nil {
		if old == nil {
			if old, err = s.db.eng.Note(ctx, note); err != nil {
				return err
			}
			if err := s.lease.Verify(ctx); err != nil {
				return err
			}
		}
		swapped, err := s.db.swapNote(ctx, note, old, value)
		if err != nil {
			return err
		}
		if swapped {
			s.saved = value
			return nil
		}
	}
}

func (s *projectionSource) Next(ctx context.Context, after uint64, limit int, fn func(projection.Page[AnyRecord]) error) error {
	return s.reader.next(ctx, after, limit, func(page *recordPage, upTo uint64) error {
		// Purge records a loss before it removes the machine, so this must follow the read of page.
		items, err := s.db.purgedFrom(ctx, page.records, after, upTo)
		if err != nil {
			return err
		}
		for i := range page.records {
			items = append(items, s.db.feedItem(&page.records[i]))
		}
		slices.SortFunc(items, func(a, b projection.Item[AnyRecord]) int { return cmp.Compare(a.Record.Pos, b.Record.Pos) })
		return fn(projection.Page[AnyRecord]{Items: items, UpTo: upTo, More: page.full()})
	})
}

// feedItem decodes a record for a projection. Like Feed, it falls back to a document if it cannot
// decode the event into its Go type. Unlike Feed, it also reports the reason.
func (db *DB) feedItem(rec *engine.Record) projection.Item[AnyRecord] {
	var item projection.Item[AnyRecord]
	out, env, err := db.parseFeedRecord(rec)
	if err == nil {
		if k := db.kinds.find(out.Kind); k == nil {
			item.State = projection.Unregistered
			out, err = documentRecord(out.Kind, out.ID, rec.Seq, rec.Pos, &env)
		} else if out, err = (&upcaster{kind: k, id: out.ID}).record(rec.Seq, rec.Pos, &env); err != nil {
			out, _ = documentRecord(out.Kind, out.ID, rec.Seq, rec.Pos, &env) // the first error is more informative
		}
	}
	switch item.Record = out; {
	case errors.Is(rec.Err, engine.ErrTrimmed):
		item.State = projection.Compacted
	case err != nil:
		item.State, item.Err = projection.Unreadable, outward(err)
	}
	return item
}

func (s *projectionSource) Kinds() map[string]bool {
	kinds, _ := s.db.kinds.named(nil) // fails only for a name
	keepsEvents := make(map[string]bool, len(kinds))
	for _, k := range kinds {
		keepsEvents[k.name] = k.strategy.keepsEvents()
	}
	return keepsEvents
}

func (s *projectionSource) Registered(kind string) bool {
	return s.db.kinds.has(kind) || s.db.kinds.find(kind) != nil
}

func (s *projectionSource) Closed() bool { return s.db.closed.Load() }

func (s *projectionSource) Report(update func(*projection.Status)) {
	s.db.metrics.feeds.update(s.name, update)
}
