package backup

import (
	"context"
	"errors"
	"io"
)

// A Target stores the objects of a backup by name. [Dir] and [At] return Targets.
//
// Its methods are called concurrently, and may fail or block until ctx is done. Everything that
// they return is checked.
//
// # Errors
//
// A Target need not retry: this package repeats a failed call. After a few seconds without a
// result, it starts a second, identical call, and cancels the slower one. These errors are not
// retried:
//
//   - fs.ErrNotExist: the object does not exist. Never return it for a missing bucket.
//   - fs.ErrPermission: the credentials are rejected, or lack a permission.
//   - fs.ErrInvalid: the bucket, region, endpoint or another setting is wrong, or the certificate
//     is not trusted.
//   - errors.ErrUnsupported: a feature is missing, such as conditional writes.
//   - engine.ErrLost: another server has taken over the backup. The backup then stops.
//
// # Optional methods
//
//	Versioned(ctx context.Context) (bool, error)
//	Endpoint() string
//	Expect(objects int)
//
// Versioned reports whether deleted objects are kept, as in an S3 bucket whose versioning is
// enabled or suspended. Such a Target is rejected as a key store.
//
// Endpoint returns the object store's address, or "" for the scheme's default. It is called if the
// URL has no parameter "endpoint". The same URL at another endpoint is another location, so a
// database restored from there does not own the original's keys.
//
// Expect lets a Target report progress. Restore and Check pass it the maximum number of objects
// that they will read. Restore calls it again if it starts over.
type Target interface {
	// Put stores an object durably, and replaces any object of that name. A failed Put may leave an
	// incomplete object. Put may retain the slice data, but must not modify it.
	//
	// Names consist of letters, digits, "-", "." and "/". If the Target also holds an archive or a
	// key store, names may contain "_" and "%" too. An object is at most 80 MiB long, with one
	// exception: the manifest of a full copy is longer if the database file exceeds 170 GB.
	Put(ctx context.Context, name string, data []byte) error
	// Get reads an object. The error matches fs.ErrNotExist if there is none.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// ListPage returns one page of the names that begin with prefix, in any order. token is "" for
	// the first page, and otherwise the previous page's next, which is "" for the last. A page may be
	// empty. Each page has its own time limit and retries, so it should take at most a few seconds.
	ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error)
	// Delete removes an object. It is not an error if there is none. A backup works even if Delete
	// always fails with fs.ErrPermission, but then only grows.
	Delete(ctx context.Context, name string) error

	// Read returns a small object and its version, which is never empty. If there is no such
	// object, the error matches fs.ErrNotExist. Read must see the effect of every Swap that
	// returned before it began.
	//
	// Only the lease of a backup at Options.URL uses Read and Swap. In a Target for Options.Target,
	// both may return errors.ErrUnsupported.
	Read(ctx context.Context, name string) (data []byte, version string, err error)
	// Swap stores data as the named object, but only if the object still has the given version. If
	// the version argument is empty, the object must not exist yet. Swap returns the object's new
	// version. If the condition does not hold, the error matches [ErrChanged]. After any other
	// error, the object may or may not have been stored. If the object store has no conditional
	// writes, return errors.ErrUnsupported, and turn off Options.Lease.
	Swap(ctx context.Context, name, version string, data []byte) (string, error)
}

// ErrChanged means that [Target.Swap] stored nothing, because the object does not have the expected
// version.
var ErrChanged = errors.New("the object has been changed by another process")
