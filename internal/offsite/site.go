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
	"github.com/liap-tui/savepoint/internal/atomicfile"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/report"
)

// Site is one process's use of the location that Options.Backup.URL names.
type Site struct {
	path   string
	opt    backup.Options
	wait   time.Duration // for a holder of the lease that answers
	log    *slog.Logger
	target backup.Target
	lease  *lease // nil if there is none

	created  bool // there was neither a file nor a backup
	restored bool
	archives bool // the archive is at this location

	background  context.Context // ends with Leave
	cancel      context.CancelFunc
	running     sync.WaitGroup
	lost, tried chan struct{}

	mu      sync.Mutex
	passBy  time.Time // see passing
	joined  bool      // the file may write to the backup, as long as the lease is held
	failure error     // why the last attempt to join, or to confirm the lease, failed
	ended   error     // why the file will never write to the backup again; it matches engine.ErrLost
}

// New returns the Site of the database file at an absolute path. It sends no request.
func New(path string, o backup.Options, wait time.Duration, log *slog.Logger) (*Site, error) {
	t, err := backup.At(o.URL)
	if dir, ok := atomicfile.PathOfURL(o.URL); ok && err != nil && !permanent(err) {
		t, err = backup.Dir(dir), nil // A missing disk is an outage; see reachable.
	}
	if err != nil {
		return nil, err
	}
	s := &Site{path: path, opt: o.WithDefaults(path), wait: wait, log: log, target: t, lost: make(chan struct{}), tried: make(chan struct{})}
	if store, ok := t.(backup.Swapper); ok && s.opt.Lease > 0 {
		s.lease = newLease(store, s.opt.Lease)
		s.lease.mine.Seat = rand.Text()
	} else if o.Strict {
		return nil, fmt.Errorf("%w: this type of store does not support a lease, which Options.Backup.Strict requires: turn Strict off", errors.ErrUnsupported)
	}
	s.background, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Location returns a URL without its parameters, which only say how to reach it.
func Location(url string) string {
	location, _, _ := strings.Cut(url, "?")
	return strings.TrimRight(location, "/")
}

// Location returns the location of the backup.
func (s *Site) Location() string { return Location(s.opt.URL) }

// reachable returns an error if the location is a directory that is missing, which a list would
// take for an empty backup.
func (s *Site) reachable() error {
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

// acquire takes the lease, if there is one, and keeps it until Leave.
func (s *Site) acquire(ctx context.Context, contested func()) error {
	if s.lease == nil || s.holding() {
		return nil
	}
	var once sync.Once
	err := s.lease.acquire(ctx, s.wait, func(host string) {
		once.Do(func() {
			contested()
			s.log.Warn("another server holds the backup's lease: waiting to see whether it is still running", "host", host, "backup", s.Location())
		})
	})
	if err == nil {
		s.running.Go(s.keepLease)
	}
	return err
}

// keepLease confirms the lease until it is lost or Leave is called.
func (s *Site) keepLease() {
	every := s.opt.Lease / 3
	for wait, warned := every, false; pace.Rest(s.background, wait) == nil; {
		began := time.Now()
		ctx, cancel := context.WithTimeout(s.background, max(every, firstLimit))
		err := s.lease.confirm(ctx)
		cancel()
		if errors.Is(err, engine.ErrLost) {
			s.lose(err)
			return
		}
		s.noteFailure(err)
		switch wait = every - time.Since(began); {
		case err != nil:
			wait = min(every/10, time.Second)
			if _, age := s.lease.state(); !warned && age > s.certainFor() {
				s.log.Warn("the backup's lease cannot be confirmed, so another server may have taken over; until the lease is confirmed, changes are not backed up, and if backup.strict is set, writes are rejected too", "backup", s.Location(), "error", err)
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

// lose records that another server owns the backup.
func (s *Site) lose(why error) {
	s.removeSeat()
	if s.end(why) {
		close(s.lost)
	}
}

// end stops all writes to the location, and reports whether this is the first call.
func (s *Site) end(why error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended != nil {
		return false
	}
	s.ended = why
	return true
}

// certainFor is how long after its last confirmation a request may begin under the lease. The rest
// of the lease's time is for that request to end.
func (s *Site) certainFor() time.Duration { return s.opt.Lease / 4 * 3 }

// Held returns nil if the file may write to the location. Otherwise the error matches
// engine.ErrUnavailable while that is uncertain, and engine.ErrLost once it is final.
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

// passGrace is how long the lease may take to pass from a predecessor before that counts as an
// outage.
const passGrace = 10 * time.Second

// passing reports whether the lease is passing from a predecessor, with no sign of trouble so far.
func (s *Site) passing() bool {
	select {
	case <-s.tried:
		return false
	default:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended == nil && time.Now().Before(s.passBy)
}

// awaitHeld is like Held, but waits for a lease that is passing, so that a handover fails no Purge.
func (s *Site) awaitHeld(ctx context.Context) error {
	for s.passing() && pace.Rest(ctx, pollEvery) == nil {
	}
	return s.Held()
}

// Exclusive reports whether the lease shows that no other copy of the database is in use.
func (s *Site) Exclusive() bool { return s.lease != nil && s.Held() == nil }

// Lost returns a channel that is closed when another server owns the backup.
func (s *Site) Lost() <-chan struct{} { return s.lost }

// CommitStrictly calls commit, which stores writes in the file, only under the lease. It does not
// report success at a time when another server may have taken over.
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

// pollEvery is the interval at which conditions in memory are checked.
const pollEvery = 10 * time.Millisecond

// Count adds the state of the lease to the statistics of the backup.
func (s *Site) Count(stats *report.ContinuousStats) {
	if s.lease == nil {
		return
	}
	passing := s.passing()
	switch err := s.Held(); {
	case err == nil:
		stats.Lease = "held"
	case passing, errors.Is(err, errLeft):
	case errors.Is(err, engine.ErrLost):
		stats.Lease, stats.LeaseError = "lost", err.Error()
	default:
		stats.Lease, stats.LeaseError = "uncertain", err.Error()
	}
}

var errLeft = fmt.Errorf("%w: the database has been closed", engine.ErrLost)

// releaseLimit is how long Leave waits for the store. An unreleased lease expires.
const releaseLimit = 2 * time.Second

// PassOn stops using the location, and leaves the lease in place for the next process that opens
// the file, so that no other server can get in between.
func (s *Site) PassOn() {
	s.cancel()
	s.running.Wait()
	s.end(errLeft)
}

// Leave releases the lease. It is called after the continuous backup has been closed.
func (s *Site) Leave() {
	s.PassOn()
	if s.holding() {
		ctx, cancel := context.WithTimeout(context.Background(), releaseLimit)
		defer cancel()
		if err := s.lease.release(ctx); errors.Is(err, engine.ErrLost) {
			s.removeSeat()
		}
	}
}
