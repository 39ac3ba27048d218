package backup

import (
	"context"
	"io"
)

// A Target stores the objects of a backup by name. Names consist of letters, digits, "-", "." and
// "/". If the Target also holds an archive or a key store, names may contain "_" and "%" too. [Dir]
// and [At] return Targets.
//
// A Target is not trusted: everything that it returns is checked. It may fail at any time, block
// until ctx is done, and leave an incomplete object after a failed Put. Its methods are called
// concurrently.
//
// # Errors
//
// A Target need not retry, because this package repeats a failed call, with growing pauses. If a
// call does not return within a few seconds, the package starts a second, identical call, and
// cancels whichever is slower. These errors are not retried:
//
//   - fs.ErrNotExist: the object does not exist. Never return it for a missing bucket.
//   - fs.ErrPermission: the object store rejects the credentials, or they lack a permission. A
//     backup works without the permission to delete, but then only grows.
//   - fs.ErrInvalid: another setting is wrong, such as the bucket, the region or the endpoint, or
//     the object store's certificate is not trusted.
//   - errors.ErrUnsupported: the object store lacks a feature, such as conditional writes.
//   - engine.ErrLost: another server has taken over the backup. A [Continuous] then stops.
//
// # Optional methods
//
// A Target for an object store should also have ListPage. Any Target may have Versioned, Endpoint
// and Expect.
//
//	ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error)
//
// ListPage returns one page of the result of List, so that each page has its own time limit and
// retries. token is "" for the first page, and next is "" for the last. If ListPage fails with
// errors.ErrUnsupported, List is used.
//
//	Versioned(ctx context.Context) (bool, error)
//
// Versioned reports whether the object store keeps deleted objects, as an S3 bucket does if its
// versioning is enabled or suspended. Such an object store cannot erase an encryption key, so it is
// rejected as a key store.
//
//	Endpoint() string
//
// Endpoint returns the address of the object store, or "" for the default object store of the URL's
// scheme. It is called if the URL has no parameter "endpoint". The same URL at another endpoint
// counts as another location, so a database that is restored from there does not own the original's
// keys.
//
//	Expect(objects int)
//
// Expect lets a Target report progress. Restore and Check call it with the maximum number of
// objects that they are about to read. Restore calls Expect again if the restore has to start over
// from a different full copy.
//
// To support a lease (see Options.Lease), a Target must also implement [Swapper].
type Target interface {
	// Put stores an object durably, and replaces any object of that name. Put may retain the slice
	// data, but must not modify it. An object is at most 80 MiB long, with one exception: the
	// manifest of a full copy is longer if the database file exceeds 170 GB.
	Put(ctx context.Context, name string, data []byte) error
	// Get reads an object. The error matches fs.ErrNotExist if there is none.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the names of all objects that begin with prefix, in any order.
	List(ctx context.Context, prefix string) ([]string, error)
	// Delete removes an object. It is not an error if there is none.
	Delete(ctx context.Context, name string) error
}
