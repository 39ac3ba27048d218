package backup

import (
	"context"
	"io"
)

// A Target stores the objects of a backup by name. Names consist of letters, digits, "-", "." and
// "/"; in an archive or a key store they also contain "_" and "%". [Dir] and [At] return Targets.
//
// A Target is not trusted: everything that it returns is checked. It may fail at any time, block
// until ctx is done, and leave an incomplete object after a failed Put. Its methods are called
// concurrently.
//
// # Errors
//
// A Target need not retry. A call that fails is repeated after growing pauses. A call that does not
// return within a few seconds is repeated while it is still running, and the slower of the two is
// canceled. These errors are not retried:
//
//   - fs.ErrNotExist: the object does not exist. Never return it for a missing bucket.
//   - fs.ErrPermission: the store rejects the credentials, or they lack a permission. A backup
//     works without the permission to delete, but then only grows.
//   - fs.ErrInvalid: another setting is wrong, such as the bucket, the region or the endpoint, or
//     the store's certificate is not trusted.
//   - errors.ErrUnsupported: the store lacks a feature, such as conditional writes.
//   - engine.ErrLost: another server has taken over the backup. A [Continuous] then stops.
//
// # Optional methods
//
// A Target for an object store should also have the method
//
//	ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error)
//
// which returns one page of the result of List. token is "" for the first page, and next is "" for
// the last. Each page then has its own time limit and retries. If ListPage fails with
// errors.ErrUnsupported, List is used.
//
//	Versioned(ctx context.Context) (bool, error)
//
// reports whether the store keeps deleted objects, as a bucket does whose versioning is enabled or
// suspended. Such a store cannot erase a key, so it is rejected as a key store.
//
//	Expect(objects int)
//
// is called by Restore and Check with the maximum number of objects that they will read from then
// on. Restore calls it again if it has to start over from a different full copy.
//
// A lease requires the methods of [Swapper].
type Target interface {
	// Put stores an object durably, and replaces any object of that name. It may keep data, but
	// must not modify it. An object is at most 80 MiB long, except for the chunk list of a file
	// that is larger than 170 GB.
	Put(ctx context.Context, name string, data []byte) error
	// Get reads an object. The error matches fs.ErrNotExist if there is none.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the names of all objects that begin with prefix, in any order.
	List(ctx context.Context, prefix string) ([]string, error)
	// Delete removes an object. It is not an error if there is none.
	Delete(ctx context.Context, name string) error
}
