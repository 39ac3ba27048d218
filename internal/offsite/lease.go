package offsite

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
)

const (
	leaseName   = "lease"
	leaseObject = "savepoint backup lease "
	leaseFormat = "1"
)

// A leaseRecord is the content of the lease object at the backup location. No two records are ever
// equal. This matters for a store that derives an object's version from its content, because such a
// store would otherwise repeat a version.
type leaseRecord struct {
	Object     string        `json:"object"`
	Term       uint64        `json:"term"`   // increases with each holder
	Beat       uint64        `json:"beat"`   // increases with each write by the holder
	Holder     string        `json:"holder"` // random for each process
	Seat       string        `json:"seat"`   // the ID of the holder's seat, which survives restarts
	Host       string        `json:"host"`
	Lasts      time.Duration `json:"lasts"`
	Free       bool          `json:"free,omitempty"`
	Challenged bool          `json:"challenged,omitempty"`
	Time       time.Time     `json:"time"` // for people only: clocks of different hosts are never compared

	version string // empty if the object does not exist
}

// A lease makes one process the only writer of a backup.
//
// A process that wants the lease marks the leaseRecord as challenged. It takes the lease if the
// mark stays for one lease period, which is leaseRecord.Lasts. The holder reads the record three
// times per period, and removes any mark. After reading a record without a mark, the holder knows
// that no other process can take the lease for one period. The holder reads instead of renewing the
// record, because a read costs a twelfth as much as a write.
type lease struct {
	store backup.Swapper
	mine  leaseRecord // used by one goroutine at a time

	tookOver   bool // the previous holder had another seat
	handedOver bool // the previous holder has passed the file on, possibly from another container

	mu        sync.Mutex
	term      uint64
	confirmed time.Time // the start of the latest request that showed this process as the holder
}

func newLease(store backup.Swapper, lasts time.Duration) *lease {
	host, _ := os.Hostname() // Without a name, a restart waits like any other server.
	return &lease{store: store, mine: leaseRecord{Object: leaseObject + leaseFormat, Holder: rand.Text(), Host: strings.ToValidUTF8(host, "?"), Lasts: lasts}}
}

func (l *lease) read(ctx context.Context) (leaseRecord, error) {
	return retrySmall(ctx, func(ctx context.Context) (r leaseRecord, err error) {
		b, version, err := l.store.Read(ctx, leaseName)
		if errors.Is(err, fs.ErrNotExist) {
			return r, nil
		}
		if err != nil {
			return r, err
		}
		err = json.Unmarshal(b, &r)
		switch format, ok := strings.CutPrefix(r.Object, leaseObject); {
		case ok && format != leaseFormat:
			return r, fmt.Errorf("%w: the backup's lease has format %q: use a newer release", engine.ErrNewer, format)
		case err != nil || !ok || r.Lasts <= 0 || version == "":
			return r, fmt.Errorf("%w: the object %q at the backup location is not a lease in a valid format: check the URL, or stop all servers and remove that one object", engine.ErrCorrupt, leaseName)
		}
		r.version = version
		return r, nil
	})
}

// swap replaces the lease object if it still has the given version. Otherwise the error matches
// backup.ErrChanged. That error also results if an attempt succeeded but its response was lost, so
// callers must read the lease again.
func (l *lease) swap(ctx context.Context, version string, r leaseRecord) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	_, err = retrySmall(ctx, func(ctx context.Context) (string, error) {
		return l.store.Swap(ctx, leaseName, version, append(b, '\n'))
	})
	return err
}

// write stores this process's record as the lease, if the lease object still has the given version.
func (l *lease) write(ctx context.Context, version string) error {
	began := time.Now()
	l.mine.Beat, l.mine.Time = l.mine.Beat+1, began.UTC()
	err := l.swap(ctx, version, l.mine)
	if err == nil {
		l.confirmAt(began)
	}
	return err
}

func (l *lease) confirmAt(t time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.term, l.confirmed = l.mine.Term, t
}

// restarted reports whether r was written by an earlier process that used the same database file.
// That requires the same seat, and either the same host or a handover. The earlier process no
// longer uses the file, because the caller holds the file's lock.
func (l *lease) restarted(r *leaseRecord) bool {
	return r.Seat == l.mine.Seat && (l.handedOver || r.Host == l.mine.Host && r.Host != "")
}

// acquire takes the lease. If another process holds it, acquire calls contested with that process's
// host name, and challenges the holder. If the holder does not respond, acquire takes the lease
// when it expires. If the holder responds, acquire keeps trying for the duration wait, and then
// fails with engine.ErrLocked.
func (l *lease) acquire(ctx context.Context, wait time.Duration, contested func(holder string)) error {
	var seen leaseRecord
	var since time.Time
	for began := time.Now(); ; {
		r, err := l.read(ctx)
		if err != nil {
			return err
		}
		answered := !since.IsZero() && (r.Holder != seen.Holder || r.Beat != seen.Beat)
		if since.IsZero() || r.version != seen.version {
			seen, since = r, time.Now()
		}
		switch {
		case r.Holder == l.mine.Holder || r.version == "" || r.Free || l.restarted(&r) || r.Challenged && time.Since(since) > r.Lasts:
			l.mine.Term = r.Term + 1
			l.tookOver = l.tookOver || r.version != "" && r.Seat != l.mine.Seat
			if err = l.write(ctx, r.version); !errors.Is(err, backup.ErrChanged) {
				return err
			}
		case answered && time.Since(began) >= wait:
			contested(r.Host)
			return fmt.Errorf("%w: a server on %q is using this backup: stop that server, or give this one a backup URL of its own", engine.ErrLocked, r.Host)
		default:
			contested(r.Host)
			if !r.Challenged {
				r.Challenged = true
				if err = l.swap(ctx, r.version, r); err != nil && !errors.Is(err, backup.ErrChanged) {
					return err
				}
			}
		}
		if err := pace.Rest(ctx, min(l.mine.Lasts/30, time.Second)); err != nil {
			return err
		}
	}
}

// confirm checks that this process still holds the lease. It removes another process's challenge,
// and recreates the lease object if it has been deleted. If l.mine.Free is set, confirm releases
// the lease instead. The error matches engine.ErrLost if another process holds the lease.
func (l *lease) confirm(ctx context.Context) error {
	for {
		began := time.Now()
		r, err := l.read(ctx)
		switch {
		case err != nil:
			return err
		case r.version != "" && r.Holder != l.mine.Holder:
			return fmt.Errorf("%w: a server on %q has taken over the backup's lease", engine.ErrLost, r.Host)
		case r.version != "" && !r.Challenged && r.Free == l.mine.Free:
			l.confirmAt(began)
			return nil
		}
		if err := l.write(ctx, r.version); !errors.Is(err, backup.ErrChanged) {
			return err
		}
		if err := pace.Rest(ctx, firstPause); err != nil {
			return err
		}
	}
}

// release lets the next server take the lease without waiting.
func (l *lease) release(ctx context.Context) error {
	l.mine.Free = true
	return l.confirm(ctx)
}

// state returns the term, which is 0 until the lease has been acquired, and the time since the
// lease was last confirmed. That time is the greater of the monotonic and wall clock readings,
// because the monotonic clock stops while the host sleeps.
func (l *lease) state() (term uint64, age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term, max(time.Since(l.confirmed), time.Since(l.confirmed.Round(0)))
}
