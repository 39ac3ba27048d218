package backup

import (
	"context"
	"errors"
)

// A Swapper is a [Target] that supports conditional writes (compare-and-swap). The lease that
// protects a backup at Options.URL needs them. Reads must be strongly consistent: a Read must see
// the effect of every Swap that returned before the Read began.
type Swapper interface {
	// Read returns a small object and its version, which is never empty. If there is no such
	// object, the error matches fs.ErrNotExist.
	Read(ctx context.Context, name string) (data []byte, version string, err error)
	// Swap stores data as the named object, but only if the object still has the given version. If
	// the version argument is empty, the object must not exist yet. Swap returns the object's new
	// version. If the condition does not hold, the error matches [ErrChanged]. After any other
	// error, the object may or may not have been stored.
	Swap(ctx context.Context, name, version string, data []byte) (string, error)
}

// ErrChanged means that [Swapper.Swap] stored nothing, because the object does not have the
// expected version.
var ErrChanged = errors.New("the object has been changed by another process")
