// Package project keeps what a program builds from all its machines up to date, such as a table of the best players or the messages of a chat bot:
// Run gives a function each record of the database, and goes on after a crash where it was.
//
//	err := project.Run(ctx, db, "best-players", func(ctx context.Context, records []savepoint.AnyRecord) error { ... }, nil)
package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/pace"
)

// Options say how records are given to the function of Run. 0 means the default.
type Options struct {
	// Batch is how many records fn gets at most in one call. Default 256, at most 100,000.
	Batch int
	// Tries is how often fn is called with a record that fails, before Aside gets it. Default 10, which takes about a minute.
	Tries int
	// Aside gets a record that has failed, and the error: to store it somewhere, or to tell somebody. When it returns nil, Run goes on after the record; its error ends Run. It also
	// gets what cannot be given to fn: a damaged record, and the first one of those that a compaction has removed before they were read. Default nil: Run
	// ends with the error, and no record is skipped.
	Aside func(savepoint.AnyRecord, error) error
	// Logger receives a warning for each call of fn that has failed. Default: slog.Default().
	Logger *slog.Logger
}

const (
	firstPause = 100 * time.Millisecond // after a call that has failed; each next one is twice as long
	maxPause   = time.Minute
	maxBatch   = 100_000
	lastSave   = 10 * time.Second // for storing a position
)

// Run calls fn with the records of all machines, in the order in which they were stored, and then with each new one. It returns only when it cannot go on: with the
// cause of ctx when that ends, with the error of a record that has failed again and again, or with one of [savepoint.DB.Feed]. So start it in a goroutine, and look at what it returns.
//
// After each batch the position is stored in the database, under name. Another name begins with the oldest record: so a projection is built anew. After a crash the last batch
// may come again: store the position of its newest record with its results, in one transaction, and skip records up to it. Who wants to tell of new records only skips those of an old Time.
// Positions hold in one database, and its backups. After an export and an import they are others, and Run begins with the oldest record: delete the results first.
//
// When fn returns an error or panics, the records come again after a pause, now one by one. The pauses grow from a tenth of a second to a minute. An error that matches
// [savepoint.ErrUnavailable] says that no record is to blame, as when another database is away: Run then tries for as long as that takes. fn may call the database. It must not keep the slice.
//
// [savepoint.DB.Stats] has under Feeds how far each name is behind. The error matches [savepoint.ErrBusy] if this program runs the name already.
func Run(ctx context.Context, db *savepoint.DB, name string, fn func(context.Context, []savepoint.AnyRecord) error, o *Options) error {
	r := run{db: db, name: name, fn: fn}
	if o != nil {
		r.Options = *o
	}
	if r.Batch < 0 || r.Batch > maxBatch || r.Tries < 0 {
		return r.wrap(fmt.Errorf("Options.Batch is %d and Tries %d: neither may be below zero, and a batch has %d records at most", r.Batch, r.Tries, maxBatch))
	}
	r.Batch, r.Tries = cmp.Or(r.Batch, 256), cmp.Or(r.Tries, 10)
	if r.Logger == nil {
		r.Logger = slog.Default()
	}
	key := running{db, name}
	if _, busy := runs.LoadOrStore(key, true); busy {
		return r.wrap(fmt.Errorf("%w: it is run already", savepoint.ErrBusy))
	}
	defer runs.Delete(key)
	err := r.patiently(ctx, 1, func() (err error) {
		if r.at, err = db.FeedPos(ctx, name); err == nil {
			err = db.SaveFeedPos(ctx, name, r.at) // before the first record: where that fails, fn would run in vain
		}
		return err
	})
	for err == nil {
		err = r.patiently(ctx, 1, func() error { return r.follow(ctx) })
	}
	return r.wrap(err)
}

type running struct {
	db   *savepoint.DB
	name string
}

var runs sync.Map // whose keys are the running

type run struct {
	Options
	db   *savepoint.DB
	name string
	fn   func(context.Context, []savepoint.AnyRecord) error
	at   uint64 // the position up to which everything is done
}

func (r *run) wrap(err error) error { return fmt.Errorf("project %.60q: %w", r.name, err) }

// patiently calls fn until it succeeds, or has failed so many times. While something is away, that does not count.
func (r *run) patiently(ctx context.Context, times int, fn func() error) error {
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		err := fn()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !errors.Is(err, savepoint.ErrUnavailable) {
			if times--; times <= 0 {
				return err
			}
		}
		r.Logger.Warn("a projection has failed, and is tried again", "name", r.name, "pause", pause, "error", err)
		if err := pace.Rest(ctx, pause); err != nil {
			return err
		}
	}
}

// item is what the feed returns.
type item struct {
	record savepoint.AnyRecord
	err    error
}

// follow reads the feed from r.at on until it ends. It reads on while fn works: a batch has what has come meanwhile.
func (r *run) follow(ctx context.Context) error {
	reading, stop := context.WithCancel(ctx)
	items := make(chan item, r.Batch)
	go func() {
		defer close(items)
		for record, err := range r.db.Feed(reading, r.at) {
			select {
			case items <- item{record, err}:
			case <-reading.Done():
				return
			}
		}
	}()
	defer func() {
		stop()
		for range items { // until the feed has ended: the database may be closed then
		}
	}()
	batch := make([]savepoint.AnyRecord, 0, r.Batch)
	for next := range items {
		batch = batch[:0]
		for more := true; more && next.err == nil; {
			batch, more = append(batch, next.record), false
			if len(batch) < r.Batch {
				select {
				case next, more = <-items:
				default:
				}
			}
		}
		if err := r.give(ctx, batch); err != nil {
			return err
		}
		if next.err == nil {
			continue
		}
		if next.record.Pos == 0 {
			return next.err
		}
		if err := r.setAside(ctx, next.record, next.err); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// give calls fn with records until they have passed.
func (r *run) give(ctx context.Context, records []savepoint.AnyRecord) error {
	if len(records) == 0 {
		return nil
	}
	tries := r.Tries
	if len(records) > 1 {
		tries = 1 // then they come one by one
	}
	err := r.patiently(ctx, tries, func() error { return r.call(ctx, records) })
	switch {
	case err == nil:
		return r.save(ctx, &records[len(records)-1])
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case len(records) == 1:
		return r.setAside(ctx, records[0], err)
	}
	r.Logger.Warn("a projection has failed with a batch, and gets its records one by one", "name", r.name, "records", len(records), "error", err)
	for i := range records {
		if err := r.give(ctx, records[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) call(ctx context.Context, records []savepoint.AnyRecord) (err error) {
	defer guard("the function of project.Run", &err)
	return r.fn(ctx, records)
}

func guard(in string, err *error) {
	if v := recover(); v != nil {
		*err = &savepoint.PanicError{In: in, Value: v, Stack: debug.Stack()}
	}
}

// setAside gives a record that cannot be used to the program.
func (r *run) setAside(ctx context.Context, record savepoint.AnyRecord, why error) error {
	if r.Aside == nil {
		return fmt.Errorf("record %d of %s %q, at position %d: %w", record.Seq, record.Kind, record.ID, record.Pos, why)
	}
	if err := r.aside(record, why); err != nil {
		return err
	}
	return r.save(ctx, &record)
}

func (r *run) aside(record savepoint.AnyRecord, why error) (err error) {
	defer guard("Options.Aside", &err)
	return r.Aside(record, why)
}

// save stores that everything up to a record is done, also when ctx has just ended: otherwise the next Run would begin with records that fn has had.
func (r *run) save(ctx context.Context, last *savepoint.AnyRecord) error {
	r.at = last.Pos
	return r.patiently(ctx, 1, func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastSave)
		defer cancel()
		return r.db.SaveFeedPos(ctx, r.name, r.at)
	})
}
