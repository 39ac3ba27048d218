package offsite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/lineage"
	"github.com/liap-tui/savepoint/internal/pace"
)

// File describes the open database file before this process has written to it.
type File struct {
	ID      string
	History engine.History
	// Chosen is when the file was last restored, salvaged or repaired. Doing that after the
	// backup's last change is how an operator says that the file replaces the backup's history.
	Chosen time.Time
}

// startTimeout is how long a file that may start without the store waits for it.
const startTimeout = 3 * time.Second

// Join takes the lease and checks that the open file may continue the backup. The error matches
// engine.ErrLocked, backup.ErrOther or backup.ErrStale if it may not, and engine.ErrUnavailable if
// the store is down.
//
// The last holder's own file does not need the store, unless Options.Strict is set: Join then
// returns nil and keeps trying in the background. If it learns there that the file may not continue
// the backup, it closes [Site.Lost].
//
// After a handover, predecessor is closed when the previous server has stopped using the backup.
// The lease then passes over in the background, if the file may start without the store.
func (s *Site) Join(ctx context.Context, f File, predecessor <-chan struct{}) error {
	j := &joining{Site: s, file: f, predecessor: predecessor, result: make(chan error)}
	if s.lease != nil && !s.holding() {
		if id := s.readSeat(f.ID); id != "" {
			s.lease.mine.Seat, j.seated, s.lease.handedOver = id, true, predecessor != nil
		}
	}
	optional := !s.opt.Strict && !s.created && (j.seated || s.lease == nil)
	if optional && predecessor != nil {
		s.mu.Lock()
		s.passBy = time.Now().Add(passGrace)
		s.mu.Unlock()
	}
	gone := make(chan struct{})
	s.running.Go(func() { j.run(optional, gone) })
	defer close(gone)
	if optional && predecessor != nil {
		return nil
	}
	var timeout <-chan time.Time
	if optional {
		timeout = time.After(startTimeout)
	}
	var err error
	for err == nil {
		select {
		case err = <-j.result:
			if err == nil || !optional || j.contested.Load() || permanent(err) || refused(err) {
				return unavailable(err)
			}
		case <-timeout:
			if !j.contested.Load() {
				err = errors.New("the store has not responded yet")
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	s.log.Warn("starting without the backup: the database works, but until the backup is reachable, new changes would be lost if the disk failed",
		"backup", s.Location(), "error", err)
	return nil
}

// refused reports whether an error means that the backup belongs to another file.
func refused(err error) bool {
	return slices.ContainsFunc([]error{engine.ErrLocked, backup.ErrOther, backup.ErrStale}, func(why error) bool { return errors.Is(err, why) })
}

// unavailable explains the error of a start that needs the store, if it is due to an outage.
func unavailable(err error) error {
	if err == nil || permanent(err) || refused(err) || errors.Is(err, context.Canceled) {
		return err
	}
	return fmt.Errorf("%w: the backup is unreachable (check the URL and the store): %w", engine.ErrUnavailable, err)
}

// joining is the state of [Site.Join].
type joining struct {
	*Site
	file        File
	predecessor <-chan struct{} // nil without a handover
	seated      bool            // the file was the last holder, as far as this machine knows
	contested   atomic.Bool     // the store has shown another holder
	result      chan error      // of the first attempt
}

// run tries to join until it succeeds or is refused. The channel gone is closed when Join returns.
func (j *joining) run(repeat bool, gone <-chan struct{}) {
	if j.predecessor != nil {
		select {
		case <-j.predecessor:
		case <-j.background.Done():
			return
		}
	}
	for first := true; ; first = false {
		err := j.attempt(j.background)
		j.noteFailure(err)
		if refused(err) {
			j.lose(fmt.Errorf("%w: %w", engine.ErrLost, err))
		}
		if first {
			close(j.tried)
		}
		select {
		case j.result <- err:
		case <-gone:
			if err == nil && (!first || j.predecessor == nil) {
				j.log.Warn("connected to the backup", "backup", j.Location())
			}
		}
		if err == nil || refused(err) || !repeat || pace.Rest(j.background, time.Second) != nil {
			return
		}
	}
}

func (j *joining) attempt(ctx context.Context) error {
	if err := j.reachable(); err != nil {
		return err
	}
	compared := j.created || j.restored
	switch {
	case j.holding() || compared:
	case j.seated:
		// A restart takes the lease without waiting. It is compared first, so that a clone of a
		// running machine cannot take the lease from it with an older file.
		r, err := j.lease.read(ctx)
		if compared = err == nil && !r.Free && j.lease.restarted(&r); compared {
			err = j.check(ctx)
		} else if err == nil && r.version == "" {
			err = j.probe(ctx)
		}
		if err != nil {
			return err
		}
	default:
		if err := j.probe(ctx); err != nil {
			return err
		}
	}
	err := j.acquire(ctx, func() { j.contested.Store(true) })
	if err == nil && !compared {
		err = j.check(ctx)
	}
	if err == nil && j.archives {
		err = j.uploadArchive(ctx)
	}
	if err != nil {
		return err
	}
	if j.lease != nil && !j.seated {
		j.writeSeat(j.lease.mine.Seat, j.file.ID)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.joined = true
	return nil
}

// check returns an error if the file may not continue the backup.
func (j *joining) check(ctx context.Context) error {
	left, err := lineage.Compare(ctx, j.target, j.file.ID, j.file.History, j.lease != nil && j.lease.tookOver)
	if errors.Is(err, backup.ErrOther) {
		return otherError{}
	}
	if left == nil {
		return err
	}
	if !j.file.Chosen.After(left.Time) {
		return fmt.Errorf("%w, up to %v: to get those changes, move the file aside and restart the server, which then restores the backup; "+
			"to continue without those changes, copy the file with `savepoint backup` and replace the file with the copy, which the server accepts as a deliberate rollback", backup.ErrStale, left.Text)
	}
	j.log.Warn("this file replaces the history in the backup: the backup has changes that this file lacks, and future restores will omit those changes; until they are pruned, you can get them back with `savepoint restore -generation`, using the generation that is logged here as replaced",
		"file", j.path, "replaced", left.Text)
	return nil
}

// otherError is backup.ErrOther with the advice that suits a URL.
type otherError struct{}

func (otherError) Unwrap() error { return backup.ErrOther }
func (otherError) Error() string {
	return "the backup belongs to another database: move the file aside and the next start restores that database, or give this file a backup URL of its own"
}

// Tried returns a channel that is closed when Join's first attempt has ended.
func (s *Site) Tried() <-chan struct{} { return s.tried }
