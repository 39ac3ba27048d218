// Package errs declares the errors and remedies that packages of several layers share.
package errs

import (
	"errors"
	"fmt"
)

// Errors related to a machine. The root package exports and documents them.
var (
	ErrNotFound    = errors.New("savepoint: not found")
	ErrDeleted     = fmt.Errorf("%w: deleted", ErrNotFound)
	ErrNoPoint     = errors.New("savepoint: no such point")
	ErrCompacted   = errors.New("savepoint: compacted")
	ErrQuarantined = errors.New("savepoint: quarantined")
)

// ErrOtherRules is the error for a past state that this release cannot compute. It matches
// ErrNoPoint.
var ErrOtherRules = fmt.Errorf("%w: the rules have changed", ErrNoPoint)
