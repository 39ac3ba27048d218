package backup

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"
)

// Options configure where a continuous backup is stored and how much of it is kept. The backup is
// disabled unless one of URL, Directory and Target is set.
type Options struct {
	// URL names a location for this database alone, such as s3://bucket/games or
	// file:///mnt/backup/games; see [At]. Unlike Directory and Target, it also holds the archive,
	// savepoint.Open restores a missing file from it, and a lease keeps a second server out.
	URL string
	// Lease is how long a server that has crashed keeps a server on another disk waiting. It
	// applies to URL only. Default 30 seconds. A negative value turns the lease off, for a store
	// without conditional writes.
	Lease time.Duration
	// Strict makes the server depend on its lease: while the lease cannot be confirmed, Open and
	// all writes fail with engine.ErrUnavailable. By default games continue while the store is
	// down, and writing stops when the server learns that another one has the lease.
	Strict bool
	// Delay is the interval at which changes are stored, at most 30 seconds. Losing the host loses
	// up to that much data, but an object store charges for each request. Default: less than a
	// second.
	Delay time.Duration
	// Directory is an existing directory on another disk or host. The backup is stored in a
	// subdirectory named after the database file.
	Directory string
	// Target is a store that you implement, or a [Dir]. It takes precedence over Directory.
	Target Target
	// Every is the time between two checks of the backup, and the shortest time between two
	// scheduled full copies. A restore applies the changes since the latest copy. While those are
	// less than 1/32 of the file or less than 64 MiB (proportionally less if Every is below an
	// hour), the next copy is postponed: for at most 24 times Every, a day, a seventh of KeepFor,
	// or KeepFor/Keep, whichever is least. An idle database gets no copies, unless Every is below a
	// second. Default 1 hour.
	Every time.Duration
	// Keep is the number of latest full copies that are kept regardless of their age. Default 3.
	Keep int
	// KeepFor is how long additional full copies are kept, together with all changes since the
	// oldest of them, so that any point in that period can be restored. Default 7 days.
	KeepFor time.Duration
	// Memory is the maximum number of bytes of changes that are buffered for a slow or failing
	// target. Beyond that, they are dropped, and the backup resumes with a new full copy. Default
	// 64 MiB.
	Memory int64
}

const (
	maxDelay = 30 * time.Second
	minLease = time.Second
)

// Validate returns an error if a field has an invalid value.
func (o *Options) Validate() error {
	if o.Every < 0 || o.Keep < 0 || o.KeepFor < 0 || o.Memory < 0 {
		return fmt.Errorf("fields Every (%v), Keep (%d), KeepFor (%v) and Memory (%d) must not be negative", o.Every, o.Keep, o.KeepFor, o.Memory)
	}
	switch {
	case o.Delay < 0 || o.Delay > maxDelay:
		return fmt.Errorf("field Delay is %v: use at most %v, or 0 for the default", o.Delay, maxDelay)
	case o.Lease > 0 && o.Lease < minLease:
		return fmt.Errorf("field Lease is %v: use at least %v, or 0 for the default", o.Lease, minLease)
	case strings.Contains(o.Directory, "://"):
		return errors.New("field Directory contains a URL: set URL (BACKUP_URL) instead")
	case o.URL != "" && (o.Directory != "" || o.Target != nil):
		return errors.New("URL is set together with Directory or Target: use only one of them")
	case o.Strict && (o.URL == "" || o.Lease < 0):
		return errors.New("field Strict needs a lease: set URL (BACKUP_URL), and leave Lease on")
	}
	return nil
}

// WithDefaults returns o with its zero fields set to the defaults for the database file at path.
func (o Options) WithDefaults(path string) Options {
	if o.Target == nil && o.Directory != "" {
		o.Target = Dir(filepath.Join(o.Directory, filepath.Base(path)))
	}
	if o.URL != "" {
		orDefault(&o.Lease, 30*time.Second)
	}
	orDefault(&o.Every, time.Hour)
	orDefault(&o.Keep, 3)
	orDefault(&o.KeepFor, 7*24*time.Hour)
	orDefault(&o.Memory, 64<<20)
	return o
}

func orDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
