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
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/remote/startup"
)

const (
	leaseName   = "lease"
	leaseObject = "savepoint backup lease "
	leaseFormat = "1"
)

// A leaseRecord is the content of the lease object at the backup location. No two records are ever
// equal. This matters for an object store that derives an object's version from its content,
// because such an object store would otherwise repeat a version.
type leaseRecord struct {
	Object string `json:"object"`
	Term   uint64 `json:"term"`   // increases with each holder
	Beat   uint64 `json:"beat"`   // increases with each write by the holder
	Holder string `json:"holder"` // random for each process
	// LeaseFileID is the ID in the holder's lease file, which survives restarts. Its key is part of
	// the stored format, and must not change.
	LeaseFileID string           `json:"seat"`
	Host        string           `json:"host"`
	Lasts       time.Duration    `json:"lasts"`
	Free        bool             `json:"free,omitempty"`
	Challenged  bool             `json:"challenged,omitempty"`
	Time        time.Time        `json:"time"`         // for people only: clocks of different hosts are never compared
	End         continuous.Point `json:"end,omitzero"` // the log reaches at least this far; see listing

	version string // empty if the object does not exist
}

// A lease makes one process the only writer of a backup.
//
// A process that wants the lease marks the leaseRecord as challenged. It takes the lease if the
// challenge stays for one lease period, which is leaseRecord.Lasts. The holder reads the record
// three times per period, and removes any challenge. After reading a record without a challenge,
// the holder knows that no other process can take the lease for one period. The holder reads
// instead of renewing the record, because a read costs a twelfth as much as a write.
//
// No clocks are compared. A request that is already under way can arrive after a takeover. A late
// segment stays in the old timeline. A late delete can remove a chunk, which the new holder's next
// self-check replaces.
type lease struct {
	target backup.Target
	mine   leaseRecord // used by one goroutine at a time

	emptied    chan struct{} // receives a value when the lease object was found missing
	handedOver bool          // the previous holder has passed the file on, possibly from another container

	mu        sync.Mutex
	term      uint64
	confirmed time.Time // the start of the latest request that showed this process as the holder
}

func newLease(target backup.Target, lasts time.Duration) *lease {
	host, _ := os.Hostname() // Without a name, a restart waits like any other server.
	mine := leaseRecord{
		Object: leaseObject + leaseFormat,
		Holder: rand.Text(),
		Host:   strings.ToValidUTF8(host, "?"),
		Lasts:  lasts,
	}
	return &lease{target: target, emptied: make(chan struct{}, 1), mine: mine}
}

func (l *lease) read(ctx context.Context) (leaseRecord, error) {
	return retrySmall(ctx, func(ctx context.Context) (r leaseRecord, err error) {
		b, version, err := l.target.Read(ctx, leaseName)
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
		return l.target.Swap(ctx, leaseName, version, append(b, '\n'))
	})
	return adviseNoLease(err)
}

// write stores this process's record as the lease, if the lease object still has the given version.
func (l *lease) write(ctx context.Context, version string) error {
	began := time.Now()
	l.mine.Beat++
	l.mine.Time = began.UTC()
	err := l.swap(ctx, version, l.mine)
	if err == nil {
		l.confirmAt(began)
	}
	return err
}

func (l *lease) confirmAt(t time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.term = l.mine.Term
	l.confirmed = t
}

// holder returns who has written r. A predecessor has the same lease file, and either the same host
// or has handed over. It no longer uses the file, because the caller holds the file's lock.
func (l *lease) holder(r *leaseRecord) startup.Holder {
	sameHost := r.Host == l.mine.Host && r.Host != ""
	switch {
	case r.version == "":
		return startup.Nobody
	case r.Holder == l.mine.Holder:
		return startup.Self
	case r.LeaseFileID != l.mine.LeaseFileID:
		return startup.Stranger
	case l.handedOver || sameHost:
		return startup.Predecessor
	}
	return startup.SameDisk
}

// confirm checks that this process still holds the lease. It removes another process's challenge,
// and recreates the lease object if it has been deleted. If l.mine.Free is set, confirm releases
// the lease instead. The error matches engine.ErrLost if another process holds the lease.
func (l *lease) confirm(ctx context.Context) error {
	for {
		began := time.Now()
		r, err := l.read(ctx)
		exists := r.version != ""
		switch {
		case err != nil:
			return err
		case exists && r.Holder != l.mine.Holder:
			return fmt.Errorf("%w: a server on %q has taken over the backup's lease", engine.ErrLost, r.Host)
		case exists && !r.Challenged && r.Free == l.mine.Free:
			l.confirmAt(began)
			return nil
		case !exists:
			select {
			case l.emptied <- struct{}{}:
			default:
			}
		}
		if err := l.write(ctx, r.version); !errors.Is(err, backup.ErrChanged) {
			return err
		}
		if err := pace.Rest(ctx, firstPause); err != nil {
			return err
		}
	}
}

// release lets the next server take the lease without waiting. end is the furthest point of the log
// that this process has stored.
func (l *lease) release(ctx context.Context, end continuous.Point) error {
	l.mine.Free = true
	if end != (continuous.Point{}) {
		l.mine.End = end
	}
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
