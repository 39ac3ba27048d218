package offsite

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// File describes the open database file before this process has written to it.
type File struct {
	ID      string
	History engine.History
	// Chosen is the time up to which an operator has given up the backup's changes, by making this
	// file with a restore, a copy, a salvage or a repair. Join accepts a file that lacks changes
	// only if the backup has none from that time on.
	Chosen time.Time
	// Misdirected means that a conflict with the backup is due to the URL and not to the file,
	// because the file has just been served or has a backup elsewhere.
	Misdirected bool
}

// compare returns the latest point in time of the backup if the backup has changes that f lacks,
// and otherwise nil; see [continuous.Catalog.Compare]. The error matches backup.ErrOther if the
// backup belongs to another database.
func (f *File) compare(ctx context.Context, target backup.Target, otherWriter bool) (*backup.Moment, error) {
	catalog, err := continuous.ReadCatalog(ctx, continuous.NewClient(target))
	if err != nil {
		return nil, err
	}
	if !catalog.BelongsTo(f.ID) {
		return nil, backup.ErrOther
	}
	latest, err := catalog.Compare(ctx, f.ID, f.History, otherWriter)
	return (*backup.Moment)(latest), err
}

// startTimeout is how long startup waits for the object store's first answer when it can also
// proceed without the object store.
const startTimeout = 3 * time.Second

// Join takes the lease and checks that the open file may continue the backup. If the file may not,
// the error matches engine.ErrLocked, backup.ErrOther or backup.ErrStale. If the object store is
// down, the error matches engine.ErrUnavailable.
//
// As an exception, a file that was the last to hold the lease may start while the object store is
// down, unless Options.Strict is set. Join then returns nil and keeps trying in the background. If
// a later attempt shows that the file may not continue the backup, [Site.Lost] is closed.
//
// predecessor is nil except after a handover. It is closed when the previous server has stopped
// using the backup. Join normally waits until then. For a file to which the exception above
// applies, Join returns immediately instead, and takes over the lease in the background.
func (s *Site) Join(ctx context.Context, f File, predecessor <-chan struct{}) error {
	if !s.admitted && !s.holding() {
		if id := s.loadLeaseFile(f.ID); id != "" {
			s.gate.mine.LeaseFileID = id
			s.heldLast = true
			s.gate.handedOver = predecessor != nil
		}
	}
	leased := s.lease != nil
	mustAskForLease := leased && !s.heldLast
	optional := !s.opt.Strict && !s.created && !mustAskForLease
	j := &joining{
		admission: s.newAdmission(leased && s.heldLast, optional),
		file:      f,
		optional:  optional,
		result:    make(chan error),
		outage:    make(chan error),
		gone:      make(chan struct{}),
	}
	j.verify = j.verifyFile
	j.failed = j.noteOutage
	defer close(j.gone)
	if predecessor != nil {
		mayServe := j.reportSilence()
		if mayServe {
			s.mu.Lock()
			s.takeoverBy = time.Now().Add(takeoverGrace)
			s.mu.Unlock()
			s.running.Go(func() { j.join(predecessor) })
			return nil
		}
	}
	s.running.Go(func() { j.join(predecessor) })
	var err error
	timeout := time.After(startTimeout)
	for err == nil {
		select {
		case final := <-j.result:
			return unavailable(final)
		case err = <-j.outage:
		case <-timeout:
			mayServe := j.reportSilence()
			if mayServe {
				err = errors.New("the object store has not responded yet")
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
	return errors.Is(err, engine.ErrLocked) || errors.Is(err, backup.ErrOther) || errors.Is(err, backup.ErrStale)
}

// unavailable wraps a startup error in engine.ErrUnavailable, with advice, if the error is due to
// an outage of the object store. It returns other errors unchanged.
func unavailable(err error) error {
	if err == nil {
		return nil
	}
	storeAnswered := permanent(err) || refused(err) || errors.Is(err, errUnlisted)
	if storeAnswered || errors.Is(err, context.Canceled) {
		return err
	}
	return fmt.Errorf("%w: the backup is unreachable (check the URL and the object store): %w", engine.ErrUnavailable, err)
}

// joining holds the state of one call of [Site.Join], and of its retries in the background.
type joining struct {
	*admission
	file     File
	optional bool          // the server may accept moves while the object store is unreachable
	result   chan error    // receives the final result, if Join is still waiting
	outage   chan error    // receives the failure after which the server starts without the backup
	gone     chan struct{} // closed when Join returns
	troubled bool          // a step has failed
}

// join waits for the predecessor, if there is one, and then joins.
func (j *joining) join(predecessor <-chan struct{}) {
	if predecessor != nil {
		select {
		case <-predecessor:
		case <-j.background.Done():
			return
		}
	}
	var err error
	if !j.admitted {
		if err = j.run(j.background); err == nil {
			j.admit()
		}
	}
	if err == nil {
		err = j.finish(j.background)
	}
	j.noteFailure(err)
	if refused(err) {
		j.lose(fmt.Errorf("%w: %w", engine.ErrLost, err))
	}
	j.endFirstAttempt()
	select {
	case j.result <- err:
	case <-j.gone:
		smoothHandover := predecessor != nil && !j.troubled
		if err == nil && !smoothHandover {
			j.log.Warn("connected to the backup", "backup", j.Location())
		}
	}
}

// noteOutage records a failure that does not keep the server from accepting moves.
func (j *joining) noteOutage(err error) {
	j.noteFailure(err)
	j.endFirstAttempt()
	j.troubled = true
	select {
	case j.outage <- err:
	case <-j.gone:
	}
}

func (j *joining) endFirstAttempt() {
	if !j.troubled {
		close(j.tried)
	}
}

// finish does what remains once the file has been admitted.
func (j *joining) finish(ctx context.Context) error {
	if j.lease != nil && !j.heldLast {
		j.writeLeaseFile(j.lease.mine.LeaseFileID, j.file.ID)
	}
	uploadsLater := j.archive != nil && j.archive.settled != nil
	for j.archive != nil && !uploadsLater {
		err := j.archive.upload(ctx)
		if err == nil {
			break
		}
		preventsStart := !j.optional || permanent(err)
		if !j.serving() && preventsStart {
			return err
		}
		j.noteOutage(err)
		if pace.Rest(ctx, time.Second) != nil {
			return err
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.joined = true
	if uploadsLater {
		j.running.Go(func() { j.archive.uploadLater(ctx) })
	}
	return nil
}

// serving reports whether Join has returned.
func (j *joining) serving() bool {
	select {
	case <-j.gone:
		return true
	default:
		return false
	}
}

// verifyFile returns an error if the file may not continue the backup.
func (j *joining) verifyFile(ctx context.Context, l *listing) error {
	left, err := j.file.compare(ctx, l, j.otherWriter())
	if errors.Is(err, backup.ErrOther) {
		return otherError{j.file.Misdirected}
	}
	if err != nil {
		return err
	}
	if left != nil && !j.file.Chosen.After(left.Time) {
		if j.file.Misdirected {
			return errOtherCopy
		}
		return fmt.Errorf("%w (up to %v): to continue from the backup, without any changes that only this file has, move the file aside and restart the server; "+
			"to discard the backup's changes instead, run `savepoint backup %s COPY` and replace the file with the copy", backup.ErrStale, left.String(), filepath.Base(j.path))
	}
	// The file from which the end of the log was stored has those changes, listed or not.
	wroteEndOfLog := j.heldLast && j.file.History.Last >= l.end.Pos
	if !wroteEndOfLog {
		err = l.checkComplete()
	}
	if left == nil || err != nil {
		return err
	}
	j.log.Warn("this file replaces the timeline in the backup, so restores will omit the later changes; to get them back, run `savepoint restore -generation` with the generation that is logged as `replaced`",
		"file", j.path, "replaced", left.String())
	return nil
}

// otherError matches backup.ErrOther, and has a message with advice for a backup that is configured
// by URL.
type otherError struct{ misdirected bool }

func (otherError) Unwrap() error { return backup.ErrOther }
func (e otherError) Error() string {
	if e.misdirected {
		return "the backup belongs to another database: correct the backup's location, and keep the file"
	}
	return "the backup belongs to another database: give this file a backup URL of its own; " +
		"to serve that database instead, without the machines of this file, move the file aside and restart the server"
}

// Tried returns a channel that is closed when Join's first attempt has ended.
func (s *Site) Tried() <-chan struct{} { return s.tried }
