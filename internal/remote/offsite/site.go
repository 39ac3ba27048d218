package offsite

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/report"
)

// Site manages one process's access to the backup location that Options.Backup.URL names, including
// the lease.
type Site struct {
	path   string
	opt    backup.Options
	wait   time.Duration // how long to wait for a running server to release the lease
	log    *slog.Logger
	target backup.Target
	lease  *lease   // nil if it is turned off
	gate   *lease   // the lease even if it is turned off
	stored furthest // of the objects that this process has stored

	heldLast bool // a valid lease file shows that this database file was the last to hold the lease
	admitted bool // see admit
	created  bool // there was neither a file nor a backup

	archive *siteArchive // nil unless the archive is at this location

	background  context.Context // ends with Leave
	cancel      context.CancelFunc
	running     sync.WaitGroup
	lost, tried chan struct{}

	mu         sync.Mutex
	takeoverBy time.Time // see takingOver
	joined     bool      // the file may write to the backup, as long as the lease is held
	failure    error     // why the last attempt to join, or to confirm the lease, failed
	ended      error     // why the file will never write to the backup again; it matches engine.ErrLost
}

// unusedLease is the period in the record of a server whose lease is off. A record must have one.
const unusedLease = 30 * time.Second

// New returns the Site of the database file at an absolute path. It sends no request.
func New(path string, o backup.Options, wait time.Duration, log *slog.Logger) (*Site, error) {
	t, err := backup.At(o.URL)
	if dir, ok := atomicfile.PathOfURL(o.URL); ok && err != nil && !permanent(err) {
		t, err = backup.Dir(dir), nil // A missing disk is an outage; see checkMounted.
	}
	if err != nil {
		return nil, err
	}
	s := &Site{
		path:   path,
		opt:    o.WithDefaults(path),
		wait:   wait,
		log:    log,
		target: t,
		lost:   make(chan struct{}),
		tried:  make(chan struct{}),
	}
	s.gate = newLease(t, s.opt.Lease)
	s.gate.mine.LeaseFileID = rand.Text()
	if s.opt.Lease > 0 {
		s.lease = s.gate
	} else {
		s.gate.mine.Free = true
		s.gate.mine.Lasts = unusedLease
	}
	s.background, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Location returns a backup URL without its query parameters and trailing slashes. Together with
// the endpoint, it identifies a location; see [address].
func Location(url string) string {
	location, _, _ := strings.Cut(url, "?")
	return strings.TrimRight(location, "/")
}

// Location returns the location of the backup.
func (s *Site) Location() string { return Location(s.opt.URL) }

// checkMounted returns an error if the location is a directory that does not exist, such as an
// unmounted disk. Without this check, listing the directory would suggest an empty backup.
func (s *Site) checkMounted() error {
	if _, ok := atomicfile.PathOfURL(s.opt.URL); !ok {
		return nil
	}
	_, err := backup.At(s.opt.URL)
	return err
}

// holding reports whether the lease has been acquired.
func (s *Site) holding() bool {
	if s.lease == nil {
		return false
	}
	term, _ := s.lease.state()
	return term > 0
}

// admit records that the file has been through the steps of package startup, and begins to keep the
// lease.
func (s *Site) admit() {
	s.admitted = true
	if s.lease != nil {
		s.running.Go(s.keepLease)
	}
}

// keepLease periodically checks that this process still holds the lease, and answers any challenge
// from a server that wants to take it. It runs until the lease is lost or Leave is called.
func (s *Site) keepLease() {
	every := s.opt.Lease / 3
	_, age := s.lease.state() // The write that took the lease may have been slow.
	wait := every - age
	warned := false
	for pace.Rest(s.background, wait) == nil {
		began := time.Now()
		ctx, cancel := context.WithTimeout(s.background, max(every, firstLimit))
		err := s.lease.confirm(ctx)
		cancel()
		if errors.Is(err, engine.ErrLost) {
			s.lose(err)
			return
		}
		s.noteFailure(err)
		wait = every - time.Since(began)
		switch {
		case err != nil:
			wait = min(every/10, time.Second)
			if _, age := s.lease.state(); !warned && age > s.certainFor() {
				s.log.Warn("the backup's lease cannot be confirmed, so another server may have taken over; until it is confirmed, changes are not backed up, and BACKUP_STRICT rejects writes", "backup", s.Location(), "error", err)
				warned = true
			}
		case warned:
			s.log.Warn("the backup's lease is confirmed again; the backup resumes", "backup", s.Location())
			warned = false
		}
	}
}

func (s *Site) noteFailure(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failure = err
}

// lose records that another server has taken over the backup. It removes the lease file, stops all
// writes to the location and closes [Site.Lost].
func (s *Site) lose(why error) {
	s.removeLeaseFile()
	first := s.stopWrites(why)
	if first {
		close(s.lost)
	}
}

// stopWrites stops all writes to the location, and reports whether this is the first call.
func (s *Site) stopWrites(why error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended != nil {
		return false
	}
	s.ended = why
	return true
}

// certainFor returns how long after the last confirmation of the lease a write to the location may
// start. It is three quarters of the lease's duration, which leaves a quarter for the write to
// finish.
func (s *Site) certainFor() time.Duration { return s.opt.Lease / 4 * 3 }

// Held returns nil if this process may write to the location. The error matches
// engine.ErrUnavailable if that is currently uncertain, for example during an outage. It matches
// engine.ErrLost if this process may never write there again.
func (s *Site) Held() error { return s.heldWithin(s.certainFor()) }

func (s *Site) heldWithin(limit time.Duration) error {
	var age time.Duration
	if s.lease != nil {
		_, age = s.lease.state()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var what string
	switch {
	case s.ended != nil:
		return s.ended
	case !s.joined:
		what = "the backup has been unreachable since startup"
	case s.lease != nil && age > limit:
		what = fmt.Sprintf("the backup's lease was last confirmed %v ago", age.Round(time.Second))
	default:
		return nil
	}
	if s.failure != nil {
		what += ": " + s.failure.Error()
	}
	return fmt.Errorf("%w: %s", engine.ErrUnavailable, what)
}

// takeoverGrace is how long the takeover of the lease may take after a handover. A longer delay
// counts as an outage of the backup.
const takeoverGrace = 10 * time.Second

// takingOver reports whether this process is still taking over the lease after a handover. That is
// the case until the first attempt to join has ended, but for at most takeoverGrace.
func (s *Site) takingOver() bool {
	select {
	case <-s.tried:
		return false
	default:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended == nil && time.Now().Before(s.takeoverBy)
}

// awaitHeld is like Held, but first waits while the lease is being taken over after a handover.
// Otherwise a Purge would fail during that time.
func (s *Site) awaitHeld(ctx context.Context) error {
	for s.takingOver() && pace.Rest(ctx, pollEvery) == nil {
	}
	return s.Held()
}

// Exclusive reports whether this process holds the lease, which shows that no other copy of the
// database is in use. It returns false if no lease is used.
func (s *Site) Exclusive() bool { return s.lease != nil && s.Held() == nil }

// Lost returns a channel that is closed when another server has taken over the backup.
func (s *Site) Lost() <-chan struct{} { return s.lost }

// CommitStrictly calls commit, which stores writes in the file, only if this process holds the
// lease. It checks the lease again afterwards, so that it never reports success when another server
// may have taken over.
func (s *Site) CommitStrictly(ctx context.Context, commit func() error) error {
	if err := s.Held(); err != nil {
		return fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
	}
	if err := commit(); err != nil {
		return err
	}
	for { // This waits only if the process was frozen, or the commit took seconds.
		err := s.heldWithin(s.opt.Lease / 16 * 15)
		if !errors.Is(err, engine.ErrUnavailable) || pace.Rest(ctx, pollEvery) != nil {
			return err
		}
	}
}

// pollEvery is the polling interval of the loops that wait for a change in this process's own
// state. Those loops send no requests to the object store.
const pollEvery = 10 * time.Millisecond

// Count adds the state of the lease to the statistics of the backup.
func (s *Site) Count(stats *report.ContinuousStats) {
	if s.lease == nil {
		return
	}
	takingOver := s.takingOver()
	switch err := s.Held(); {
	case err == nil:
		stats.Lease = "held"
	case takingOver, errors.Is(err, errLeft):
	case errors.Is(err, engine.ErrLost):
		stats.Lease, stats.LeaseError = "lost", err.Error()
	default:
		stats.Lease, stats.LeaseError = "uncertain", err.Error()
	}
}

var errLeft = fmt.Errorf("%w: the database has been closed", engine.ErrLost)

// releaseLimit is how long Leave waits for the object store to release the lease. If that fails,
// the lease simply expires.
const releaseLimit = 2 * time.Second

// PassOn stops using the location without releasing the lease. The next process that opens the file
// takes the lease over, so that no other server can acquire it in between.
func (s *Site) PassOn() {
	s.cancel()
	s.running.Wait()
	s.stopWrites(errLeft)
}

// Leave releases the lease. It is called after the continuous backup has been closed.
func (s *Site) Leave() {
	s.PassOn()
	if s.holding() {
		ctx, cancel := context.WithTimeout(context.Background(), releaseLimit)
		defer cancel()
		if err := s.lease.release(ctx, s.stored.point()); errors.Is(err, engine.ErrLost) {
			s.removeLeaseFile()
		}
	}
}
