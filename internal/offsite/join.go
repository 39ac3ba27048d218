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
	// Chosen is when the file was last restored, salvaged or repaired. If that was after the
	// backup's last change, the operator is taken to have chosen this file deliberately. Join then
	// accepts the file even though it lacks changes that the backup has.
	Chosen time.Time
}

// startTimeout is how long startup waits for the store when it can also proceed without the store.
const startTimeout = 3 * time.Second

// Join takes the lease and checks that the open file may continue the backup. If the file may not,
// the error matches engine.ErrLocked, backup.ErrOther or backup.ErrStale. If the store is down, the
// error matches engine.ErrUnavailable.
//
// As an exception, a file that was the last to hold the lease may start while the store is down,
// unless Options.Strict is set. Join then returns nil and keeps trying in the background. If a
// later attempt shows that the file may not continue the backup, [Site.Lost] is closed.
//
// predecessor is nil except after a handover. It is closed when the previous server has stopped
// using the backup. Join normally waits until then. For a file to which the exception above
// applies, Join returns immediately instead, and takes over the lease in the background.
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

// refused reports whether err means that this file may not use the backup: another server holds the
// lease, the backup belongs to another database, or the file is older than the backup.
func refused(err error) bool {
	return slices.ContainsFunc([]error{engine.ErrLocked, backup.ErrOther, backup.ErrStale}, func(why error) bool { return errors.Is(err, why) })
}

// unavailable wraps a startup error in engine.ErrUnavailable, with advice, if the error is due to
// an outage of the store. It returns other errors unchanged.
func unavailable(err error) error {
	if err == nil || permanent(err) || refused(err) || errors.Is(err, context.Canceled) {
		return err
	}
	return fmt.Errorf("%w: the backup is unreachable (check the URL and the store): %w", engine.ErrUnavailable, err)
}

// joining holds the state of one call of [Site.Join], and of its retries in the background.
type joining struct {
	*Site
	file        File
	predecessor <-chan struct{} // nil without a handover
	seated      bool            // the file was the last holder, as far as this host knows
	contested   atomic.Bool     // the store has shown another holder
	result      chan error      // receives the result of each attempt until Join returns
}

// run waits for the predecessor, if there is one, and then tries to join. If repeat is true, it
// retries every second until it succeeds or is refused. It sends each result to j.result until gone
// is closed, which happens when Join returns.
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
		// After a restart, the lease is taken without waiting. So compare the file with the backup
		// first. Otherwise a clone of a running host, with an older file, could take the lease from
		// that host.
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
		return fmt.Errorf("%w (the backup's latest restore point is %v): to get the missing changes, move the file aside and restart the server, which then restores the backup; "+
			"to continue without them, copy the file with `savepoint backup` and replace the file with the copy; the server treats such a copy as a deliberate rollback", backup.ErrStale, left.Text)
	}
	j.log.Warn("this file replaces the history in the backup: the backup has changes that this file lacks, and future restores will omit those changes; to get them back before they are pruned, run `savepoint restore -generation` with the generation in this log entry's `replaced` attribute",
		"file", j.path, "replaced", left.Text)
	return nil
}

// otherError matches backup.ErrOther, and has a message with advice for a backup that is configured
// by URL.
type otherError struct{}

func (otherError) Unwrap() error { return backup.ErrOther }
func (otherError) Error() string {
	return "the backup belongs to another database: move the file aside and the next start restores that database, or give this file a backup URL of its own"
}

// Tried returns a channel that is closed when Join's first attempt has ended.
func (s *Site) Tried() <-chan struct{} { return s.tried }
