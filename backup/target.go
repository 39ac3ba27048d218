package backup

import (
	"context"
	"io"
)

// A Target stores the objects of a backup by name. [Dir] and [At] return Targets. To support a
// lease (see Options.Lease), a Target must also implement [Swapper].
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
//	ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error)
//	Versioned(ctx context.Context) (bool, error)
//	Endpoint() string
//	Expect(objects int)
//
// ListPage is described under List.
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
	// List returns the names of all objects that begin with prefix, in any order.
	//
	// A Target for an object store should also have ListPage, which returns one page of that
	// result, so that each page has its own time limit and retries. token is "" for the first page,
	// and next is "" for the last. If ListPage fails with errors.ErrUnsupported, List is used.
	List(ctx context.Context, prefix string) ([]string, error)
	// Delete removes an object. It is not an error if there is none. A backup works even if Delete
	// always fails with fs.ErrPermission, but then only grows.
	Delete(ctx context.Context, name string) error
}
